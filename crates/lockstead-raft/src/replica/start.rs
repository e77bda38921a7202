//! Starts a node: opens its files, then starts openraft and the node's tasks.

use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use futures::future::BoxFuture;
use lockstead_core::NodeId;
use openraft::async_runtime::WatchReceiver as _;
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _};
use openraft::{Config, SnapshotPolicy};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::bugs;
use crate::config::ReplicaConfig;
use crate::consensus::contact::Contacts;
use crate::consensus::election::Elections;
use crate::consensus::leader_contact::Pulse;
use crate::consensus::may_vote::{MayVote, MayVoteTask};
use crate::consensus::raft::{Raft, has_members, member};
use crate::error::{OpenError, StopReason, stop};
use crate::host::{LocalClock, millis, random};
use crate::identity::Identity;
use crate::leader::Leading;
use crate::leader::queue::LeaderQueue;
use crate::leader::restating::RestatingRule;
use crate::members::finish_joint_changes;
use crate::metrics::ReplicaMetrics;
use crate::peer::{CallLinks, Dialer, NodeCard, PeerNetworkFactory, PeerServer, PeerVerdict, Position, RaftHandle};
use crate::replica::{Node, Replica};
use crate::snapshots::compaction::{Compaction, CompactionLimits};
use crate::store::{LogStore, StateMachine, StoreMetrics};
use crate::types::{Member, TypeConfig};
use crate::vitals::VitalsPoll;

impl Replica {
    /// Opens the data directory and starts the node; peers are served on `peer_listener`.
    ///
    /// # Errors
    /// [`OpenError`]; nothing runs then.
    pub async fn open(config: ReplicaConfig, peer_listener: TcpListener) -> Result<Arc<Self>, OpenError> {
        Self::open_boxed(config, peer_listener).await
    }

