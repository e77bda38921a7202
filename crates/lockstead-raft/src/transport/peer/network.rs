//! Raft calls to other nodes.
//!
//! openraft makes one network for appends, one for heartbeats and one for snapshots per target, and a new one for each
//! vote; each opens its own connection when it is first used. A call takes the connection out and puts it back once its
//! own answer has arrived: a call that fails or is dropped leaves none behind, so no later call can read its answer.
//! What it leaves is a connection that is still being opened, which may take longer than one call is given.
//! A network that openraft drops leaves its connection to the next
//! one: between nodes that are far apart, a vote that first had to open one would come too late.
//!
//! An append or a snapshot has no time limit as a whole, because a thin link may need minutes for it. It fails when the
//! target has reported no progress for a while.
//!
//! openraft makes new networks when the membership changes what it says of a node, such as its address.

mod appends;

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::iter;
use std::mem;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use futures::Stream;
use futures::future::try_join;
use lockstead_core::NodeId;
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use tokio::time::{Instant, timeout};

use self::appends::AppendStream;
use super::dial::{DialError, Dialer};
use super::frame::{Connection, malformed};
use super::hello::Purpose;
use super::starts::{Position, lock};
use super::wire::{AppendAnswer, PROGRESS, RaftAnswer, RaftCall, SnapshotCall};
use crate::types::{LogId, Member, Snapshot, SnapshotData, TypeConfig, Vote};

/// The least time that a snapshot may go without progress. A target reports progress while it writes and syncs.
const SNAPSHOT_TIME_MIN: Duration = Duration::from_secs(5);
/// The least time that an append may go without progress. Heartbeats, which tell whether the follower lives, go over
/// another connection.
const APPEND_TIME_MIN: Duration = Duration::from_secs(2);
const BACKOFF: Duration = Duration::from_millis(50);
/// A connection that nobody used for longer may be dead without a sign.
const UNUSED_MAX: Duration = Duration::from_secs(5);

/// Waits until a node may get Raft calls.
type Admission = dyn Fn(NodeId) -> BoxFuture<'static, ()> + Send + Sync;
/// Tells whether heartbeats pause now.
pub(crate) type Pause = Box<dyn Fn() -> bool + Send + Sync>;

/// Makes the networks of one node. Clones share their state.
#[derive(Clone)]
pub(crate) struct PeerNetworkFactory {
    dialer: Dialer,
    admission: Arc<OnceLock<Box<Admission>>>,
    pause: Arc<OnceLock<Pause>>,
    left: Arc<Mutex<BTreeMap<NodeId, LeftConnection>>>,
}

/// What a network has left to the next one for the same member.
struct LeftConnection {
    since: Instant,
    member: Member,
    connection: PeerConnection,
}

impl PeerNetworkFactory {
    /// Networks that dial in the name of this node.
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self { dialer, admission: Arc::default(), pause: Arc::default(), left: Arc::default() }
    }

    /// From now on a node is dialed only once `admission` has ended for it; only the first call counts.
    pub(crate) fn dial_after(&self, admission: impl Fn(NodeId) -> BoxFuture<'static, ()> + Send + Sync + 'static) {
        self.admission.get_or_init(|| Box::new(admission));
    }

    /// From now on no heartbeat is sent during a pause; only the first call counts.
    pub(crate) fn pause_heartbeats(&self, pause: Pause) {
        self.pause.get_or_init(|| pause);
    }

    /// What the network before has left, unless that was long ago or the member has changed.
    fn left(&self, target: NodeId, member: &Member) -> PeerConnection {
        let left = lock(&self.left).remove(&target);
        let left = left.filter(|left| left.since.elapsed() < UNUSED_MAX && left.member == *member);
        left.map_or_default(|left| left.connection)
    }

    fn dial(&self, target: NodeId, member: Member) -> Dialing {
        let dialer = self.dialer.clone();
        let admitted = self.admission.get().map(|admission| admission(target));
        Mutex::new(Box::pin(async move {
            if let Some(admitted) = admitted {
                timeout(dialer.dial_time_max(), admitted).await.map_err(io::Error::from)?;
            }
            dialer.dial(target, &member, Purpose::Raft, dialer.dial_time_max()).await
        }))
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerNetworkFactory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> PeerNetwork {
        PeerNetwork {
            factory: self.clone(),
            target,
            member: node.clone(),
            connection: PeerConnection::default(),
            calls: 0,
            append_bytes: self.dialer.bounds().first_append_bytes,
            is_for_heartbeats: false,
        }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Member) -> PeerNetwork {
        let mut network = self.new_client(target, node).await;
        network.is_for_heartbeats = true;
        network
    }
}

