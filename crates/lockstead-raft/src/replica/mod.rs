//! A node of the cluster: its process, and its replica of the lock table.

mod service;
pub(crate) mod start;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use lockstead_api::MemberRefusal;
use lockstead_core::level::ANNOUNCED_VERSION;
use lockstead_core::{ClusterId, Keys, NodeId, Table};
use openraft::async_runtime::WatchReceiver as _;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::config::ReplicaConfig;
use crate::consensus::contact::Contacts;
use crate::consensus::may_vote::MayVote;
use crate::consensus::raft::{Raft, has_members};
use crate::error::{OpenError, StopReason, SubmitError, stop};
use crate::feed::Feed;
use crate::host::LocalClock;
use crate::identity::{Identity, SetClusterError};
use crate::leader::queue::LeaderQueue;
use crate::leader::restating::RestatingRule;
use crate::metrics::ReplicaMetrics;
use crate::peer::{Advertised, CallLinks, Dialer, NodeCard, PeerAnswer};
use crate::store::{LogStore, StateMachine};
use crate::types::{Member, Membership};
use crate::vitals::VitalsPoll;

/// The process of a node: who it is, and how it reaches others.
pub(crate) struct Node {
    pub(crate) config: ReplicaConfig,
    pub(crate) identity: Arc<Identity>,
    pub(crate) card: NodeCard,
    pub(crate) dialer: Dialer,
    pub(crate) links: CallLinks,
    pub(crate) may_vote: MayVote,
    pub(crate) contacts: Contacts,
    pub(crate) vitals: VitalsPoll,
    pub(crate) metrics: ReplicaMetrics,
    pub(crate) stop_reason: watch::Sender<Option<StopReason>>,
    /// Cancelled once the node takes no more requests.
    pub(crate) draining: CancellationToken,
    /// Ends all tasks.
    pub(crate) stopping: CancellationToken,
    pub(crate) tasks: TaskTracker,
}

impl Node {
    /// Where it wants to be reached.
    pub(crate) fn advertised(&self) -> Advertised {
        Advertised { peer: self.config.advertise_peer.clone(), api: self.config.advertise_api.clone() }
    }

    /// How its membership shall name it.
    pub(crate) fn as_member(&self) -> Member {
        let Advertised { peer, api } = self.advertised();
        let NodeCard { incarnation, starts, process, .. } = self.card;
        Member { peer, api, incarnation, version: ANNOUNCED_VERSION.to_owned(), starts, process }
    }

    /// Writes to the identity file, off the tasks that must not wait for a disk.
    pub(crate) async fn keep(
        &self,
        write: impl FnOnce(&Identity) -> Result<(), SetClusterError> + Send + 'static,
    ) -> Result<(), SetClusterError> {
        let identity = Arc::clone(&self.identity);
        let written = tokio::task::spawn_blocking(move || write(&identity)).await;
        written.expect("a panic ends the process, and nothing cancels this task")
    }
}

/// A node's part in its cluster: log, table, and the way to the leader.
pub struct Replica {
    pub(crate) node: Node,
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
    /// Where requests go while this node leads.
    pub(crate) queue: watch::Receiver<Option<LeaderQueue>>,
    pub(crate) restating: RestatingRule,
    /// Openraft takes one change of membership at a time.
    pub(crate) changing: Arc<tokio::sync::Mutex<()>>,
    /// When a request of this node was decided last.
    pub(crate) decided_last: watch::Sender<Option<Instant>>,
    /// The latest read point, and when it was asked for. It is locked while the leader is asked.
    pub(crate) read_point: tokio::sync::Mutex<Option<(Instant, u64)>>,
    /// Whom this empty node names as the founder of its cluster; 0: nobody.
    pub(crate) founder: AtomicU64,
    /// It was started to found a cluster.
    pub(crate) bootstrapping: AtomicBool,
    pub(crate) local_clock: LocalClock,
    pub(crate) last_number: AtomicU64,
}

impl Replica {
    /// Says who uses a data directory if another process does ([`OpenError::InUse`]). Blocks, and does not count as a start of
    /// the node.
    #[must_use]
    pub fn in_use(data_dir: &Path) -> Option<OpenError> {
        Identity::reopen(data_dir).err().filter(|error| matches!(error, OpenError::InUse { .. }))
    }