    /// A future is compiled in each crate that polls it. The box keeps openraft's core in this one.
    #[inline(never)]
    fn open_boxed(config: ReplicaConfig, listener: TcpListener) -> BoxFuture<'static, Result<Arc<Self>, OpenError>> {
        Box::pin(Self::start(config, listener))
    }

    async fn start(config: ReplicaConfig, peer_listener: TcpListener) -> Result<Arc<Self>, OpenError> {
        bugs::read()?;
        let metrics = ReplicaMetrics::new(config.locks_max, config.bytes_max);
        let stop_reason = watch::Sender::new(None);
        let Files { identity, log, machine } = Files::open(&config, &metrics, &stop_reason).await?;
        let identity = Arc::new(identity);
        let card = card(&identity, &log, &machine).await?;
        let (peer, api) = (config.advertise_peer.clone(), config.advertise_api.clone());
        let own = Member { peer, api, ..Member::default() };
        let may_vote = MayVote::new(identity.node_id(), own, stop_reason.clone());
        // Polls go to learners too, whose view of this node may be old and must not keep it from voting.
        let poll_dialer = dialer(&config, &identity, card, |_, _| {});
        let judged = may_vote.clone();
        let dialer = dialer(&config, &identity, card, move |by, verdict| judged.take_verdict(by, verdict));
        dialer.require(identity.marked());
        let network = PeerNetworkFactory::new(dialer.clone());
        let raft = start_raft(card.node_id, &config, network.clone(), log.clone(), machine.clone()).await?;
        // Openraft has now applied again what this node had applied before its start.
        machine.lock().feed.begin_recording(config.history_bytes, config.logged_prefixes.clone());
        network.look_members_up(members_in_force(&raft));
        let (tasks, stopping, draining) = (TaskTracker::new(), CancellationToken::new(), CancellationToken::new());
        let links = CallLinks::new(dialer.clone(), tasks.clone(), stopping.clone());
        let restating = RestatingRule::new(log.clone(), config.tail_bytes_max);
        let contacts = Contacts::default();
        let vitals = VitalsPoll::new(CallLinks::new(poll_dialer, tasks.clone(), stopping.clone()));
        let node = Node {
            config,
            identity,
            card,
            dialer,
            links,
            may_vote,
            contacts,
            vitals,
            metrics,
            stop_reason,
            draining,
            stopping,
            tasks,
        };
        let (queue_in, queue) = watch::channel(None);
        let replica = Arc::new(Self {
            node,
            raft,
            log,
            machine,
            queue,
            restating,
            changing: Arc::default(),
            decided_last: watch::Sender::new(None),
            read_point: tokio::sync::Mutex::default(),
            founder: AtomicU64::new(0),
            bootstrapping: AtomicBool::new(false),
            local_clock: LocalClock::start(),
            last_number: AtomicU64::new(0),
        });
        replica.check_not_moved()?;
        replica.start_tasks(queue_in, peer_listener);
        Ok(replica)
    }

    /// A member at other addresses would lead and not be found.
    fn check_not_moved(&self) -> Result<(), OpenError> {
        let (own, me) = (self.node.as_member(), self.id());
        match member(&self.raft, me) {
            // It may have been moved while it was down: the others know.
            _ if self.raft.voter_ids().any(|id| id != me) => Ok(()),
            Some(known) if known.incarnation == own.incarnation && !known.is_where(&own) => {
                Err(OpenError::Moved { known_api: known.api, known_peer: known.peer, api: own.api, peer: own.peer })
            }
            _ => Ok(()),
        }
    }

    fn start_tasks(self: &Arc<Self>, queue: watch::Sender<Option<LeaderQueue>>, listener: TcpListener) {
        let Node { may_vote, dialer, contacts, config, tasks, stopping, .. } = &self.node;
        let pulse = Pulse::new();
        PeerServer {
            service: Arc::clone(self),
            raft: self.raft_handle(pulse.clone()),
            seen: dialer.seen_starts(),
            tls: config.tls.clone(),
            tracker: tasks.clone(),
            stop: stopping.clone(),
        }
        .spawn(listener);
        self.spawn(Leading { replica: Arc::clone(self), queue }.run());
        let may_vote_task = MayVoteTask {
            may_vote: may_vote.clone(),
            raft: self.raft.clone(),
            machine: self.machine.clone(),
            dialer: dialer.clone(),
            silence_max: config.election() * 2,
        };
        self.spawn(may_vote_task.run());
        let elections = Elections {
            raft: self.raft.clone(),
            timing: config.timing(),
            pulse,
            may_vote: may_vote.clone(),
            contacts: contacts.clone(),
            dialer: dialer.clone(),
            sync_time: self.node.metrics.store.sync_time.clone(),
        };
        self.spawn(elections.run());
        self.spawn(contacts.clone().keep_asking(self.raft.clone(), dialer.clone()));
        self.spawn(self.compaction().run());
        if let Some(tls) = &config.tls {
            self.spawn(tls.clone().keep_reading());
        }
        self.spawn(finish_joint_changes(Arc::clone(self)));
        let replica = Arc::clone(self);
        self.spawn(async move { replica.keep_asking_for_a_read().await });
        let replica = Arc::clone(self);
        self.spawn(async move { replica.keep_polling_vitals().await });
        let replica = Arc::clone(self);
        self.spawn(async move { replica.announce_start().await });
        let replica = Arc::clone(self);
        self.spawn(async move { replica.note_membership().await });
        let replica = Arc::clone(self);
        self.spawn(async move { replica.watch_raft().await });
    }

    /// Runs a task until this node stops.
    fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        let stopping = self.node.stopping.clone();
        self.node.tasks.spawn(async move { stopping.run_until_cancelled(task).await });
    }

    fn raft_handle(&self, pulse: Pulse) -> RaftHandle<StateMachine> {
        let (raft, may_vote, heard) = (self.raft.clone(), self.node.may_vote.clone(), self.node.may_vote.clone());
        let (me, incarnation) = (self.id(), self.node.card.incarnation);
        let is_member = move || member(&raft, me).is_some_and(|me| me.incarnation == incarnation);
        let may_vote = Arc::new(move || may_vote.votes() && is_member());
        RaftHandle { raft: self.raft.clone(), may_vote, heard: Arc::new(move || heard.heard_leader()), pulse }
    }

    fn compaction(&self) -> Compaction {
        let config = &self.node.config;
        Compaction {
            raft: self.raft.clone(),
            log: self.log.clone(),
            machine: self.machine.clone(),
            limits: CompactionLimits {
                entries: config.snapshot_entries,
                bytes: config.snapshot_bytes,
                age: Duration::from_millis(config.snapshot_age_ms),
            },
            reach: config.timing().answer(),
            data_dir: config.data_dir.clone(),
            metrics: self.node.metrics.clone(),
        }
    }
}

/// As [`member`], for what may outlive the node.
fn members_in_force(raft: &Raft) -> impl Fn(NodeId) -> Option<Member> + Send + Sync + 'static {
    let metrics = raft.server_metrics();
    move |node_id| metrics.borrow_watched().membership_config.membership().get_node(&node_id).cloned()
}

/// A node's files, opened.
struct Files {
    identity: Identity,
    log: LogStore,
    machine: StateMachine,
}

impl Files {
    async fn open(
        config: &ReplicaConfig,
        metrics: &ReplicaMetrics,
        stop_reason: &watch::Sender<Option<StopReason>>,
    ) -> Result<Self, OpenError> {
        let (data_dir, node_id) = (config.data_dir.clone(), config.node_id);
        let (store_metrics, stop_reason) = (metrics.store.clone(), stop_reason.clone());
        let on_fault = move |why: String| stop(&stop_reason, StopReason::Storage(why));
        let open = move || Self::open_blocking(&data_dir, node_id, store_metrics, Box::new(on_fault));
        tokio::task::spawn_blocking(open).await.expect("a panic ends the process, and nothing cancels this task")
    }

