//! Log compaction. Every node takes a snapshot when one is due, and purges the log behind it.
//!
//! Invariants:
//! 1. This task asks for a snapshot only if the snapshot index would rise.
//! 2. The log is never purged past the newest snapshot index. openraft checks this too.
//! 3. Only the measurement of the data directory waits for a disk, and it runs on a thread of its own.
//!
//! The leader makes the snapshot index rise: it restates old live records when the log's tail is too long
//! (`leader::restating`).

use std::sync::Arc;
use std::time::Duration;

use lockstead_core::NodeId;
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::Fatal;
use tokio::time::{Instant, sleep};

use super::Snapshots;
use crate::cluster::node::Node;
use crate::host::Beat;
use crate::storage::store::Machine;
use crate::types::{LogId, RaftMetrics, TypeConfig};

/// The interval at which a node checks whether a snapshot is due, while its log grows.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// The shorter interval while a snapshot is being built, so that the log is purged soon after it.
const WHILE_BUILDING: Duration = Duration::from_millis(10);
/// The interval at which a node measures the size of its data directory.
const DISK_EVERY: Duration = Duration::from_secs(5);
/// The most entries that are kept before the snapshot index, so that a node that was briefly away needs no snapshot.
const KEPT_ENTRIES_MAX: u64 = 1_000;

impl Snapshots {
    /// Runs until the future is dropped or openraft has stopped.
    pub(crate) async fn keep_compacting(self: Arc<Self>) {
        tokio::select! {
            ended = self.compact_when_due() => tracing::debug!(?ended, "compaction ended with openraft"),
            () = self.watch_disk() => {}
        }
    }

    async fn compact_when_due(&self) -> Result<(), Fatal<TypeConfig>> {
        let (mut last_made, mut counted) = (Instant::now(), (0, 0));
        let mut last_written = 0;
        loop {
            let made = self.node.machine.with(Machine::snapshots_made);
            if made != counted {
                last_made = Instant::now();
                self.node.metrics.compaction.count(counted, made);
                counted = made;
            }
            self.update_metrics(last_made);
            let (next, newest) = self.node.machine.with(|state| (state.next_snapshot_index(), state.snapshot_view()));
            let newest = newest.map(|snapshot| snapshot.index);
            let is_due = self.is_due(next, newest, last_made.elapsed());
            if is_due {
                self.node.raft.trigger().snapshot().await?;
            }
            self.purge(newest).await?;
            let written = self.node.log.bytes_written();
            let has_grown = std::mem::replace(&mut last_written, written) != written;
            let period = if has_grown { CHECK_EVERY } else { Beat::CALM };
            self.node.beat.next(if is_due { WHILE_BUILDING } else { period }).await;
        }
    }

    /// Whether a snapshot is due. `next` is the snapshot index that it would have. `newest` and `age` are the index and
    /// the age of the newest snapshot.
    fn is_due(&self, next: Option<u64>, newest: Option<u64>, age: Duration) -> bool {
        let Some(next) = next.filter(|next| newest.is_none_or(|newest| *next > newest)) else { return false };
        let entries = next - newest.unwrap_or(0);
        let bytes_behind_newest =
            newest.map_or_else(|| self.node.log.tail_stats().1, |at| self.node.log.bytes_after(at));
        let bytes = bytes_behind_newest.saturating_sub(self.node.log.bytes_after(next));
        let config = &self.node.config;
        entries >= config.snapshot_entries
            || bytes >= config.snapshot_bytes
            || age >= Duration::from_millis(config.snapshot_age_ms)
    }

    async fn purge(&self, newest: Option<u64>) -> Result<(), Fatal<TypeConfig>> {
        let Some(newest) = newest else { return Ok(()) };
        let kept = newest.saturating_sub(self.node.config.snapshot_entries.min(KEPT_ENTRIES_MAX));
        let upto = self.purge_end(newest, kept);
        if self.node.log.purged().is_none_or(|purged| purged.index() < upto) && upto > 0 {
            self.node.raft.trigger().purge_log(upto).await?;
        }
        Ok(())
    }

    /// The index up to which the log may be purged behind a snapshot with this index. That is `wanted`, but a leader
    /// keeps up to `snapshot_bytes` more for followers that answer. A follower that lags further gets the snapshot.
    pub(super) fn purge_end(&self, snapshot_index: u64, wanted: u64) -> u64 {
        let Node { raft, log, config, timing, .. } = &*self.node;
        let needed = needed_from(&raft.metrics().borrow_watched(), *raft.node_id(), timing.answer());
        let floor =
            log.index_before_last(log.bytes_after(snapshot_index).saturating_add(config.snapshot_bytes)).unwrap_or(0);
        bounded_purge_end(snapshot_index, wanted, needed, floor)
    }

