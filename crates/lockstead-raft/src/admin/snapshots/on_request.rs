//! A snapshot that an operator asks for. The leader restates every live record, and then the node that was asked takes
//! a snapshot and purges its log.
//!
//! Each step may be repeated. If a request times out, the leader goes on restating, and the next request waits for the
//! same work.

use std::time::Duration;

use lockstead_api::SnapshotAnswer;
use tokio::time::{Instant, sleep, timeout_at};

use super::Snapshots;
use crate::storage::store::Machine;
use crate::transport::peer::{LinkError, PeerAnswer, PeerCall, Restated};

/// The pause between two checks of the snapshot's or the purge's progress.
const AGAIN_AFTER: Duration = Duration::from_millis(20);
/// The longest wait for a purge. Replication that is under way may delay one.
const PURGE_TIME_MAX: Duration = Duration::from_secs(2);

/// Why a snapshot on request was not taken. Asking again is harmless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// No leader with a quorum was found in time.
    #[error("no leader with a quorum was found in time; no snapshot was taken")]
    NoLeader,
    /// This node has not replayed enough of the log. Ask another node, or ask again later.
    #[error("this node is still reading the log")]
    CatchingUp,
    /// The request timed out. The work that it began goes on.
    #[error("the snapshot is not done yet; ask again to wait for it")]
    NotInTime,
}

impl Snapshots {
    /// Has the leader restate every live record, then takes a snapshot here and purges the log behind it.
    pub(crate) async fn snapshot(&self, time_max: Duration) -> Result<SnapshotAnswer, SnapshotError> {
        let ends = Instant::now() + time_max;
        if !self.node.machine.with(Machine::is_complete) {
            return Err(SnapshotError::CatchingUp);
        }
        let Restated { upto, applied } = self.restate_on_leader(ends).await?;
        let snapshot_index =
            timeout_at(ends, self.build_snapshot(upto, applied)).await.map_err(|_| SnapshotError::NotInTime)??;
        self.purge_to(snapshot_index, ends).await;
        let snapshot = self.node.machine.with(Machine::snapshot_view).ok_or(SnapshotError::NotInTime)?;
        Ok(SnapshotAnswer::new(snapshot, self.node.log.purged().map_or(0, |purged| purged.index())))
    }

    /// Asks the leader, on this node or another, to restate every live record.
    async fn restate_on_leader(&self, ends: Instant) -> Result<Restated, SnapshotError> {
        let (mut leaders, mut begun) = (self.node.leaders(ends), false);
        while let Some(leader) = leaders.next().await {
            match self.node.ask(&leader, PeerCall::Restate, ends, |time_left| self.leader.restate(time_left)).await {
                Ok(PeerAnswer::Restated(restated)) => return Ok(restated),
                Ok(PeerAnswer::OutcomeUnknown) | Err(LinkError::Lost) => begun = true,
                Ok(_) | Err(LinkError::NotSent) => {}
            }
        }
        Err(if begun { SnapshotError::NotInTime } else { SnapshotError::NoLeader })
    }

    /// Waits until the entry `applied` is applied here, and takes a snapshot whose index is at least `upto`. Returns
    /// that snapshot index.
    async fn build_snapshot(&self, upto: u64, applied: u64) -> Result<u64, SnapshotError> {
        loop {
            let (reached, newest) = self.node.machine.with(|state| (state.applied_index(), state.snapshot_view()));
            if let Some(snapshot) = newest.filter(|snapshot| snapshot.index >= upto) {
                return Ok(snapshot.index);
            }
            if reached >= applied {
                // A snapshot that is being built already may have too low an index. The next iteration then asks again.
                self.node.raft.trigger().snapshot().await.map_err(|_| SnapshotError::NotInTime)?;
            }
            sleep(AGAIN_AFTER).await;
        }
    }

    async fn purge_to(&self, snapshot_index: u64, ends: Instant) {
        let upto = self.purge_end(snapshot_index, snapshot_index);
        let purged = async {
            while self.node.log.purged().is_none_or(|purged| purged.index() < upto) {
                if self.node.raft.trigger().purge_log(upto).await.is_err() {
                    return;
                }
                sleep(AGAIN_AFTER).await;
            }
        };
        // If the purge does not finish in time, the background compaction does it later.
        let _ = timeout_at(ends.min(Instant::now() + PURGE_TIME_MAX), purged).await;
    }
}
