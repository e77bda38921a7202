//! Status: the cluster as this node sees it.

use lockstead_api::{ClusterAnswer, TailBody};
use lockstead_core::NodeId;

use super::Health;
use crate::cluster::consensus::membership_id;
use crate::metrics::WaitMetrics;
use crate::types::LogId;

impl Health {
    /// This node's view of the cluster. An empty node passes the `founder` that it names. The server fills in the
    /// fields from `bootstrapping` on, because most callers need none of them.
    pub(crate) fn view(&self, founder: Option<NodeId>) -> ClusterAnswer {
        let (metrics, leader, members) =
            self.node.assess(|view, own| (own.raft.clone(), own.active_leader, view.members(own)));
        let (time, no_grant_before, founders, live_records, cooldowns, snapshot) = self.node.machine.with(|state| {
            let table = &state.table;
            let (time, no_grant_before, founders) = (table.time(), table.no_grant_before(), table.founders());
            (
                time,
                no_grant_before,
                founders,
                table.places() - table.latches(),
                table.cooldowns(),
                state.snapshot_view(),
            )
        });
        let waits = metrics.state.is_leader().then_some(&self.node.metrics.waits);
        let (tail_entries, tail_bytes) = self.node.log.tail_stats();
        let mut view = ClusterAnswer::default();
        // A founder that was interrupted has a cluster id but no cluster yet, so the id is not shown.
        view.cluster_id = self.node.cluster_id().filter(|_| self.node.knows_members()).map(|id| id.to_string());
        view.node_id = self.node.id();
        view.founder = founder;
        view.peer.clone_from(&self.node.config.advertise_peer);
        view.leader = leader;
        view.term = metrics.current_term;
        view.last_log = metrics.last_log_index.unwrap_or(0);
        view.committed = metrics.local_committed.as_ref().map_or(0, LogId::index);
        view.applied = metrics.last_applied.as_ref().map_or(0, LogId::index);
        view.lease_ms = time.0;
        view.failures_tolerated = self.node.verdict().failures_tolerated();
        view.snapshot = snapshot;
        view.tail = TailBody::new(tail_entries, tail_bytes);
        view.live_records = live_records;
        view.cooldowns = u64::try_from(cooldowns).unwrap_or(u64::MAX);
        view.waiting = waits.map(WaitMetrics::requests);
        view.longest_wait_ms = waits.and_then(|waits| waits.longest_wait_ms(self.node.local_clock.now()));
        view.hold_off_ms = no_grant_before.ms_since(time);
        view.founders = founders;
        view.disk_bytes = u64::try_from(self.node.metrics.compaction.disk_bytes.get()).unwrap_or(0);
        view.membership = membership_id(&metrics.membership_config);
        view.members = members;
        view
    }
}
