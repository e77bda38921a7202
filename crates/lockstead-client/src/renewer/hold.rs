//! The lock behind a guard: what its renewals need, and what their results mean.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use lockstead_api::ErrorCode;
use lockstead_core::{Fence, Token};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

use crate::cleanup::queue::CleanupQueue;
use crate::platform::clock::Moment;
use crate::platform::log;
use crate::protocol::error::CallError;
use crate::protocol::outcome::{Granted, RenewOutcome, Reply};
use crate::protocol::request::{Acquire, Claim, Renew, whole_ms};
use crate::registry::registry::RegisteredGuard;
use crate::registry::status::{GuardStatus, LostReason};
use crate::renewer::queue::Place;
use crate::renewer::renew::renew_by;
use crate::retry::nodes::Nodes;
use crate::retry::retry_loop::{RetryLoop, SILENCE};

/// The most bytes that a renewal takes in a batch, without its name.
const FRAME_BYTES: usize = 100;
/// The TTL of an acquire that gives none.
const TTL_DEFAULT: Duration = Duration::from_secs(30);
/// How many single renewals of one client are sent at once, and as many releases. This bounds its connections.
pub(crate) const AT_ONCE: usize = 32;
/// How many more renewals are sent if they have waited for an eighth of their TTL.
const URGENT_AT_ONCE: usize = 16;

/// The turns that the guards of one client take, in FIFO order.
#[derive(Debug)]
pub(crate) struct Turns {
    renewals: Semaphore,
    urgent: Semaphore,
    ends: Semaphore,
    /// Releases that no node has answered take their turns there.
    pub(crate) cleanup: Arc<CleanupQueue>,
}

/// A lock that a guard has got from a cluster.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts of the grant")]
pub(crate) struct Hold {
    guard: Arc<RegisteredGuard>,
    pub(crate) turns: Arc<Turns>,
    pub(crate) name: String,
    pub(crate) token: Token,
    /// The most that its renewal takes of a batch.
    pub(crate) batch_bytes: usize,
    pub(crate) fence: Fence,
    /// The TTL that was asked for. The hold's own may be that of another guard with the same token, or of a keep.
    pub(crate) ttl: Duration,
    /// The cluster has lowered its longest TTL since the grant, so renewals leave the TTL out.
    is_ttl_refused: AtomicBool,
    pub(crate) has_delay: bool,
    /// Another program may have the same token, because the caller has chosen the request id.
    pub(crate) may_be_shared: bool,
    pub(crate) has_schedule: bool,
    /// A scheduled job may have run under it.
    pub(crate) is_run: bool,
    /// Read after the grant had come.
    pub(crate) granted: Moment,
    /// Its latest place in the queue of its renewer.
    pub(crate) place: Mutex<Option<Place>>,
}

impl Turns {
    pub(crate) fn new(cleanup: Arc<CleanupQueue>) -> Self {
        let [renewals, urgent, ends] = [AT_ONCE, URGENT_AT_ONCE, AT_ONCE].map(Semaphore::new);
        Self { renewals, urgent, ends, cleanup }
    }

    /// Waits until a renewal that is due may be sent. The second queue is for locks with a short TTL, which can't wait
    /// until those before them have given up on a silent node.
    async fn of_a_renewal(&self, ttl: Duration) -> Option<SemaphorePermit<'_>> {
        let urgent = async {
            sleep(ttl / 8).await;
            self.urgent.acquire().await
        };
        tokio::select! {
            biased;
            turn = self.renewals.acquire() => turn.ok(),
            turn = urgent => turn.ok(),
        }
    }

    /// Waits until a release may be sent, but not for long: its caller has a timeout.
    pub(crate) async fn of_an_end(&self, time_max: Duration) -> Option<SemaphorePermit<'_>> {
        timeout(time_max, self.ends.acquire()).await.ok()?.ok()
    }
}