/// Calls to one node over at most one connection.
pub(crate) struct PeerNetwork {
    factory: PeerNetworkFactory,
    target: NodeId,
    member: Member,
    connection: PeerConnection,
    calls: u64,
    /// Entries beyond these bytes are left to the next append.
    append_bytes: usize,
    is_for_heartbeats: bool,
}

/// A connection to a member, open or being opened.
#[derive(Default)]
struct PeerConnection {
    open: Option<Connection>,
    dialing: Option<Dialing>,
}

/// A connection that is being opened. It is never locked: the mutex only makes the future [`Sync`].
type Dialing = Mutex<BoxFuture<'static, Result<Connection, DialError>>>;

/// Why a call has no answer.
enum CallError {
    Dial(DialError),
    Lost(io::Error),
    /// The target answers that it does not do this now.
    Remote(String),
}

impl PeerNetwork {
    async fn call(&mut self, call: RaftCall, time_max: Duration) -> Result<RaftAnswer, CallError> {
        match timeout(time_max, self.call_patiently(call, time_max)).await {
            Ok(answered) => answered,
            Err(elapsed) => Err(CallError::Lost(elapsed.into())),
        }
    }

    /// The only call of its network: the next network may follow at once.
    async fn last_call(&mut self, call: RaftCall, time_max: Duration) -> Result<RaftAnswer, CallError> {
        let answered = self.call(call, time_max).await;
        self.leave();
        answered
    }

    /// Waits for as long as the target reports progress at least once in `silence_max`.
    async fn call_patiently(&mut self, call: RaftCall, silence_max: Duration) -> Result<RaftAnswer, CallError> {
        let mut connection = self.take_connection().await.map_err(CallError::Dial)?;
        self.calls += 1;
        let promise = Acknowledged::of(&call);
        let peer = connection.peer().cloned();
        let exchanged = exchange(&mut connection, self.calls, call, silence_max);
        let overtaken = peer.as_ref().map_or_default(|peer| peer.overtaken().clone());
        let answered = overtaken.run_until_cancelled(exchanged).await;
        // What an overtaken process says does not count any more, also if it came in the same moment.
        let answered = answered.filter(|_| !overtaken.is_cancelled()).unwrap_or_else(|| Err(is_overtaken()));
        let answered = answered.map_err(CallError::Lost)?;
        self.connection.open = Some(connection);
        if let (Some(peer), Ok(answer)) = (&peer, &answered)
            && let Some(position) = promise.kept_by(answer)
        {
            peer.acknowledged(position);
        }
        answered.map_err(CallError::Remote)
    }

    /// Lets the next network to the same target use the connection.
    fn leave(&mut self) {
        let connection = mem::take(&mut self.connection);
        if !connection.is_none() {
            let left = LeftConnection { since: Instant::now(), member: self.member.clone(), connection };
            lock(&self.factory.left).insert(self.target, left);
        }
    }

    /// Takes the open connection, or goes on with the dialing that an earlier call began.
    async fn take_connection(&mut self) -> Result<Connection, DialError> {
        let Self { factory, target, member, connection, .. } = self;
        if connection.is_none() {
            *connection = factory.left(*target, member);
        }
        let is_current = |open: &Connection| open.peer().is_none_or(|peer| !peer.overtaken().is_cancelled());
        if let Some(open) = connection.open.take().filter(is_current) {
            return Ok(open);
        }
        let dialing = connection.dialing.get_or_insert_with(|| factory.dial(*target, member.clone()));
        let dialed = dialing.get_mut().unwrap_or_else(PoisonError::into_inner).await;
        connection.dialing = None;
        dialed
    }
}

impl PeerConnection {
    fn is_none(&self) -> bool {
        self.open.is_none() && self.dialing.is_none()
    }
}

impl Drop for PeerNetwork {
    fn drop(&mut self) {
        self.leave();
    }
}

