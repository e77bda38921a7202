//! Status: the cluster as this node sees it.

use lockstead_api::{ClusterAnswer, TailBody};
use lockstead_core::NodeId;

use super::Health;
use crate::cluster::consensus::membership_id;
use crate::metrics::WaitMetrics;
use crate::types::LogId;

impl Health {
    /// This node's view of the cluster. An empty node passes the `founder` that it names.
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
        ClusterAnswer {
            // A founder that was interrupted has a cluster id but no cluster yet, so the id is not shown.
            cluster_id: self.node.cluster_id().filter(|_| self.node.knows_members()).map(|id| id.to_string()),
            node_id: self.node.id(),
            founder,
            peer: self.node.config.advertise_peer.clone(),
            leader,
            term: metrics.current_term,
            last_log: metrics.last_log_index.unwrap_or(0),
            committed: metrics.local_committed.as_ref().map_or(0, LogId::index),
            applied: metrics.last_applied.as_ref().map_or(0, LogId::index),
            lease_ms: time.0,
            failures_tolerated: self.node.verdict().failures_tolerated(),
            snapshot,
            tail: TailBody { entries: tail_entries, bytes: tail_bytes },
            live_records,
            cooldowns: u64::try_from(cooldowns).unwrap_or(u64::MAX),
            waiting: waits.map(WaitMetrics::requests),
            longest_wait_ms: waits.and_then(|waits| waits.longest_wait_ms(self.node.local_clock.now())),
            hold_off_ms: no_grant_before.ms_since(time),
            founders,
            disk_bytes: u64::try_from(self.node.metrics.compaction.disk_bytes.get()).unwrap_or(0),
            membership: membership_id(&metrics.membership_config),
            members,
        }
    }
}