    fn update_metrics(&self, last_made: Instant) {
        let (entries, bytes) = self.node.log.tail_stats();
        let (live, live_bytes, snapshot) = self.node.machine.with(|state| {
            (state.table.places() - state.table.latches(), state.table.live_bytes(), state.snapshot_view())
        });
        let figures = &self.node.metrics.compaction;
        figures.tail_entries.set(gauge(entries));
        figures.tail_bytes.set(gauge(bytes));
        figures.live_records.set(gauge(live));
        figures.live_bytes.set(gauge(live_bytes));
        figures.purged_index.set(self.node.log.purged().map_or(0, |purged| gauge(purged.index())));
        figures.snapshot_age_seconds.set(last_made.elapsed().as_secs_f64());
        if let Some(snapshot) = snapshot {
            figures.snapshot_index.set(gauge(snapshot.index));
            figures.snapshot_built_at.set(gauge(snapshot.built_at));
            figures.snapshot_bytes.set(gauge(snapshot.bytes));
        }
    }

    async fn watch_disk(&self) {
        loop {
            let (files, data_dir) = (self.node.host.files.clone(), self.node.config.data_dir.clone());
            match self.node.host.unblock(move || files.disk_bytes(&data_dir)).await {
                Ok(Ok(bytes)) => {
                    self.node.metrics.compaction.disk_bytes.set(gauge(bytes));
                }
                Ok(Err(error)) => tracing::warn!(%error, "the data directory cannot be measured"),
                Err(error) => tracing::warn!(%error, "the data directory was not measured"),
            }
            sleep(DISK_EVERY).await;
        }
    }
}

/// Lowers `wanted` to what followers still need, but not below `floor`. The result never exceeds the snapshot index.
fn bounded_purge_end(snapshot_index: u64, wanted: u64, needed: Option<u64>, floor: u64) -> u64 {
    wanted.min(needed.unwrap_or(wanted)).max(floor).min(snapshot_index)
}

/// The index of the last entry that all followers have which answered within `reach`. It is `None` if there is no such
/// follower, or if this node does not lead.
fn needed_from(metrics: &RaftMetrics, me: NodeId, reach: Duration) -> Option<u64> {
    let (replication, heard) = (metrics.replication.as_ref()?, metrics.heartbeat.as_ref()?);
    let within_reach = |id: &NodeId| heard.get(id).and_then(Option::as_ref).is_some_and(|at| at.elapsed() <= reach);
    let followers = replication.iter().filter(|(id, _)| **id != me && within_reach(id));
    followers.map(|(_, matched)| matched.as_ref().map_or(0, LogId::index)).min()
}

fn gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openraft::metrics::SerdeInstant;
    use openraft::type_config::TypeConfigExt as _;

    use super::*;

    #[test]
    fn the_log_is_purged_to_the_snapshot_index_but_keeps_a_bounded_part_for_followers() {
        assert_eq!(
            bounded_purge_end(100, 60, None, 0),
            60,
            "some entries are kept for those who were away for a moment"
        );
        assert_eq!(bounded_purge_end(100, 100, None, 0), 100);
        assert_eq!(bounded_purge_end(100, 100, Some(200), 0), 100, "never past the label");
        assert_eq!(bounded_purge_end(100, 100, Some(40), 0), 40);
        assert_eq!(bounded_purge_end(100, 100, Some(40), 70), 70, "a follower so far behind gets the snapshot");
        assert_eq!(bounded_purge_end(100, 60, Some(200), 300), 100);
    }

    #[test]
    fn a_leader_needs_what_followers_within_reach_lack() {
        let reach = Duration::from_secs(30);
        let mut metrics = RaftMetrics::new_initial(1);
        assert_eq!(needed_from(&metrics, 1, reach), None, "no leader");
        let matched = |index: u64| Some(LogId::new_term_index(1, index));
        let now = TypeConfig::now();
        let heard = |age_secs: u64| Some(SerdeInstant::new(now - Duration::from_secs(age_secs)));
        metrics.replication = Some(BTreeMap::from([(1, matched(5)), (2, matched(70)), (3, matched(20)), (4, None)]));
        metrics.heartbeat = Some(BTreeMap::from([(1, heard(0)), (2, heard(0)), (3, heard(1)), (4, heard(31))]));
        assert_eq!(needed_from(&metrics, 1, reach), Some(20), "node 4 is out of reach, node 1 is the leader");
        metrics.heartbeat = Some(BTreeMap::from([(2, heard(0)), (3, None), (4, None)]));
        assert_eq!(needed_from(&metrics, 1, reach), Some(70));
        metrics.heartbeat = Some(BTreeMap::from([(2, heard(0)), (4, heard(0))]));
        assert_eq!(needed_from(&metrics, 1, reach), Some(0), "a new learner needs it all");
    }
}