fn is_overtaken() -> io::Error {
    io::Error::other("a later start of that node was accepted")
}

/// What a node will have on its disk once it has answered a call with success.
struct Acknowledged {
    vote: Vote,
    last_log: Option<LogId>,
}

impl Acknowledged {
    fn of(call: &RaftCall) -> Self {
        let last_log = match call {
            RaftCall::Append(rpc) => rpc.entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id),
            RaftCall::Snapshot(call) => call.meta.last_log_id,
            RaftCall::Vote(_) | RaftCall::PreVote(_) | RaftCall::Transfer(_) => None,
        };
        Self { vote: *call.vote(), last_log }
    }

    fn kept_by(&self, answer: &RaftAnswer) -> Option<Position> {
        let last_log = match answer {
            RaftAnswer::Append(AppendAnswer::Success) => self.last_log,
            RaftAnswer::Snapshot(response) if response.vote == self.vote => self.last_log,
            RaftAnswer::Vote(response) if response.vote_granted => None,
            _ => return None,
        };
        Some(Position::new(Some(&self.vote), last_log.as_ref()))
    }
}

async fn exchange(
    connection: &mut Connection,
    number: u64,
    call: RaftCall,
    silence_max: Duration,
) -> io::Result<Result<RaftAnswer, String>> {
    let (sent, reader) = connection.sending(&(number, call));
    let answered = async {
        loop {
            match timeout(silence_max, reader.receive::<(u64, _)>()).await?? {
                frame if frame == PROGRESS => {}
                (answers, answer) if answers == number => return Ok(answer),
                (answers, _) => return Err(malformed(format!("an answer to call {answers} instead of {number}"))),
            }
        }
    };
    try_join(sent, answered).await.map(|((), answer)| answer)
}

impl From<CallError> for RPCError<TypeConfig> {
    /// openraft waits before it retries what is `Unreachable`, and retries a `NetworkError` at once.
    fn from(error: CallError) -> Self {
        match error {
            CallError::Dial(error) => Self::Unreachable(Unreachable::new(&error)),
            CallError::Lost(error) => Self::Network(NetworkError::new(&error)),
            CallError::Remote(text) => Self::Unreachable(Unreachable::from_string(text)),
        }
    }
}

fn unfit(answer: &RaftAnswer) -> String {
    format!("an answer that does not fit its call: {answer:?}")
}

fn unexpected(answer: &RaftAnswer) -> RPCError<TypeConfig> {
    CallError::Remote(unfit(answer)).into()
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotData;

    /// openraft sends all its appends through `stream_append`.
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let (prev, last) = (rpc.prev_log_id, rpc.last_log_id());
        let answer = self.call(RaftCall::Append(rpc), option.hard_ttl()).await?;
        answer.of_append(prev, last).ok_or_else(|| unexpected(&answer))
    }

    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        '_,
        Result<BoxStream<'_, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.is_for_heartbeats && self.factory.pause.get().is_some_and(|is_paused| is_paused()) {
                return Err(Unreachable::from_string("heartbeats pause").into());
            }
            // openraft sends no heartbeat before the last one has ended, so one that is lost must end in time.
            let silence_min = if self.is_for_heartbeats { Duration::ZERO } else { APPEND_TIME_MIN };
            Ok(AppendStream::new(self, Box::pin(input), option.hard_ttl().max(silence_min)).answers())
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.last_call(RaftCall::Vote(rpc.into()), option.hard_ttl()).await? {
            RaftAnswer::Vote(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.last_call(RaftCall::PreVote(rpc.into()), option.hard_ttl()).await? {
            RaftAnswer::PreVote(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let call = RaftCall::Snapshot(SnapshotCall { vote, meta: snapshot.meta, data: snapshot.snapshot });
        let answer = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            answer = self.call_patiently(call, option.hard_ttl().max(SNAPSHOT_TIME_MIN)) => answer,
        };
        match answer.map_err(RPCError::from)? {
            RaftAnswer::Snapshot(response) => Ok(response),
            other => Err(unexpected(&other).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.call(RaftCall::Transfer(rpc), option.hard_ttl()).await? {
            RaftAnswer::Transfer(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(iter::repeat(BACKOFF)))
    }
}

#[cfg(test)]
#[path = "network_tests.rs"]
mod tests;
