//! The phase of a connection, which decides its deadline and whether it may be closed for another.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::config::ServerConfig;

/// What a connection does, seen by its task, its socket, its service and the search for one to close.
#[derive(Debug)]
pub(crate) struct Activity {
    /// The begin of the phases' milliseconds: one for the whole server.
    epoch: Instant,
    /// Milliseconds since the epoch, shifted left by 3, and the phase that began then.
    phase_since: AtomicU64,
    aborted: AtomicBool,
    unread: AtomicBool,
}

/// Waiting for the first head, or in the middle of a later one.
const HEAD: u64 = 0;
/// Between an answer and the next head.
const IDLE: u64 = 1;
/// In the middle of a request's body, which has a deadline of its own.
const BODY: u64 = 2;
/// In a whole request, or in a stream that has nothing to send: their own deadlines hold.
const BUSY: u64 = 3;
/// In a stream whose client has yet to take what was sent.
const SENDING: u64 = 4;

impl Activity {
    pub(super) fn new(epoch: Instant) -> Self {
        let activity = Self {
            epoch,
            phase_since: AtomicU64::new(0),
            aborted: AtomicBool::new(false),
            unread: AtomicBool::new(false),
        };
        activity.enter(HEAD);
        activity
    }

    /// A request has begun, and its body has not arrived yet.
    pub(crate) fn enter_body(&self) {
        self.enter(BODY);
    }

    /// A whole request is being answered.
    pub(crate) fn enter_busy(&self) {
        self.enter(BUSY);
    }

    /// A stream has sent a chunk, which its client has yet to read.
    pub(crate) fn enter_sending(&self) {
        self.enter(SENDING);
    }

    /// It has its answer.
    pub(crate) fn enter_idle(&self) {
        self.enter(IDLE);
    }

    /// The answer leaves some of the request's body unread.
    pub(crate) fn note_unread_input(&self) {
        self.unread.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_unread_input(&self) -> bool {
        self.unread.load(Ordering::Relaxed)
    }

    /// Tells the request in flight to end. False if it was told before.
    pub(crate) fn abort(&self) -> bool {
        !self.aborted.swap(true, Ordering::Relaxed)
    }

    /// The request in flight has to be answered now.
    pub(crate) fn is_aborted(&self) -> bool {
        self.aborted.load(Ordering::Relaxed)
    }

    /// Since when no whole request is in flight, in milliseconds since the epoch.
    pub(super) fn idle_since_ms(&self) -> Option<u64> {
        match self.phase() {
            (BUSY | SENDING, _) => None,
            (_, since_ms) => Some(since_ms),
        }
    }

    /// Nothing of a request or its answer is lost if the connection ends here, but what its client has yet to finish.
    pub(crate) fn is_receiving(&self) -> bool {
        matches!(self.phase().0, HEAD | BODY)
    }

    pub(super) fn received(&self) {
        if self.phase().0 == IDLE {
            self.enter(HEAD);
        }
    }

    fn enter(&self, phase: u64) {
        let since_ms = u64::try_from(self.epoch.elapsed().as_millis()).unwrap_or(u64::MAX >> 3);
        self.phase_since.store(since_ms << 3 | phase, Ordering::Relaxed);
    }

    fn phase(&self) -> (u64, u64) {
        let phase_since = self.phase_since.load(Ordering::Relaxed);
        (phase_since & 7, phase_since >> 3)
    }

    pub(crate) fn deadline(&self, config: &ServerConfig) -> Option<Instant> {
        let (phase, since_ms) = self.phase();
        let since = self.epoch + Duration::from_millis(since_ms);
        match phase {
            HEAD => Some(since + config.header_timeout),
            IDLE | SENDING => Some(since + config.idle_timeout),
            _busy => None,
        }
    }
}
