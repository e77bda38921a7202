//! Watches: streams of events that move from node to node without losing or repeating one.

use std::time::{Duration, SystemTime};

use bytes::{Buf as _, Bytes};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use lockstead_api::{
    ErrorCode, HISTORY_PATH, LockHistory, REQUEST_GRACE_MS, WATCH_BEAT_MS, WATCH_PATH, WatchState, WatchedHold,
};
use lockstead_core::events::Watched;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use crate::calls::client::Client;
use crate::platform::endpoint::Endpoint;
use crate::platform::random;
use crate::protocol::error::CallError;
use crate::protocol::outcome::Reply;
use crate::protocol::schedule::time_text;
use crate::retry::backoff::Backoff;
use crate::retry::failures::{Failure, Failures};
use crate::retry::json::{of_a_read, percent_encoded, refusal};
use crate::retry::send::CLOSED;
use crate::retry::verdict::failure_in;
use crate::transport::diagnosis::Protocol;
use crate::transport::exchange::{Call, Connection, SendError, Sending};
use crate::watch::sse::{Block, Reader};

/// A stream without a byte for this long is dead.
const SILENCE_MAX: Duration = Duration::from_millis(3 * WATCH_BEAT_MS);
/// A node opens a stream, or says why not, within this time.
const OPENING_MAX: Duration = Duration::from_millis(REQUEST_GRACE_MS + 2_000);
const OPENING_MIN: Duration = Duration::from_secs(1);
/// A stream that ends sooner counts as a failed try, so that the pauses grow.
const STEADY_AFTER: Duration = Duration::from_secs(1);
/// A stream never ends, so a proxy that waits for the end of a response passes nothing on.
const BUFFERING: &str = "if this is a proxy, turn off its response buffering";

/// The changes of one lock, or of all locks with a prefix. Dropping it closes its connection.
///
/// A watch informs, and may lag. Only holding a lock, or comparing fences, protects anything.
///
/// ```no_run
/// # async fn example(client: lockstead_client::Client) -> Result<(), lockstead_client::CallError> {
/// use lockstead_client::EventKind;
///
/// let mut watch = client.watch("leader");
/// loop {
///     let event = watch.next().await?;
///     let leader = event.holds.first().filter(|_| matches!(event.kind, EventKind::State | EventKind::Held));
///     let leader = leader.map(|hold| &hold.holder.body).filter(|holder| holder.cooldown.is_none());
///     println!("the leader is at {:?}", leader.and_then(|holder| holder.metadata.get("address")));
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct Watch {
    /// The watch has a client of its own, so that its failures are not taken for those of other calls.
    client: Client,
    /// Path and query, without `after`.
    path: String,
    last_id: Option<String>,
    stream: Option<Stream>,
    has_opened: bool,
    /// The position of the next endpoint to try, modulo their number.
    turn: usize,
    backoff: Backoff,
    outages: Outages,
    /// How many tries have brought nothing since the last block.
    tries_in_vain: usize,
}

/// Whether the program wants to hear of outages, and what it was told last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outages {
    NotWanted,
    Connected,
    Disconnected,
}

#[derive(Debug)]
struct Stream {
    body: Incoming,
    unread: Bytes,
    reader: Reader,
    opened: Instant,
    has_delivered: bool,
    /// An event that has to wait behind [`EventKind::Reconnected`], with the id of its block.
    held_back: Option<(Option<String>, Option<WatchEvent>)>,
}

/// An event of a [`Watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchEvent {
    /// What has happened.
    pub kind: EventKind,
    /// Give this to [`Watch::after`] to go on from here.
    pub id: String,
    /// For [`EventKind::State`], all holds. Else the one that has changed, if any. Name and fence identify a hold.
    pub holds: Vec<WatchedHold>,
    /// The event's JSON, as it came.
    pub data: Bytes,
    /// For [`EventKind::Disconnected`], what went wrong at the endpoints. Else it is empty.
    pub message: String,
}

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventKind {
    /// These are all holds: forget what you knew. It comes first, and again whenever events were missed.
    State,
    /// The lock was granted, or its owner has replaced the labels.
    Held,
    /// The hold lasts longer. Only with [`Watch::renewals`].
    Renewed,
    /// The work is done, and the hold only keeps the lock.
    Done,
    /// The hold expired or was broken, and the lock is not free yet.
    Cooldown,
    /// The hold is gone.
    Ended,
    /// Every endpoint was tried in vain, so what you know may be out of date. Only with [`Watch::outages`].
    Disconnected,
    /// A node answers again. What was missed comes next. Only with [`Watch::outages`].
    Reconnected,
}

