//! The lock behind a guard: what its renewals need, and its release or keep at the end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use lockstead_api::{ErrorCode, JOB_PATH, JobBody, JobResult};
use lockstead_core::{Fence, Token};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

use crate::acquire::chores::{Chore, Chores};
use crate::guards::keep::{KEEP_MIN, keep};
use crate::guards::timetable::Place;
use crate::host::clock::Moment;
use crate::host::log;
use crate::tokens::process::{Counted, RegisteredGuard};
use crate::tokens::release::{release_as_done, release_call, release_with};
use crate::tokens::renew::renew_by;
use crate::tokens::standing::{LostReason, Standing};
use crate::tries::nodes::Nodes;
use crate::tries::series::{SILENCE, Tries};
use crate::types::error::{CallError, ReleaseError};
use crate::types::outcome::{Granted, ReleaseOutcome, RenewOutcome, Reply};
use crate::types::request::{Acquire, Claim, Renew, whole_ms};

/// The most bytes that a renewal takes in a batch, without its name.
const FRAME_BYTES: usize = 100;
/// The TTL of an acquire that gives none.
const TTL_DEFAULT: Duration = Duration::from_secs(30);
/// The result of a run whose lock was lost. Its expiry would record the same.
const FAILED: Option<(JobResult, Option<u8>)> = Some((JobResult::Failed, None));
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
    chores: Arc<Chores>,
}

/// How a guard ends its hold.
#[derive(Clone, Copy, Debug)]
pub(crate) enum End {
    /// With the result of the run, if it has one, and perhaps an exit code.
    Release(Option<(JobResult, Option<u8>)>),
    /// For this long from its grant.
    Keep(Duration),
}

/// A lock that a guard has got from a cluster.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts of the grant")]
pub(crate) struct Hold {
    guard: Arc<RegisteredGuard>,
    turns: Arc<Turns>,
    pub(crate) name: String,
    pub(crate) token: Token,
    /// The most that its renewal takes of a batch.
    pub(crate) batch_bytes: usize,
    fence: Fence,
    /// The TTL that was asked for. The hold's own may be that of another guard with the same token, or of a keep.
    pub(crate) ttl: Duration,
    /// The cluster has lowered its longest TTL since the grant, so renewals leave the TTL out.
    is_ttl_refused: AtomicBool,
    has_delay: bool,
    /// Another program may have the same token, because the caller has chosen the request id.
    may_be_shared: bool,
    has_schedule: bool,
    /// A scheduled job may have run under it.
    is_run: bool,
    /// Read after the grant had come.
    granted: Moment,
    /// Its latest place in the timetable of its renewer.
    pub(crate) place: Mutex<Option<Place>>,
}

