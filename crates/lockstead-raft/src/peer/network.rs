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
//! openraft keeps a network for as long as its node leads, so where the target is reached is looked up at each call.
//! What is connected elsewhere is left: a member that was moved is away until it is where it shall be, and counts as
//! that.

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
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::time::{Instant, timeout};

use self::appends::AppendStream;
pub(crate) use self::appends::Appends;
use super::dial::{DialError, Dialer};
use super::frame::{Connection, malformed};
use super::hello::Purpose;
use super::starts::{Position, lock};
use super::wire::{PROGRESS, RaftAnswer, RaftCall, SnapshotCall};
use crate::store::Appended;
use crate::types::{LogId, Member, Snapshot, SnapshotData, TypeConfig, Vote};

/// The least time that a snapshot may go without progress. A target below level 3 reports none, so this has to cover its
/// write and its sync.
const SNAPSHOT_TIME_MIN: Duration = Duration::from_secs(5);
const BACKOFF: Duration = Duration::from_millis(50);
/// A connection that nobody used for longer may be dead without a sign.
const UNUSED_MAX: Duration = Duration::from_secs(5);

/// What the membership in force says of a node.
type LookUp = dyn Fn(NodeId) -> Option<Member> + Send + Sync;
/// Waits until a node may get Raft calls.
type Admission = dyn Fn(NodeId) -> BoxFuture<'static, ()> + Send + Sync;

/// Makes the networks of one node. All clones look in one membership.
#[derive(Clone)]
pub(crate) struct PeerNetworkFactory {
    dialer: Dialer,
    appended: Appended,
    /// Stands between openraft and each stream of appends.
    source: fn(Appends) -> Appends,
    look_up: Arc<OnceLock<Box<LookUp>>>,
    admission: Arc<OnceLock<Box<Admission>>>,
    /// What the networks made before have left, and when.
    left: Arc<Mutex<BTreeMap<NodeId, (Instant, PeerConnection)>>>,
}

impl PeerNetworkFactory {
    /// Networks that dial in the name of this node, whose log reports to `appended`.
    pub(crate) fn new(dialer: Dialer, appended: Appended) -> Self {
        let (look_up, admission, left) = Default::default();
        Self { dialer, appended, source: |appends| appends, look_up, admission, left }
    }

    /// Networks that take their appends from openraft through `source`.
    pub(crate) fn with_source(self, source: fn(Appends) -> Appends) -> Self {
        Self { source, ..self }
    }

    /// From now on the networks made and to be made dial whom `look_up` names; only the first call counts. Without it,
    /// or for a node that it does not know, they dial whom they were made for.
    pub(crate) fn look_members_up(&self, look_up: impl Fn(NodeId) -> Option<Member> + Send + Sync + 'static) {
        self.look_up.get_or_init(|| Box::new(look_up));
    }

    /// From now on a node is dialed only once `admission` has ended for it; only the first call counts.
    pub(crate) fn dial_after(&self, admission: impl Fn(NodeId) -> BoxFuture<'static, ()> + Send + Sync + 'static) {
        self.admission.get_or_init(|| Box::new(admission));
    }

    fn in_force(&self, target: NodeId) -> Option<Member> {
        self.look_up.get().and_then(|look_up| look_up(target))
    }

    /// What the network before has left, unless that was long ago.
    fn left(&self, target: NodeId) -> PeerConnection {
        let left = lock(&self.left).remove(&target);
        left.filter(|(since, _)| since.elapsed() < UNUSED_MAX).map(|(_, connection)| connection).unwrap_or_default()
    }

