//! One stream of server-sent events.
//!
//! Invariants:
//! 1. The feed is read only after the connection has taken the previous chunk, so a slow client costs no memory.
//! 2. Each read checks the caller's key against the same table, so no event from after a revocation is sent. The
//!    stream also ends when the caller's JWT has expired.
//! 3. An id is sent only once the client has everything up to it.

use std::collections::VecDeque;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use lockstead_api::{
    ErrorBody, ErrorCode, EventId, WATCH_BEAT_MS, WATCHED_BYTES_MAX, WATCHED_MAX, WatchQuery, WatchedHold,
};
use lockstead_core::events::{Position, Watched};
use lockstead_core::{Caller, ClusterId, HolderView, Table, Verb};
use lockstead_raft::{Cursor, Feed, SubmitError};
use serde::Serialize;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until, timeout};

use super::limits::KeptState;
use crate::gate::{WaitPermit, target_of};
use crate::http::expiry::Expiry;
use crate::http::state::Shared;
use crate::net::Sender;
use crate::node::{Node, READ_TIME_MAX};
use crate::refused::Refused;

/// The time between two checks that the node is up to date. After each, the client gets a heartbeat.
const HEARTBEAT: Duration = Duration::from_millis(WATCH_BEAT_MS);
/// Streams share a read point that is at most this old.
const READ_POINT_AGE_MAX: Duration = Duration::from_secs(1);
/// A chunk ends once it has this many bytes.
const CHUNK_BYTES: usize = 16 << 10;
/// A state with more holds is large. It is copied whole, and kept until its client has read it.
const SMALL_STATE_MAX: usize = 64;

/// One client's stream.
pub(in crate::http) struct Watcher<N> {
    shared: Arc<Shared<N>>,
    by: Caller,
    expiry: Expiry,
    cluster: ClusterId,
    cursor: Cursor,
    step: Step,
    next_heartbeat: Instant,
    is_heartbeat_due: bool,
    _permits: (OwnedSemaphorePermit, WaitPermit),
}

/// The next thing that a stream does.
enum Step {
    /// It reads events. If the cursor can't continue, it copies a state instead. A large state needs the permit.
    Read(Option<OwnedSemaphorePermit>),
    /// It waits until it may copy a large state.
    AwaitPermit,
    /// It sends the rest of a state.
    SendState(KeptState),
    /// It has sent `end`.
    Closed,
}

impl<N: Node> Watcher<N> {
    /// Checks the request and opens the stream. The check is a linearizable read, so afterwards this node has applied
    /// every event that the client can have seen elsewhere.
    pub(in crate::http) async fn begin(
        shared: Arc<Shared<N>>,
        sender: Sender,
        (by, expiry): (Caller, Expiry),
        query: WatchQuery,
    ) -> Result<Self, Refused> {
        let WatchQuery { watched, has_renewals, after, .. } = query;
        let stream_permit = Arc::clone(&shared.streams.stream_permits).try_acquire_owned().map_err(|_| overloaded())?;
        let wait_permit = shared.gate.wait(sender, &by, 1).map_err(|_| overloaded())?;
        shared.read_table(&by, target_of(&watched), |_| ()).await?;
        let cluster = shared.node.cluster_id().ok_or(SubmitError::CatchingUp)?;

        let mut cursor = Cursor::new(watched, has_renewals);
        let turn = shared.streams.pager.turn(&by).await;
        let counted = shared.node.with_feed(|table, feed| {
            let resumes = after.is_some_and(|id| id.cluster == cluster && feed.place_after(&mut cursor, id.position));
            if resumes { Ok(0) } else { count_holds(cursor.watched(), table) }
        })?;
        turn.spend(0);
        counted?;
        shared.metrics.watchers.inc();
        Ok(Self {
            shared,
            by,
            expiry,
            cluster,
            cursor,
            step: Step::Read(None),
            next_heartbeat: Instant::now() + HEARTBEAT,
            is_heartbeat_due: true,
            _permits: (stream_permit, wait_permit),
        })
    }