impl Turns {
    pub(crate) fn new(chores: Arc<Chores>) -> Self {
        let [renewals, urgent, ends] = [AT_ONCE, URGENT_AT_ONCE, AT_ONCE].map(Semaphore::new);
        Self { renewals, urgent, ends, chores }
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
    async fn of_an_end(&self, time_max: Duration) -> Option<SemaphorePermit<'_>> {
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

    pub(crate) fn standing(&self) -> &Standing {
        &self.guard.standing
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
            let tries = Tries::of_a_renewal(self.nodes().transport(), self.silence(), self.standing().valid_for());
            Ok(self.outcome_of_renewal(renew_by(tries.without_batches(), &self.renewal()).await?))
        });
        Some(renewal.await)
    }

    /// The outcome of a reply. If that is "not holder", the node's account of the loss is kept.
    pub(crate) fn outcome_of_renewal(&self, reply: Reply<RenewOutcome>) -> RenewOutcome {
        if reply.outcome == RenewOutcome::NotHolder && !self.standing().is_given_up() {
            self.standing().note_account(&reply.body);
        }
        reply.outcome
    }

    /// Takes in the result of a renewal. Returns the shortest pause before the next one.
    pub(crate) fn note_renewal(&self, result: Result<RenewOutcome, CallError>) -> Duration {
        match result {
            // "Not holder" may be the effect of the guard's own release.
            _ if self.standing().is_given_up() => {}
            Ok(RenewOutcome::Renewed(renewed)) => self.standing().prolong(renewed.lease),
            Ok(RenewOutcome::NotHolder) => self.standing().end(LostReason::NotHolder),
            // Another cluster at the same address is this one, restored: its old locks are over.
            Err(CallError::OtherCluster { .. }) => self.standing().end(LostReason::WrongCluster),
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

    /// Keeps the lock or releases it, once its guard is gone. `shared` is set if other guards may have the same token.
    pub(crate) async fn end(&self, end: End, shared: Option<Counted>) -> Result<(), ReleaseError> {
        let is_over = matches!(end, End::Keep(length) if self.left_of(length) < KEEP_MIN);
        let end = if is_over { End::Release(Some((JobResult::Done, None))) } else { end };
        let is_success_of_job = self.has_schedule && matches!(end, End::Release(Some((JobResult::Done, _))));
        let lease = self.standing().lease();
        let _releasing = match (shared, end) {
            // Another program may count on the token by now.
            (Some(_), _) if self.is_lost() => return Err(ReleaseError::NotHolder),
            (Some(shared), End::Keep(length)) => {
                shared.keep(self.token, self.left_of(length));
                Some(shared)
            }
            (Some(shared), _) => match shared.claim_release(self.nodes(), &self.name, self.token, lease) {
                None if is_success_of_job => {
                    return Err(CallError::wrong("another guard with this request id still runs the job").into());
                }
                None => return Ok(()),
                releasing => releasing,
            },
            (None, _) => None,
        };
        let _turn = self.turns.of_an_end(self.silence()).await;
        let was_explained = self.standing().account().is_some();
        let ended = match end {
            End::Keep(length) => self.keep_for(length).await,
            End::Release(_) if is_success_of_job => self.succeed().await,
            End::Release(result) => self.release(result).await,
        };
        // The error has no room for the reason.
        if let Some(account) = self.standing().account().filter(|_| ended.is_err() && !was_explained) {
            let message = format!("the lock {:?} was lost: {}", self.name, account.message);
            log::warn_later(move || tracing::warn!("{message}"));
        }
        ended
    }

    fn is_lost(&self) -> bool {
        self.standing().valid_for().is_zero()
    }

    /// What is left of a time that counts from the grant.
    fn left_of(&self, length: Duration) -> Duration {
        length.saturating_sub(Moment::now().since(self.granted))
    }

    async fn keep_for(&self, length: Duration) -> Result<(), ReleaseError> {
        match keep(length, self.left_of(length).max(KEEP_MIN), |ttl| self.renew_as_done(ttl)).await? {
            RenewOutcome::Renewed(_) => Ok(()),
            RenewOutcome::NotHolder => Err(ReleaseError::NotHolder),
        }
    }

    /// Reports a success for as long as the lease lasts. If no answer confirms it, the job's record may.
    async fn succeed(&self) -> Result<(), ReleaseError> {
        let valid_for = self.standing().valid_for();
        if valid_for.is_zero() {
            // The work may have overlapped with that of the next holder.
            let _lost_in_any_case = self.release(FAILED).await;
            return Err(ReleaseError::NotHolder);
        }
        let reply = release_as_done(self.nodes(), &self.name, self.token.into(), self.silence(), valid_for).await;
        let error = match reply.map(|reply| self.outcome_of_release(&reply)) {
            Ok(ReleaseOutcome::Released) => return Ok(()),
            Ok(ReleaseOutcome::NotHolder) => ReleaseError::NotHolder,
            Err(error) => error.into(),
        };
        let job = self.nodes().ask::<JobBody>(JOB_PATH, &[("name", &self.name)]).await;
        let success = job.ok().and_then(|reply| reply.outcome.last_success);
        if success.is_some_and(|run| run.fence == self.fence) {
            return Ok(());
        }
        // The caller is told that the job may run again, so it must not become a success later.
        if matches!(&error, ReleaseError::Call(error) if error.is_unanswered()) && !self.has_delay {
            self.release_later(FAILED);
        }
        Err(error)
    }

    async fn release(&self, result: Option<(JobResult, Option<u8>)>) -> Result<(), ReleaseError> {
        let is_lost = self.is_lost();
        // A release would skip the delay, or free the lock under another program.
        if is_lost && (self.has_delay || self.may_be_shared) {
            return Err(ReleaseError::NotHolder);
        }
        let result = result.or(FAILED.filter(|_| is_lost && self.is_run));
        let reply = release_with(self.nodes(), &self.name, self.token.into(), result).await;
        match reply.map(|reply| self.outcome_of_release(&reply)) {
            // After a lost answer, "not holder" counts as released. This guard may know better.
            Ok(ReleaseOutcome::Released) if self.standing().known_reason() != Some(&LostReason::NotHolder) => Ok(()),
            Ok(ReleaseOutcome::Released | ReleaseOutcome::NotHolder) => Err(ReleaseError::NotHolder),
            Err(error) if error.is_unanswered() => {
                self.release_later(result);
                Err(if is_lost { ReleaseError::NotHolder } else { error.into() })
            }
            Err(error) => Err(error.into()),
        }
    }

    fn outcome_of_release(&self, reply: &Reply<ReleaseOutcome>) -> ReleaseOutcome {
        if reply.outcome == ReleaseOutcome::NotHolder {
            self.standing().note_account(&reply.body);
        }
        reply.outcome
    }

    /// Goes on releasing a lock that the cluster may still count. It would be in everybody's way for a TTL after the outage.
    fn release_later(&self, result: Option<(JobResult, Option<u8>)>) {
        let is_over = matches!(self.standing().known_reason(), Some(LostReason::NotHolder | LostReason::WrongCluster));
        if !is_over && !self.may_be_shared {
            Chore::Release(release_call(&self.name, &self.token.into(), result, None))
                .start(&self.turns.chores, self.nodes());
        }
    }

    fn renewal(&self) -> Renew {
        Renew { name: self.name.clone(), claim: Claim::Token(self.token.into()), ttl: self.renewal_ttl(), done: false }
    }

    /// Tries until a node answers or the lock may be lost.
    async fn renew_as_done(&self, ttl: Duration) -> Result<RenewOutcome, CallError> {
        let tries = Tries::of_a_renewal(self.nodes().transport(), self.silence(), self.standing().valid_for());
        let reply = renew_by(tries, &Renew { ttl: Some(ttl), done: true, ..self.renewal() }).await?;
        if reply.outcome == RenewOutcome::NotHolder {
            self.standing().note_account(&reply.body);
        }
        Ok(reply.outcome)
    }
}

/// The most bytes that the renewal of this lock takes in a batch. An escape in JSON takes up to six.
fn bytes_in_batch(name: &str) -> usize {
    FRAME_BYTES + name.len() + 5 * name.bytes().filter(|byte| matches!(byte, ..b' ' | b'"' | b'\\')).count()
}