impl EventKind {
    /// The kinds that nodes send.
    const ALL: [Self; 6] = [Self::State, Self::Held, Self::Renewed, Self::Done, Self::Cooldown, Self::Ended];

    /// Its name in the stream.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::State => "state",
            Self::Held => "held",
            Self::Renewed => "renewed",
            Self::Done => "done",
            Self::Cooldown => "cooldown",
            Self::Ended => "ended",
            Self::Disconnected => "disconnected",
            Self::Reconnected => "reconnected",
        }
    }
}

impl Client {
    /// Watches one lock. Nothing is sent yet.
    #[must_use]
    pub fn watch(&self, name: &str) -> Watch {
        Watch::new(self, "name", name)
    }

    /// Watches all locks whose names begin with `prefix`, if they have at most 10,000 holds. Nothing is sent yet.
    #[must_use]
    pub fn watch_prefix(&self, prefix: &str) -> Watch {
        Watch::new(self, "prefix", prefix)
    }

    /// The latest holds of a lock that have ended, at most `limit` (1 to 1,000), as the answering node remembers them.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn history(&self, name: &str, limit: u32) -> Result<Reply<LockHistory>, CallError> {
        self.nodes.ask(HISTORY_PATH, &[("name", name), ("limit", &limit.to_string())]).await
    }

    /// As [`Client::history`], for one lock or for a prefix, and only for holds that ended at or after `since`. It is
    /// one page: `after` is empty for the first, and then the `next` of the page before.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn history_page(
        &self,
        locks: &Watched,
        since: Option<SystemTime>,
        after: &str,
        limit: u32,
    ) -> Result<Reply<LockHistory>, CallError> {
        let locks = match locks {
            Watched::Name(name) => ("name", name.as_str()),
            Watched::Prefix(prefix) => ("prefix", prefix.as_str()),
        };
        let (since, limit) = (since.map_or_default(time_text), limit.to_string());
        let optional = [("since", since.as_str()), ("after", after)].into_iter().filter(|(_, value)| !value.is_empty());
        self.nodes.ask(HISTORY_PATH, &[locks, ("limit", &limit)].into_iter().chain(optional).collect::<Vec<_>>()).await
    }
}

impl Watch {
    fn new(client: &Client, field: &str, text: &str) -> Self {
        Self {
            client: Client::new(client.endpoints().to_vec(), client.config.clone()),
            path: format!("{WATCH_PATH}?{field}={}", percent_encoded(text)),
            last_id: None,
            stream: None,
            has_opened: false,
            // Watchers spread over the nodes.
            turn: random::byte().into(),
            backoff: Backoff::new(),
            outages: Outages::NotWanted,
            tries_in_vain: 0,
        }
    }

    /// Reports renewals too.
    #[must_use]
    pub fn renewals(mut self) -> Self {
        const FIELD: &str = "&renewals=true";
        if !self.path.ends_with(FIELD) {
            self.path.push_str(FIELD);
        }
        self
    }

    /// Reports when the watch reaches no node any more, and when it does again: [`EventKind::Disconnected`] and
    /// [`EventKind::Reconnected`].
    #[must_use]
    pub fn outages(self) -> Self {
        Self { outages: Outages::Connected, ..self }
    }

    /// Begins after the event with this id. If the node no longer knows what came since, the first event is a state.
    #[must_use]
    pub fn after(self, id: impl Into<String>) -> Self {
        Self { last_id: Some(id.into()), stream: None, ..self }
    }

