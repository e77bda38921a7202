//! A node's reports about itself.
//!
//! - `status` builds this node's view of the cluster.
//! - `readiness` says whether this node should get requests, and runs the probe on which that depends.
//! - This file logs changes of the leader, and stops the node if openraft has stopped or its data is lost.

mod readiness;
mod status;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cluster::node::Node;
use crate::error::StopReason;
use crate::locks::leader::LocalLeader;
use crate::locks::requests::Requests;

const LOOK_AT_DATA_EVERY: Duration = Duration::from_millis(500);

pub(crate) struct Health {
    node: Arc<Node>,
    leader: Arc<LocalLeader>,
    requests: Arc<Requests>,
    /// The moment at which the last successful probe began.
    last_success: watch::Sender<Option<Instant>>,
    started: Instant,
    was_ready: AtomicBool,
}

impl Health {
    pub(crate) fn new(node: Arc<Node>, leader: Arc<LocalLeader>, requests: Arc<Requests>) -> Self {
        let (last_success, was_ready) = (watch::Sender::new(None), AtomicBool::new(false));
        Self { node, leader, requests, last_success, started: Instant::now(), was_ready }
    }

    /// Stops the node when its data is lost. An idle node would find that out only at its next write.
    pub(crate) async fn watch_data(self: Arc<Self>) {
        let Node { host, identity, .. } = &*self.node;
        host.anchor.pin_name(&identity.file());
        // The node can make a deleted directory again, but not the target of a link.
        if identity.snapshot_dir().is_symlink() {
            host.anchor.pin_name(&identity.snapshot_dir());
        }
        loop {
            if let Some(loss) = self.find_loss().await {
                return self.node.stop(StopReason::Storage(loss.to_string()));
            }
            self.node.beat.next(LOOK_AT_DATA_EVERY).await;
        }
    }

    /// Looks at the data directory once, and replaces a deleted snapshot.
    pub(crate) async fn find_loss(&self) -> Option<io::Error> {
        let machine = self.node.machine.clone();
        self.node.host.unblock(move || machine.check_data()).await.ok()?.err()
    }

    /// Logs and counts changes of the leader, and stops the node when openraft has stopped by itself.
    pub(crate) async fn watch_raft(self: Arc<Self>) {
        let mut roles = self.node.roles.clone();
        let mut leader = None;
        while roles.next().await.is_some() {
            let now_leading = {
                let metrics = self.node.raft.server_metrics();
                let metrics = metrics.borrow_watched();
                // The metrics show a vote only once it is synced, so it may still be that of an earlier term.
                let is_elected = |id: &NodeId| metrics.vote.committed && metrics.vote.leader_id.voted_for == *id;
                metrics.current_leader.filter(is_elected).map(|id| (id, metrics.vote.leader_id.term))
            };
            // Node 0 is no real leader: a cluster's first snapshot is installed in its name.
            if let Some((id, term)) = now_leading.filter(|(id, _)| *id != 0 && now_leading != leader) {
                if id != self.node.id() {
                    tracing::info!("{} is the leader now (term {term})", self.node.named(id));
                }
                leader = now_leading;
                self.node.metrics.leader_changes.inc();
            }
        }
        let running = self.node.raft.metrics().borrow_watched().running_state.clone();
        if let Err(why) = running {
            self.node.stop(StopReason::Fatal(format!("openraft stopped: {why}")));
        }
    }
}
