//! The answering end of a connection for calls, and the messages on it.
//!
//! Invariants:
//! 1. Each `Ask` gets exactly one `LinkAnswer`, unless the connection ends.
//! 2. A cancelled call's future is dropped, which gives it up.
//! 3. All that has arrived is read before any call in it is begun: none is whose cancel, or the end of the connection,
//!    lay behind it.
//! 4. A fresh grant whose answer was not handed to the socket is given back here; after that only the dialer may ask.

use std::collections::BTreeMap;
use std::io;
use std::mem;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use lockstead_core::{GiveBack, LockKey};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use super::call_client::LinkTiming;
use super::calls::SentCall;
use super::frame::{Connection, FrameReader, FrameWriter, append_frame, malformed};
use super::{PeerAnswer, PeerCall, PeerService, lock};

/// The most calls in flight on one link.
pub(super) const CALLS_MAX: usize = 65_536;
/// With so many answer bytes unsent, no further call is read.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// What the dialer sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum LinkCall<'a> {
    Ask {
        number: u64,
        call: SentCall<'a>,
        time_left_ms: u64,
    },
    Cancel {
        number: u64,
    },
    GiveBack(GiveBack),
    /// Asks for a [`LinkAnswer::Pong`].
    Ping,
}

/// What the acceptor sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum LinkAnswer {
    Answered {
        number: u64,
        answer: PeerAnswer,
    },
    /// The call was cancelled before it was answered.
    Withdrawn {
        number: u64,
    },
    Pong,
}

/// Serves a link for calls to its end.
pub(super) async fn serve_calls<P: PeerService>(
    connection: Connection,
    service: P,
    tracker: TaskTracker,
    timing: LinkTiming,
) -> io::Result<()> {
    let (reader, writer) = connection.into_halves();
    let server = Arc::new(CallServer { service, state: Mutex::default(), wake: Notify::new(), room: Notify::new() });
    let _closing = Closing(Arc::clone(&server));
    tokio::select! {
        ended = read_calls(reader, &server, &tracker, timing) => ended,
        ended = write_answers(writer, &server, timing) => ended,
    }
}

/// One link at its acceptor.
struct CallServer<P: PeerService> {
    service: P,
    state: Mutex<CallServerState>,
    /// There is something to write.
    wake: Notify,
    /// Something was taken to be written.
    room: Notify,
}

#[derive(Default)]
struct CallServerState {
    running: BTreeMap<u64, AbortHandle>,
    /// Encoded answers, not yet handed to the socket.
    unsent: Vec<u8>,
    /// The fresh grants among them.
    unsent_grants: Vec<GiveBack>,
    closed: bool,
}

/// Closes the server however its connection ends, by cancellation too.
struct Closing<P: PeerService>(Arc<CallServer<P>>);

impl<P: PeerService> Drop for Closing<P> {
    fn drop(&mut self) {
        self.0.close();
    }
}

async fn read_calls<P: PeerService>(
    mut reader: FrameReader,
    server: &Arc<CallServer<P>>,
    tracker: &TaskTracker,
    timing: LinkTiming,
) -> io::Result<()> {
    loop {
        server.wait_for_room().await;
        let mut arrived = Some(timeout(timing.silence_max, reader.receive()).await??);
        let mut asked = BTreeMap::new();
        while let Some(message) = arrived {
            match message {
                LinkCall::Ask { number, call, time_left_ms } => {
                    if asked.insert(number, (call.into_owned(), Duration::from_millis(time_left_ms))).is_some() {
                        return Err(twice(number));
                    }
                }
                LinkCall::Cancel { number } if asked.remove(&number).is_some() => {
                    server.push(&mut lock(&server.state), &LinkAnswer::Withdrawn { number })?;
                }
                LinkCall::Cancel { number } => server.cancel(number)?,
                LinkCall::GiveBack(give_back) => server.service.give_back(give_back),
                LinkCall::Ping => server.push(&mut lock(&server.state), &LinkAnswer::Pong)?,
            }
            arrived = reader.receive().now_or_never().transpose()?;
        }
        for (number, (call, time_left)) in asked {
            server.start(tracker, number, call, time_left)?;
        }
    }
}

fn twice(number: u64) -> io::Error {
    malformed(format!("call {number} twice"))
}

async fn write_answers<P: PeerService>(
    mut writer: FrameWriter,
    server: &CallServer<P>,
    timing: LinkTiming,
) -> io::Result<()> {
    let mut buffer = Vec::new();
    loop {
        server.wake.notified().await;
        server.take_unsent(&mut buffer);
        timeout(timing.silence_max, writer.write(&buffer)).await??;
    }
}

impl<P: PeerService> CallServer<P> {
    fn start(
        self: &Arc<Self>,
        tracker: &TaskTracker,
        number: u64,
        call: PeerCall,
        time_left: Duration,
    ) -> io::Result<()> {
        let mut state = lock(&self.state);
        if state.running.contains_key(&number) {
            return Err(twice(number));
        }
        if state.running.len() >= CALLS_MAX {
            return self.push(&mut state, &LinkAnswer::Answered { number, answer: PeerAnswer::NoQuorum });
        }
        let server = Arc::clone(self);
        let task = tracker.spawn(async move {
            let lock_key = call.lock().cloned();
            let answer = server.service.answer(call, time_left).await;
            server.answer(number, lock_key.as_ref(), answer);
        });
        state.running.insert(number, task.abort_handle());
        Ok(())
    }

    /// Queues an answer, or gives its grant back if nobody waits for it any more.
    fn answer(&self, number: u64, lock_key: Option<&LockKey>, answer: PeerAnswer) {
        let give_back = answer.give_back(lock_key);
        let mut state = lock(&self.state);
        let waited_for = state.running.remove(&number).is_some() && !state.closed;
        if waited_for && self.push(&mut state, &LinkAnswer::Answered { number, answer }).is_ok() {
            state.unsent_grants.extend(give_back);
            return;
        }
        drop(state);
        if let Some(give_back) = give_back {
            self.service.give_back(give_back);
        }
    }

    /// A call that is no longer running has its answer on the way; the dialer deals with it.
    fn cancel(&self, number: u64) -> io::Result<()> {
        let mut state = lock(&self.state);
        let Some(task) = state.running.remove(&number) else { return Ok(()) };
        task.abort();
        self.push(&mut state, &LinkAnswer::Withdrawn { number })
    }

    fn push(&self, state: &mut CallServerState, answer: &LinkAnswer) -> io::Result<()> {
        append_frame(&mut state.unsent, answer)?;
        self.wake.notify_one();
        Ok(())
    }

    fn take_unsent(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
        let mut state = lock(&self.state);
        mem::swap(buffer, &mut state.unsent);
        state.unsent_grants.clear();
        drop(state);
        self.room.notify_one();
    }

    async fn wait_for_room(&self) {
        while lock(&self.state).unsent.len() >= ANSWER_BYTES_MAX {
            self.room.notified().await;
        }
    }

    fn close(&self) {
        let mut state = lock(&self.state);
        state.closed = true;
        let running = mem::take(&mut state.running);
        let grants = mem::take(&mut state.unsent_grants);
        drop(state);
        for task in running.into_values() {
            task.abort();
        }
        for give_back in grants {
            self.service.give_back(give_back);
        }
    }
}

#[cfg(test)]
#[path = "call_server_tests.rs"]
mod tests;