    /// Waits for the next event. Dropping the future loses none.
    ///
    /// # Errors
    /// [`CallError`] if the request or the key is refused, or if the first stream does not open within the client's timeout.
    /// Once one has opened, the watch tries the endpoints for ever.
    pub async fn next(&mut self) -> Result<WatchEvent, CallError> {
        loop {
            if self.has_outage_to_report() {
                self.outages = Outages::Disconnected;
                return Ok(
                    self.notice(EventKind::Disconnected, self.client.nodes.router.last_failure().unwrap_or_default())
                );
            }
            let Some(stream) = &mut self.stream else {
                self.stream = self.open().await?;
                self.has_opened = true;
                continue;
            };
            let block = match stream.held_back.take() {
                Some(block) => Ok(block),
                None => stream.next_block().await.and_then(|block| Ok((block.id.clone(), event_of(block)?))),
            };
            match block {
                Ok(block) if self.outages == Outages::Disconnected => {
                    (stream.held_back, self.outages, self.tries_in_vain) = (Some(block), Outages::Connected, 0);
                    return Ok(self.notice(EventKind::Reconnected, String::new()));
                }
                Ok((id, event)) => {
                    (stream.has_delivered, self.tries_in_vain) = (true, 0);
                    self.last_id = id.or(self.last_id.take());
                    if let Some(event) = event {
                        return Ok(event);
                    }
                }
                Err(Break::Ended(why)) => {
                    tracing::debug!("a watch moves to another node: {why}");
                    self.tries_in_vain += usize::from(!stream.has_delivered);
                    if stream.opened.elapsed() >= STEADY_AFTER {
                        self.backoff = Backoff::new();
                    }
                    // A node sends a block at once, so a stream that stays empty is held back on its way.
                    if !stream.has_delivered && stream.opened.elapsed() >= SILENCE_MAX {
                        let why = format!("{}: the stream opened, but sent no events: {BUFFERING}", self.endpoint());
                        tracing::warn!("{why}; still trying");
                        self.client.nodes.router.set_last_failure(why);
                    } else {
                        self.client.nodes.router.set_last_failure(why);
                    }
                    self.stream = None;
                    sleep(self.backoff.next_pause()).await;
                }
                Err(Break::Garbage(why)) => {
                    self.stream = None;
                    return Err(CallError::NotUnderstood { endpoint: self.endpoint().to_string(), why });
                }
            }
        }
    }

    fn has_outage_to_report(&self) -> bool {
        self.outages == Outages::Connected && self.has_opened && self.tries_in_vain >= self.client.endpoints().len()
    }

    /// An event that comes from this client, and not from a node.
    fn notice(&self, kind: EventKind, message: String) -> WatchEvent {
        let data = if message.is_empty() { json!({}) } else { json!({"message": message}) };
        let id = self.last_id.clone().unwrap_or_default();
        WatchEvent { kind, id, holds: Vec::new(), data: data.to_string().into(), message }
    }

    fn endpoint(&self) -> &Endpoint {
        &self.client.endpoints()[self.turn % self.client.endpoints().len()]
    }

    /// Tries one endpoint after the other. `None` if there is an outage to report first.
    async fn open(&mut self) -> Result<Option<Stream>, CallError> {
        let (begun, time_max, nodes) = (Instant::now(), self.client.config.timeout, self.client.endpoints().len());
        let after = self.last_id.as_deref().map_or_default(|id| format!("&after={}", percent_encoded(id)));
        let call = Call { check: |_| false, ..Call::get_any(format!("{}{after}", self.path)) };
        // At first, a silent node must leave time for the others.
        let share = time_max.checked_div(u32::try_from(nodes).unwrap_or(u32::MAX)).filter(|_| !self.has_opened);
        let opening_max = share.map_or(OPENING_MAX, |share| share.clamp(OPENING_MIN, OPENING_MAX));
        let (mut failures, mut wrong_paths) = (Failures::default(), 0);
        while nodes > 0 && (self.has_opened || begun.elapsed() <= time_max) {
            self.turn += 1;
            let failure = match self.try_at(self.endpoint(), &call, opening_max).await {
                Ok(Ok(stream)) => return Ok(Some(stream)),
                Ok(Err(failure)) => {
                    wrong_paths = 0;
                    failure
                }
                Err(CallError::BadRequest(mut refusal)) if refusal.code() == ErrorCode::NotFound => {
                    wrong_paths += 1;
                    if wrong_paths == nodes {
                        let message = "no node knows the path of the watch: check the paths of the endpoints";
                        message.clone_into(&mut refusal.body.error.message);
                        return Err(CallError::BadRequest(refusal));
                    }
                    Failure::NotSent("it doesn't know the path of the watch".to_owned())
                }
                Err(refused) => return Err(refused),
            };
            failures.note(&self.client.nodes.router, self.endpoint(), failure);
            if !self.has_opened && failures.show_wrong_endpoints(&self.client.nodes.router, time_max) {
                break;
            }
            self.tries_in_vain += usize::from(self.has_opened);
            if self.has_outage_to_report() {
                return Ok(None);
            }
            failures.warn_if_lasting(&self.client.nodes.router);
            sleep(self.backoff.next_pause()).await;
        }
        Err(of_a_read(failures.error(&self.client.nodes.router)))
    }