    fn dial(&self, target: NodeId, to: (String, Member)) -> Dialing {
        let (dialer, member) = (self.dialer.clone(), to.1.clone());
        let admitted = self.admission.get().map(|admission| admission(target));
        let opened = async move {
            if let Some(admitted) = admitted {
                timeout(dialer.dial_time_max(), admitted).await.map_err(io::Error::from)?;
            }
            dialer.dial(target, &member, Purpose::Raft, dialer.dial_time_max()).await
        };
        Dialing { to, opened: Mutex::new(Box::pin(opened)) }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerNetworkFactory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> PeerNetwork {
        PeerNetwork {
            factory: self.clone(),
            target,
            made_for: node.clone(),
            connection: PeerConnection::default(),
            calls: 0,
            append_bytes: self.dialer.bounds().first_append_bytes,
        }
    }
}

/// Calls to one node over at most one connection.
pub(crate) struct PeerNetwork {
    factory: PeerNetworkFactory,
    target: NodeId,
    /// What the membership said of the target when this was made.
    made_for: Member,
    connection: PeerConnection,
    calls: u64,
    /// Entries beyond these bytes are left to the next append.
    append_bytes: usize,
}

/// A connection to a member, open or being opened.
#[derive(Default)]
struct PeerConnection {
    /// Where it goes, and itself.
    open: Option<(String, Connection)>,
    dialing: Option<Dialing>,
}

/// A connection to a member that is being opened.
struct Dialing {
    to: (String, Member),
    /// Never locked: a future that is [`Send`] alone may be part of what is [`Sync`] there.
    opened: Mutex<BoxFuture<'static, Result<Connection, DialError>>>,
}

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
        let (address, mut connection) = self.take_connection().await.map_err(CallError::Dial)?;
        self.calls += 1;
        let promise = Acknowledged::of(&call);
        let peer = connection.peer().cloned();
        let exchanged = exchange(&mut connection, self.calls, call, silence_max);
        let overtaken = peer.as_ref().map(|peer| peer.overtaken().clone()).unwrap_or_default();
        let answered = overtaken.run_until_cancelled(exchanged).await;
        // What an overtaken process says does not count any more, also if it came in the same moment.
        let answered = answered.filter(|_| !overtaken.is_cancelled()).unwrap_or_else(|| Err(is_overtaken()));
        let answered = answered.map_err(CallError::Lost)?;
        self.connection.open = Some((address, connection));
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
            lock(&self.factory.left).insert(self.target, (Instant::now(), connection));
        }
    }

    /// The address at which the target is dialed now, and its record in the membership.
    fn whereabouts(&self) -> (String, Member) {
        let member = self.factory.in_force(self.target).unwrap_or_else(|| self.made_for.clone());
        (self.factory.dialer.address(self.target, &member).to_owned(), member)
    }

    async fn take_connection(&mut self) -> Result<(String, Connection), DialError> {
        let (address, member) = self.whereabouts();
        if self.connection.is_none() {
            self.connection = self.factory.left(self.target);
        }
        let is_overtaken =
            |connection: &Connection| connection.peer().is_some_and(|peer| peer.overtaken().is_cancelled());
        match self.connection.open.take() {
            Some((there, connection)) if there == address && !is_overtaken(&connection) => Ok((there, connection)),
            _ => {
                let connection = self.dialed((address.clone(), member)).await?;
                Ok((address, connection))
            }
        }
    }

    /// Goes on with what an earlier call began, if it was to the same.
    async fn dialed(&mut self, to: (String, Member)) -> Result<Connection, DialError> {
        let begun = self.connection.dialing.take().filter(|dialing| dialing.to == to);
        let dialing = self.connection.dialing.insert(begun.unwrap_or_else(|| self.factory.dial(self.target, to)));
        let dialed = dialing.opened.get_mut().unwrap_or_else(PoisonError::into_inner).await;
        self.connection.dialing = None;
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
            RaftAnswer::Append(AppendEntriesResponse::Success) => self.last_log,
            RaftAnswer::Append(AppendEntriesResponse::PartialSuccess(last_log)) => *last_log,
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

fn unexpected(answer: &RaftAnswer) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(format!("an answer to another kind of call: {answer:?}")))
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotData;

    /// openraft sends all its appends through `stream_append`.
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.call(RaftCall::Append(rpc), option.hard_ttl()).await? {
            RaftAnswer::Append(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        '_,
        Result<BoxStream<'_, Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let appends = (self.factory.source)(Box::pin(input));
        Box::pin(async move { Ok(AppendStream::new(self, appends, &option).answers()) })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.last_call(RaftCall::Vote(rpc), option.hard_ttl()).await? {
            RaftAnswer::Vote(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.last_call(RaftCall::PreVote(rpc), option.hard_ttl()).await? {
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