    /// Waits for the next bytes to send. `None` after the event `end`.
    pub(in crate::http) async fn next_chunk(&mut self) -> Option<Vec<u8>> {
        match &self.step {
            Step::Closed => return None,
            Step::SendState(state) => state.lock().stalled_since = None,
            Step::Read(_) | Step::AwaitPermit => {}
        }
        let shutdown = self.shared.shutdown.clone();
        let stopping = || Err(ErrorBody::new(ErrorCode::NoLeader, "this node is stopping: try another node").into());
        let refused = match shutdown.run_until_cancelled(self.make_chunk()).await.unwrap_or_else(stopping) {
            Ok(chunk) => return Some(chunk),
            Err(refused) => refused,
        };
        // In the middle of a state, just end the stream. The client discards an event that is cut off.
        if matches!(std::mem::replace(&mut self.step, Step::Closed), Step::SendState(_)) {
            return None;
        }
        let mut chunk = b"event: end\ndata: ".to_vec();
        write_json(&mut chunk, &ErrorBody::from(refused));
        chunk.extend(b"\n\n");
        Some(chunk)
    }

    async fn make_chunk(&mut self) -> Result<Vec<u8>, Refused> {
        let shared = Arc::clone(&self.shared);
        let mut chunk = Vec::new();
        while chunk.is_empty() {
            self.until_there_is_work().await?;
            self.expiry.check(&shared.node)?;
            let turn = shared.streams.pager.turn(&self.by).await;
            let made = match &mut self.step {
                Step::Read(permit) => {
                    let permit = permit.take();
                    self.read(permit, &mut chunk)
                }
                Step::SendState(_) => self.write_state(&mut chunk),
                Step::AwaitPermit | Step::Closed => Ok(()),
            };
            turn.spend(chunk.len() as u64);
            made?;
        }
        Ok(chunk)
    }

    /// Waits for an event, a permit or the next heartbeat. Fails if the node can't confirm that it is up to date.
    async fn until_there_is_work(&mut self) -> Result<(), Refused> {
        match &self.step {
            Step::Read(_) if !self.is_heartbeat_due => {
                tokio::select! {
                    () = self.cursor.readable() => {}
                    () = sleep_until(self.next_heartbeat) => {}
                }
            }
            Step::AwaitPermit => {
                let permit =
                    timeout(HEARTBEAT, self.shared.streams.large_state_permit()).await.map_err(|_| overloaded())?;
                self.step = Step::Read(Some(permit));
            }
            Step::Read(_) | Step::SendState(_) | Step::Closed => {}
        }
        // After a snapshot was installed, the table may not be complete yet.
        if Instant::now() >= self.next_heartbeat || self.shared.node.read_now(|_| ()).is_err() {
            self.shared.node.catch_up(READ_POINT_AGE_MAX, READ_TIME_MAX).await?;
            (self.next_heartbeat, self.is_heartbeat_due) = (Instant::now() + HEARTBEAT, true);
        }
        Ok(())
    }