    /// Returns a stream, or a failure that is worth another try. The outer error is a refusal by a node.
    async fn try_at(
        &self,
        endpoint: &Endpoint,
        call: &Call,
        time_max: Duration,
    ) -> Result<Result<Stream, Failure>, CallError> {
        let sending = Sending::new(Connection::Streaming, time_max);
        let response = match self.client.nodes.exchange.send(endpoint, call, None, &sending).await {
            Ok(response) => response,
            Err(error @ (SendError::NotSent(_) | SendError::HeldBack)) => {
                return Ok(Err(Failure::NotSent(error.to_string())));
            }
            Err(SendError::NoAnswer(why)) => {
                let why = format!("it accepted the connection, but sent no events ({why}): {BUFFERING}");
                return Ok(Err(Failure::Unknown(why)));
            }
            Err(SendError::Broken(why)) => return Ok(Err(Failure::Unknown(why))),
            Err(SendError::Closed) if self.has_opened => return Ok(Err(Failure::Unknown(CLOSED.to_owned()))),
            Err(error @ SendError::Closed) => return Ok(Err(Failure::Unknown(error.to_string()))),
            Err(SendError::Misconfigured(why)) => return Ok(Err(Failure::Misconfigured(why))),
            Err(SendError::NotHttp) => {
                return Ok(Err(Failure::Misconfigured(Protocol::at(endpoint).await.advice().to_owned())));
            }
        };
        if let Some(body) = sending.into_stream() {
            let (unread, reader, opened) = (Bytes::new(), Reader::default(), Instant::now());
            return Ok(Ok(Stream { body, unread, reader, opened, has_delivered: false, held_back: None }));
        }
        failure_in(&response, call, None).map(Err).ok_or_else(|| refusal(endpoint, &response))
    }
}

/// The reason why a stream can't go on.
enum Break {
    /// Another stream may go on from the last id.
    Ended(String),
    /// Another stream would say the same.
    Garbage(String),
}

impl Stream {
    async fn next_block(&mut self) -> Result<Block, Break> {
        loop {
            let mut rest = &self.unread[..];
            let block = self.reader.next(&mut rest).map_err(|_| Break::Garbage("an event is too long".to_owned()))?;
            self.unread.advance(self.unread.len() - rest.len());
            if let Some(block) = block {
                return Ok(block);
            }
            self.unread = match timeout(SILENCE_MAX, self.body.frame()).await {
                Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
                Ok(Some(Err(error))) => return Err(Break::Ended(error.to_string())),
                Ok(None) => return Err(Break::Ended("the stream was closed".to_owned())),
                Err(_) => return Err(Break::Ended("the node is silent".to_owned())),
            };
        }
    }
}

/// `None` for a sign of life, and for a kind of event that only a newer version knows.
fn event_of(Block { event, data, id }: Block) -> Result<Option<WatchEvent>, Break> {
    if event == "end" {
        return Err(Break::Ended(String::from_utf8_lossy(&data).into_owned()));
    }
    let Some(kind) = EventKind::ALL.into_iter().find(|kind| kind.as_str() == event) else { return Ok(None) };
    let holds = match kind {
        EventKind::State => serde_json::from_slice(&data).map(|state: WatchState| state.holds),
        _ => serde_json::from_slice(&data).map(|hold| vec![hold]),
    };
    let holds = holds.map_err(|error| Break::Garbage(format!("the event {event}: {error}")))?;
    Ok(Some(WatchEvent { kind, id: id.unwrap_or_default(), holds, data: data.into(), message: String::new() }))
}