    fn open_blocking(
        data_dir: &Path,
        node_id: Option<NodeId>,
        metrics: StoreMetrics,
        on_fault: Box<dyn FnOnce(String) + Send>,
    ) -> Result<Self, OpenError> {
        let identity = Identity::open(data_dir, node_id)?;
        let log = open_log(&identity, metrics, on_fault)?;
        let machine = StateMachine::open(&identity.snapshot_dir(), log.clone(), identity.cluster_cell())?;
        Ok(Self { identity, log, machine })
    }
}

/// Opens the log of a node. A member has voted, or was called by a leader: an empty log has lost that.
pub(crate) fn open_log(
    identity: &Identity,
    metrics: StoreMetrics,
    on_fault: Box<dyn FnOnce(String) + Send>,
) -> Result<LogStore, OpenError> {
    let log = LogStore::open(&identity.log_dir(), metrics, on_fault)?;
    if identity.has_log() && log.is_blank() {
        let why = "it is empty, but this node has voted and acknowledged entries: its content was removed or lost";
        return Err(OpenError::Damaged { file: identity.log_dir(), why: why.to_owned() });
    }
    Ok(log)
}

/// Who this process is, and what its disk holds as it starts.
async fn card(identity: &Identity, log: &LogStore, machine: &StateMachine) -> Result<NodeCard, OpenError> {
    let refused = |source| OpenError::Io { path: identity.log_dir(), source };
    let mut log = log.clone();
    let last_log = log.get_log_state().await.map_err(refused)?.last_log_id;
    let vote = log.read_vote().await.map_err(refused)?;
    // A snapshot is synced before the log behind it is purged.
    let last_log = last_log.max(machine.with(|state| state.last_applied));
    let opened = Position::new(vote.as_ref(), last_log.as_ref());
    let process = u64::try_from(random() >> 64).unwrap_or_default();
    let (node_id, incarnation, starts) = (identity.node_id(), identity.incarnation(), identity.starts());
    Ok(NodeCard { node_id, incarnation, starts, process, opened })
}

fn dialer(
    config: &ReplicaConfig,
    identity: &Arc<Identity>,
    card: NodeCard,
    on_verdict: impl Fn(NodeId, PeerVerdict<'_>) + Send + Sync + 'static,
) -> Dialer {
    let identity = Arc::clone(identity);
    let cluster = move || identity.cluster_id();
    Dialer::new(card, cluster, config.peer_routes.clone(), on_verdict, config.election(), config.tls.clone())
}

async fn start_raft(
    node_id: NodeId,
    config: &ReplicaConfig,
    network: PeerNetworkFactory,
    log: LogStore,
    machine: StateMachine,
) -> Result<Raft, OpenError> {
    let refused = |why: String| OpenError::Io { path: config.data_dir.clone(), source: std::io::Error::other(why) };
    let raft_config = raft_config(config).validate().map_err(|why| refused(why.to_string()))?;
    let raft = Raft::new(node_id, Arc::new(raft_config), network, log, machine).await;
    let raft = raft.map_err(|why| refused(why.to_string()))?;
    show_membership(&raft).await.map_err(|why| refused(why.to_string()))?;
    Ok(raft)
}

/// Until openraft's task has run once, its metrics show a node that knows nothing: a restarted member would take itself
/// for an empty node.
async fn show_membership(raft: &Raft) -> Result<(), openraft::error::Fatal<TypeConfig>> {
    let is_member = |state: &openraft::RaftState<TypeConfig>| has_members(state.membership_state.effective());
    if !raft.with_raft_state(is_member).await? {
        return Ok(());
    }
    let mut metrics = raft.server_metrics();
    while !has_members(&metrics.borrow_watched().membership_config) {
        if metrics.changed().await.is_err() {
            return Err(openraft::error::Fatal::Stopped);
        }
    }
    Ok(())
}

fn raft_config(config: &ReplicaConfig) -> Config {
    let timing = config.timing();
    Config {
        cluster_name: "lockstead".to_owned(),
        // These are openraft's timeouts too. `Elections` sets the pace.
        heartbeat_interval: millis(timing.heartbeat_answer()),
        election_timeout_min: millis(timing.vote()),
        election_timeout_max: millis(timing.lease()),
        // A leader without a quorum pauses its heartbeats, or the followers that it still reaches would elect nobody.
        quorum_loss_probe_interval: Some(2 * millis(timing.lease())),
        // Our own trigger decides when a snapshot pays.
        snapshot_policy: SnapshotPolicy::Never,
        // And our own purges: what openraft keeps on its own it counts in entries, of any size.
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 64,
        enable_pre_vote: Some(true),
        // Not before a peer has accepted this start: see `may_vote`.
        enable_elect: false,
        // Whoever leads, leads in a new term, so that its clock can start from the table (ADR 1).
        enable_leader_restore: Some(false),
        ..Config::default()
    }
}