    /// Its id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.node.identity.node_id()
    }

    /// The lineage, once joined.
    #[must_use]
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.node.identity.cluster_id()
    }

    /// Whether this node belongs to a cluster already and need not join (any more).
    #[must_use]
    pub fn is_initialised(&self) -> bool {
        // A voter has joined, whether it got the answer that said so or not.
        self.knows_members() && (!self.node.identity.is_joining() || self.is_voter())
    }

    /// As [`Self::is_initialised`], but only once the vote is committed: an uncommitted one may be taken back.
    pub(crate) fn has_joined(&self) -> bool {
        self.knows_members() && (!self.node.identity.is_joining() || self.is_committed_voter())
    }

    /// Whether this node's log or snapshot holds a membership: it is, or was, a member of a cluster.
    #[must_use]
    pub fn knows_members(&self) -> bool {
        has_members(&self.raft.server_metrics().borrow_watched().membership_config)
    }

    /// Whether its membership counts this node as a voter.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.is_voter_of(self.raft.server_metrics().borrow_watched().membership_config.membership())
    }

    fn is_committed_voter(&self) -> bool {
        self.machine.with(|state| self.is_voter_of(state.membership.membership()))
    }

    /// Whether a membership lets this node vote, with its very directory.
    fn is_voter_of(&self, membership: &Membership) -> bool {
        let (me, incarnation) = (self.id(), self.node.card.incarnation);
        let is_listed = membership.get_node(&me).is_some_and(|known| known.incarnation == incarnation);
        is_listed && membership.voter_ids().any(|id| id == me)
    }

    /// Why this empty node can never be added under its id: a cluster knows the id as a member with another data
    /// directory. `None` if no cluster has said so.
    #[must_use]
    pub fn was_member(&self) -> Option<&str> {
        self.node.may_vote.was_member()
    }

    /// Shows this node's own table as it is now, which may be old: see [`Replica::read`].
    ///
    /// # Errors
    /// [`SubmitError::CatchingUp`].
    pub fn read_now<T>(&self, show: impl FnOnce(&Table) -> T) -> Result<T, SubmitError> {
        self.machine
            .with(|state| if state.is_complete() { Ok(show(&state.table)) } else { Err(SubmitError::CatchingUp) })
    }

    /// As [`Replica::read_now`], with the latest events and the history.
    ///
    /// # Errors
    /// [`SubmitError::CatchingUp`].
    pub fn with_feed<T>(&self, show: impl FnOnce(&Table, &mut Feed) -> T) -> Result<T, SubmitError> {
        let state = &mut *self.machine.lock();
        if state.is_complete() { Ok(show(&state.table, &mut state.feed)) } else { Err(SubmitError::CatchingUp) }
    }

    /// Shows the keys as this node knows them, which may be old.
    pub fn with_keys<T>(&self, show: impl FnOnce(&Keys) -> T) -> T {
        self.machine.with(|state| show(state.table.keys()))
    }

    pub(crate) fn is_being_founded(&self) -> bool {
        self.machine.with(|state| state.table.founders()) != 0
    }

    /// Resolves once enough of the founders vote.
    pub(crate) async fn until_founded(&self) {
        let mut metrics = self.raft.metrics();
        while self.is_being_founded() && metrics.changed().await.is_ok() {}
    }

    /// Whether nodes know each other by certificates.
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.node.config.tls.is_some()
    }

    /// Adds this node's metrics to a registry.
    pub fn register_metrics(&self, registry: &mut Registry) {
        self.node.metrics.register(registry);
    }

    /// Hands leadership to the voter with the most log, if this node leads and another can; then ends what still waits
    /// here with [`SubmitError::NoLeader`]. Returns when another leads or after `time_max`.
    pub async fn hand_over(&self, time_max: Duration) {
        if self.leader_id() == Some(self.id()) && self.raft.voter_ids().nth(1).is_some() {
            let why = match timeout(time_max, self.hand_over_to(None, Instant::now() + time_max)).await {
                Ok(PeerAnswer::HandedOver) => None,
                Ok(PeerAnswer::Refused(MemberRefusal::WouldLoseQuorum(why))) => Some(why),
                _ => Some("it took too long".to_owned()),
            };
            if let Some(why) = why {
                tracing::info!("stopping without handing over leadership: {why}");
            }
        }
        self.node.draining.cancel();
    }

    /// Resolves when this node has to stop.
    pub async fn stopped(&self) -> StopReason {
        let mut stop_reason = self.node.stop_reason.subscribe();
        let reason = stop_reason.wait_for(Option::is_some).await.map(|reason| reason.clone());
        match reason {
            Ok(Some(reason)) => reason,
            _ => unreachable!("the sender lives in this node, and wait_for returns only a reason"),
        }
    }

    pub(crate) fn stop(&self, reason: StopReason) {
        // A node that was told to stop ends openraft itself.
        if !(self.node.stopping.is_cancelled() && matches!(reason, StopReason::Fatal(_))) {
            stop(&self.node.stop_reason, reason);
        }
    }

    /// Stops the node: no request is taken, files are synced.
    pub async fn shutdown(&self) {
        self.node.draining.cancel();
        self.node.stopping.cancel();
        if let Err(why) = self.raft.shutdown().await {
            tracing::warn!(%why, "openraft did not stop cleanly");
        }
        self.node.tasks.close();
        self.node.tasks.wait().await;
    }
}