impl Hold {
    pub(crate) fn new(
        guard: Arc<RegisteredGuard>,
        turns: Arc<Turns>,
        request: &Acquire,
        granted: &Granted,
        period: Option<SystemTime>,
    ) -> Self {
        let asked = request.ttl.filter(|ttl| !ttl.is_zero()).unwrap_or(TTL_DEFAULT);
        Self {
            name: granted.answer.name.clone(),
            token: granted.answer.token,
            batch_bytes: bytes_in_batch(&granted.answer.name),
            fence: granted.answer.fence,
            ttl: Duration::from_millis(granted.answer.ttl_ms.min(whole_ms(asked).unsigned_abs())),
            is_ttl_refused: false.into(),
            has_delay: !request.delay.is_zero(),
            may_be_shared: request.request_id.is_some(),
            has_schedule: period.is_some(),
            is_run: period.is_some() && !granted.valid_for().is_zero(),
            granted: Moment::now(),
            place: Mutex::default(),
            guard,
            turns,
        }
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.guard.acquire.nodes
    }

    pub(crate) fn status(&self) -> &GuardStatus {
        &self.guard.status
    }

    /// After how much silence another node is asked.
    pub(crate) fn silence(&self) -> Duration {
        SILENCE.min(self.ttl / 8)
    }

    /// The TTL that a renewal asks for.
    pub(crate) fn renewal_ttl(&self) -> Option<Duration> {
        (!self.is_ttl_refused.load(Ordering::Relaxed)).then_some(self.ttl)
    }

    /// Renews the lock by a request of its own, if that `is_needed` when it has its turn. It tries until a node answers
    /// or the lock may be lost.
    pub(crate) async fn renew_alone(&self, is_needed: impl Fn() -> bool) -> Option<Result<RenewOutcome, CallError>> {
        let _turn = self.turns.of_a_renewal(self.ttl).await;
        if !is_needed() {
            return None;
        }
        // Boxed, so that a renewal that waits for its turn is small.
        let renewal = Box::pin(async {
            let tries = RetryLoop::of_a_renewal(self.nodes().transport(), self.silence(), self.status().valid_for());
            Ok(self.outcome_of_renewal(renew_by(tries.without_batches(), &self.renewal()).await?))
        });
        Some(renewal.await)
    }

    /// The outcome of a reply. If that is "not holder", the node's account of the loss is kept.
    pub(crate) fn outcome_of_renewal(&self, reply: Reply<RenewOutcome>) -> RenewOutcome {
        if reply.outcome == RenewOutcome::NotHolder && !self.status().is_given_up() {
            self.status().note_account(&reply.body);
        }
        reply.outcome
    }

    /// Takes in the result of a renewal. Returns the shortest pause before the next one.
    pub(crate) fn note_renewal(&self, result: Result<RenewOutcome, CallError>) -> Duration {
        match result {
            // "Not holder" may be the effect of the guard's own release.
            _ if self.status().is_given_up() => {}
            Ok(RenewOutcome::Renewed(renewed)) => self.status().prolong(renewed.lease),
            Ok(RenewOutcome::NotHolder) => self.status().end(LostReason::NotHolder),
            // Another cluster at the same address is this one, restored: its old locks are over.
            Err(CallError::OtherCluster { .. }) => self.status().end(LostReason::WrongCluster),
            Err(CallError::BadRequest(refusal))
                if refusal.code() == ErrorCode::InvalidTtl && self.renewal_ttl().is_some() =>
            {
                self.is_ttl_refused.store(true, Ordering::Relaxed);
            }
            Err(error) => {
                let router = &self.nodes().router;
                if let CallError::BadRequest(_) = error {
                    router.set_last_failure(error.to_string());
                }
                if router.may_warn() {
                    let message = format!("the lock {:?} can't be renewed: {error}", self.name);
                    log::warn_later(move || tracing::warn!("{message}"));
                }
                return self.silence();
            }
        }
        Duration::ZERO
    }

    pub(crate) fn renewal(&self) -> Renew {
        Renew { name: self.name.clone(), claim: Claim::Token(self.token.into()), ttl: self.renewal_ttl(), done: false }
    }
}

/// The most bytes that the renewal of this lock takes in a batch. An escape in JSON takes up to six.
fn bytes_in_batch(name: &str) -> usize {
    FRAME_BYTES + name.len() + 5 * name.bytes().filter(|byte| matches!(byte, ..b' ' | b'"' | b'\\')).count()
}
