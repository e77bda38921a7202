//! The phase of a connection, which decides its deadline and whether it may be closed for another.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::config::ServerConfig;

/// The phase of one connection. Its task, its socket and its requests update it. `Connections` reads it to find idle
/// connections.
#[derive(Debug)]
pub(crate) struct Activity {
    /// The time from which `phase_since` counts. All connections have the same epoch, so their times can be compared.
    epoch: Instant,
    /// The phase in the low 3 bits. The other bits say when it began, in milliseconds since the epoch.
    phase_since: AtomicU64,
    aborted: AtomicBool,
    unread: AtomicBool,
    has_renewed: AtomicBool,
}

/// The connection waits for its first request, or is receiving the headers of a request.
const HEAD: u64 = 0;
/// The connection is between a response and the next request.
const IDLE: u64 = 1;
/// The connection is receiving a request's body. The reader of the body has its own timeout.
const BODY: u64 = 2;
/// A complete request is being handled, or a stream has nothing to send. Both have their own time limits.
const BUSY: u64 = 3;
/// A stream waits for its client to read what was sent.
const SENDING: u64 = 4;

impl Activity {
    pub(super) fn new(epoch: Instant) -> Self {
        let activity = Self {
            epoch,
            phase_since: AtomicU64::new(0),
            aborted: AtomicBool::new(false),
            unread: AtomicBool::new(false),
            has_renewed: AtomicBool::new(false),
        };
        activity.enter(HEAD);
        activity
    }

    /// Notes that the connection waits for its first request from now on.
    pub(super) fn enter_head(&self) {
        self.enter(HEAD);
    }

    /// Notes that a request has begun, and that its body has not arrived yet.
    pub(crate) fn enter_body(&self) {
        self.enter(BODY);
    }

    /// Notes that a complete request is being handled.
    pub(crate) fn enter_busy(&self) {
        self.enter(BUSY);
    }

    /// Notes that a stream has sent a chunk, which its client has yet to read.
    pub(crate) fn enter_sending(&self) {
        self.enter(SENDING);
    }

    /// Notes that the request has its response.
    pub(crate) fn enter_idle(&self) {
        self.enter(IDLE);
    }

    /// Notes that a part of the request stays unread, so that the socket needs a lingering close.
    pub(crate) fn note_unread_input(&self) {
        self.unread.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_unread_input(&self) -> bool {
        self.unread.load(Ordering::Relaxed)
    }

    /// Notes that the connection has carried a renewal, so that a holder probably needs it again.
    pub(crate) fn note_renewal(&self) {
        self.has_renewed.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_renewed(&self) -> bool {
        self.has_renewed.load(Ordering::Relaxed)
    }

    /// Tells the request in flight to end. Returns false if it was told before.
    pub(crate) fn abort(&self) -> bool {
        !self.aborted.swap(true, Ordering::Relaxed)
    }

    /// Whether the request in flight has to end now.
    pub(crate) fn is_aborted(&self) -> bool {
        self.aborted.load(Ordering::Relaxed)
    }

    /// The start of the current phase, in milliseconds since the epoch. `None` while a complete request is in flight.
    pub(super) fn idle_since_ms(&self) -> Option<u64> {
        match self.phase() {
            (BUSY | SENDING, _) => None,
            (_, since_ms) => Some(since_ms),
        }
    }

    /// Whether the client has yet to finish sending its request. Closing the connection now loses no work and no
    /// response.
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
