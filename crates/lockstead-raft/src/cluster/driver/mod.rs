//! The I/O around the view and the elector.
//!
//! - `probes` feeds the view, and `losses` logs what it finds. `reach` asks afresh before a leader ends its term.
//! - `port` passes Raft's messages to openraft, and has vote requests judged at once.
//! - `elections` sends heartbeats and campaigns, `self_check` resigns, and `verdicts` asks for the right to vote.
//!
//! Invariants:
//! 1. Each of those duties has a task of its own, because with a hung disk an action may never return.
//! 2. No action is queued. A task asks the elector after each wait, and starts the action at once.

mod elections;
mod losses;
mod port;
mod probes;
mod reach;
mod self_check;
mod verdicts;

use std::sync::Arc;

use lockstead_core::NodeId;
use tokio::sync::watch;

pub(crate) use self::elections::heartbeat_pause;
pub(crate) use self::port::RaftHandle;
pub(crate) use self::probes::learn_cluster_time;
pub(crate) use self::reach::{can_take_over, dial};
pub(crate) use self::verdicts::stop_if_outgrown;
use crate::cluster::node::{ClusterState, Node};
use crate::error::StopReason;
use crate::transport::peer::{DialEvent, lock};

/// Spawns the tasks. Returns the port through which peers reach Raft.
pub(crate) fn start(node: &Arc<Node>) -> RaftHandle {
    node.spawn(verdicts::keep_asking(node.clone()));
    node.spawn(elections::keep_pacing(node.clone()));
    node.spawn(probes::keep_probing(node.clone()));
    node.spawn(probes::keep_polling(node.clone()));
    node.spawn(probes::keep_probing_with_padding(node.clone()));
    node.spawn(self_check::keep_checking(node.clone()));
    RaftHandle::new(node.clone())
}

/// The observer of a node's main dialer.
pub(crate) fn on_dial(
    cluster: Arc<ClusterState>,
    stop_reason: watch::Sender<Option<StopReason>>,
) -> impl Fn(NodeId, DialEvent<'_>) {
    move |id, event| match event {
        DialEvent::Verdict(verdict) => verdicts::take_verdict(&cluster, &stop_reason, id, verdict),
        DialEvent::RoundTrip(round_trip) => lock(&cluster.view).note_round_trip(id, round_trip),
        DialEvent::Ended(error) => lock(&cluster.view).note_dial(id, error),
    }
}

/// The observer of the dialer for polls. It ignores verdicts: polls also go to learners, whose view of this node may be
/// stale and must not keep it from voting.
pub(crate) fn on_dial_of_poll(cluster: Arc<ClusterState>) -> impl Fn(NodeId, DialEvent<'_>) {
    move |id, event| {
        if let DialEvent::Ended(error) = event {
            lock(&cluster.view).note_dial_of_poll(id, error);
        }
    }
}
