//! The parts of a running node that all rooms above it use: its identity, Raft, the table, and the links to its peers.
//!
//! State that only one room needs belongs to that room, not here.

mod data_dir;
mod leaders;
mod state;

use std::future::Future;
use std::sync::{Arc, OnceLock};

use lockstead_core::level::ANNOUNCED_VERSION;
use lockstead_core::{ClusterId, Level, NodeId};
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub(crate) use self::data_dir::{DataDir, open_log};
pub(crate) use self::leaders::Leader;
pub use self::leaders::LeaderView;
pub(crate) use self::state::ClusterState;
use crate::cluster::consensus::{Raft, RoleChanges, has_members};
use crate::cluster::timing::Timing;
use crate::config::ReplicaConfig;
use crate::error::{StopReason, stop};
use crate::host::{Beat, Host, LocalClock};
use crate::metrics::ReplicaMetrics;
use crate::storage::identity::{Identity, SetClusterError};
use crate::storage::store::{LogStore, StateMachine};
use crate::transport::peer::{Advertised, CallLinks, Dialer, NodeCard};
use crate::types::{Member, Membership};

pub(crate) struct Node {
    pub(crate) host: Host,
    pub(crate) config: ReplicaConfig,
    pub(crate) timing: Timing,
    pub(crate) local_clock: LocalClock,
    pub(crate) beat: Beat,
    pub(crate) identity: Arc<Identity>,
    pub(crate) card: NodeCard,
    /// Whether this is the first start after a recovery. The node may have any addresses then, since its disk may have
    /// moved to another host, and nobody knows the new cluster yet.
    pub(crate) is_just_recovered: bool,
    pub(crate) raft: Raft,
    pub(crate) roles: RoleChanges,
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
    pub(crate) dialer: Dialer,
    pub(crate) links: CallLinks,
    /// Polls have links of their own, because a clock reading would be late if it queued behind forwarded requests.
    pub(crate) poll_links: CallLinks,
    pub(crate) cluster: Arc<ClusterState>,
    /// The reason why this empty node can't be added: its id belongs to a member with another data directory.
    pub(crate) was_member: OnceLock<String>,
    /// Whether this node's disk hangs while the others can do without it. It then neither sees its own term end nor
    /// learns of the next leader, so requests must not wait here for either.
    pub(crate) stuck: watch::Sender<bool>,
    pub(crate) metrics: ReplicaMetrics,
    pub(crate) stop_reason: watch::Sender<Option<StopReason>>,
    /// Cancelled once the node takes no more requests.
    pub(crate) draining: CancellationToken,
    /// Cancelled to end all tasks.
    pub(crate) stopping: CancellationToken,
    pub(crate) tasks: TaskTracker,
}

impl Node {
    // ---- identity

    pub(crate) fn id(&self) -> NodeId {
        self.identity.node_id()
    }

    pub(crate) fn cluster_id(&self) -> Option<ClusterId> {
        self.identity.cluster_id()
    }

    /// The addresses at which this node wants to be reached.
    pub(crate) fn advertised(&self) -> Advertised {
        Advertised { peer: self.config.advertise_peer.clone(), api: self.config.advertise_api.clone() }
    }

    /// This node as the membership should list it.
    pub(crate) fn as_member(&self) -> Member {
        let Advertised { peer, api } = self.advertised();
        let NodeCard { incarnation, starts, process, .. } = self.card;
        Member { peer, api, incarnation, version: ANNOUNCED_VERSION.to_owned(), starts, process }
    }

    /// Writes to the identity file without blocking the async tasks.
    pub(crate) async fn write_identity(
        &self,
        write: impl FnOnce(&Identity) -> Result<(), SetClusterError> + Send + 'static,
    ) -> Result<(), SetClusterError> {
        let identity = Arc::clone(&self.identity);
        let written = self.host.unblock(move || write(&identity)).await;
        written.expect("a panic ends the process, and nothing cancels this task")
    }

    /// The level of the cluster, as far as this node has applied the log.
    pub(crate) fn level(&self) -> Level {
        self.machine.with(|state| state.table.level())
    }

    /// Shuts builds below `level` out of this node's directory and connections. The node stops if the disk fails.
    pub(crate) async fn mark(&self, level: Level) -> Result<(), String> {
        if level <= self.identity.marked() {
            return Ok(());
        }
        if !level.is_known() {
            return Err(format!("version {ANNOUNCED_VERSION} does not know level {level}"));
        }
        self.dialer.require(level);
        let written = self.write_identity(move |identity| identity.mark(level)).await;
        written.map_err(|why| why.to_string()).inspect_err(|why| self.stop(StopReason::Storage(why.clone())))
    }

    // ---- membership

    /// Whether this node's log or snapshot holds a membership, so that it is or was a member of a cluster.
    pub(crate) fn knows_members(&self) -> bool {
        has_members(&self.raft.server_metrics().borrow_watched().membership_config)
    }

    /// Whether this node votes in its newest membership, which may be uncommitted.
    pub(crate) fn is_voter(&self) -> bool {
        self.is_voter_of(self.raft.server_metrics().borrow_watched().membership_config.membership())
    }

    pub(crate) fn is_committed_voter(&self) -> bool {
        self.machine.with(|state| self.is_voter_of(state.membership.membership()))
    }

    /// Whether a membership lists this node as a voter, with this data directory.
    fn is_voter_of(&self, membership: &Membership) -> bool {
        let (me, incarnation) = (self.id(), self.card.incarnation);
        let is_listed = membership.get_node(&me).is_some_and(|known| known.incarnation == incarnation);
        is_listed && membership.voter_ids().any(|id| id == me)
    }

    /// Whether the cluster is new, and too few of its founders vote for it to grant locks.
    pub(crate) fn is_being_founded(&self) -> bool {
        self.machine.with(|state| state.table.founders()) != 0
    }

    /// Resolves once enough of the founders vote.
    pub(crate) async fn until_founded(&self) {
        let mut metrics = self.raft.metrics();
        while self.is_being_founded() && metrics.changed().await.is_ok() {}
    }

    // ---- tasks, and their end

    /// Runs a task until this node stops.
    pub(crate) fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        self.tasks.spawn(self.stopping.clone().run_until_cancelled_owned(self.host.stalls.clone().around(task)));
    }

    /// Tells the process that this node has to stop. The first reason counts.
    pub(crate) fn stop(&self, reason: StopReason) {
        let reason = match reason {
            // During a shutdown openraft ends on purpose, which is no failure.
            StopReason::Fatal(_) if self.stopping.is_cancelled() => return,
            // openraft may stop over a failed write of a snapshot, or of the log before its thread has reported it.
            StopReason::Fatal(_) => {
                let fault = self.machine.fault().map(str::to_owned).or_else(|| self.log.fault());
                fault.map_or(reason, StopReason::Storage)
            }
            _ => reason,
        };
        stop(&self.stop_reason, reason);
    }

    pub(crate) async fn stopped(&self) -> StopReason {
        let mut stop_reason = self.stop_reason.subscribe();
        let reason = stop_reason.wait_for(Option::is_some).await.map(|reason| reason.clone());
        match reason {
            Ok(Some(reason)) => reason,
            _ => unreachable!("the sender lives in this node, and wait_for returns only a reason"),
        }
    }

    pub(crate) async fn shutdown(&self) {
        self.draining.cancel();
        self.stopping.cancel();
        if let Err(why) = self.raft.try_shutdown().await {
            tracing::warn!(%why, "openraft did not stop cleanly");
        }
        self.machine.lock().feed.end_lock_log();
        self.tasks.close();
        self.tasks.wait().await;
    }
}