    /// Writes the next events. If the cursor can't continue, it begins a state instead.
    fn read(&mut self, permit: Option<OwnedSemaphorePermit>, chunk: &mut Vec<u8>) -> Result<(), Refused> {
        let shared = Arc::clone(&self.shared);
        let now = shared.node.cluster_time();
        let (seen, time) = shared.node.with_feed(|table, feed| {
            let target = target_of(self.cursor.watched());
            table
                .keys()
                .judge(&self.by, Verb::Read, target, now)
                .map_err(|denied| ErrorBody::denied(denied, target))?;
            let seen = feed.read(&mut self.cursor, CHUNK_BYTES);
            if seen.is_none() {
                self.step = self.copy_state(table, feed, permit)?;
            }
            Ok::<_, Refused>((seen, table.time()))
        })??;
        let Some(seen) = seen else {
            if matches!(self.step, Step::SendState(_)) {
                chunk.extend(b"event: state\ndata: {\"holds\":[");
                self.write_state(chunk)?;
            }
            return Ok(());
        };
        let may_read = shared.readable_by(&self.by);
        for event in seen.iter().filter(|event| !event.hold.is_latch()) {
            let holder = HolderView::for_reader(&event.hold, time, &may_read);
            chunk.extend([b"event: ", WatchedHold::event_of(event.change).as_bytes(), b"\ndata: "].concat());
            write_json(chunk, &WatchedHold::new(event.lock.name(), &holder, Some(event.change)));
            self.end_event(chunk, event.position);
        }
        if std::mem::take(&mut self.is_heartbeat_due) {
            // With this id, a client of a quiet lock can still resume after many events of other locks.
            chunk.extend(b": alive");
            self.end_event(chunk, self.cursor.position());
        }
        Ok(())
    }

    fn copy_state(
        &mut self,
        table: &Table,
        feed: &Feed,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Step, ErrorBody> {
        let watched = self.cursor.watched();
        if permit.is_none() && watched.holds(table).nth(SMALL_STATE_MAX).is_some() {
            return Ok(Step::AwaitPermit);
        }
        let mut holds = VecDeque::with_capacity(count_holds(watched, table)?);
        holds.extend(watched.holds(table).map(|(lock, hold)| (lock.clone(), hold.clone())));
        feed.place_now(&mut self.cursor);
        Ok(Step::SendState(self.shared.streams.keep(holds, table.time(), permit)))
    }

    /// Writes the next part of the state. Fails if the state was dropped because the client had stalled.
    fn write_state(&mut self, chunk: &mut Vec<u8>) -> Result<(), Refused> {
        if let Step::SendState(state) = &self.step {
            let (state, may_read) = (&mut *state.lock(), self.shared.readable_by(&self.by));
            let holds = state.holds.as_mut().ok_or_else(overloaded)?;
            while let Some((lock, hold)) = holds.pop_front() {
                let holder = HolderView::for_reader(&hold, state.time, &may_read);
                write_json(chunk, &WatchedHold::new(lock.name(), &holder, None));
                if !holds.is_empty() {
                    chunk.push(b',');
                    if chunk.len() >= CHUNK_BYTES {
                        state.stalled_since = Some(Instant::now());
                        return Ok(());
                    }
                }
            }
        }
        chunk.extend(b"]}");
        self.end_event(chunk, self.cursor.position());
        (self.step, self.is_heartbeat_due) = (Step::Read(None), false);
        Ok(())
    }

    fn end_event(&self, chunk: &mut Vec<u8>, position: Position) {
        write!(chunk, "\nid: {}\n\n", EventId::new(self.cluster, position)).expect("a vector takes all bytes");
    }
}

impl<N> Drop for Watcher<N> {
    fn drop(&mut self) {
        self.shared.metrics.watchers.dec();
    }
}

fn overloaded() -> ErrorBody {
    let message = "too many clients watch or wait at this node: try another node, or try later";
    ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000)
}

/// The number of holds in a state. Fails if the state would be too large.
fn count_holds(watched: &Watched, table: &Table) -> Result<usize, ErrorBody> {
    let (mut count, mut bytes) = (0, 0);
    for (_, hold) in watched.holds(table) {
        (count, bytes) = (count + 1, bytes + hold.memory_bytes());
        if count > WATCHED_MAX || bytes > WATCHED_BYTES_MAX {
            return Err(ErrorCode::InvalidPrefix.into());
        }
    }
    Ok(count)
}

/// JSON has no line breaks outside of escapes, so users' text can't forge an event.
fn write_json(chunk: &mut Vec<u8>, data: &impl Serialize) {
    serde_json::to_writer(chunk, data).expect("the API's types have only strings as keys");
}
