//! The task behind a guard: it renews the lock, and releases or keeps it at the end.

use std::fmt;
use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use lockstead_api::{ErrorCode, JobResult, Secret};
use lockstead_core::Fence;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::chores::Chore;
use crate::client::Client;
use crate::clock::Moment;
use crate::error::{CallError, ReleaseError};
use crate::keep::{KEEP_MIN, keep};
use crate::lease::Lease;
use crate::outcome::{Granted, ReleaseOutcome, RenewOutcome};
use crate::process::Counted;
use crate::request::{Acquire, Claim, Renew, whole_ms};
use crate::route::Router;
use crate::tries::SILENCE;

/// The TTL of an acquire that gives none.
const TTL_DEFAULT: Duration = Duration::from_secs(30);
/// The result of a run whose lock was lost. Its expiry would record the same.
const FAILED: Option<(JobResult, Option<u8>)> = Some((JobResult::Failed, None));
/// How often a guard looks at the clock that counts on while the machine is suspended.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// How many renewals of one client are sent at once, and as many releases. This bounds its connections.
const AT_ONCE: usize = 32;
/// How many more renewals are sent if they have waited for an eighth of their TTL.
const URGENT_AT_ONCE: usize = 16;
/// Renewals are sent on a beat, so they are early by at most this part of their TTL.
const BEATS_PER_TTL: u32 = 64;

/// Why a guard has lost its lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LostReason {
    /// No renewal succeeded in time.
    #[non_exhaustive]
    Expired {
        /// What the last tries met. `None` if none has failed, as when the program was paused.
        last_trouble: Option<String>,
    },
    /// The cluster says that the lock is not held any more: somebody has broken or released it.
    NotHolder,
    /// The endpoints lead to another cluster now, as after a restore.
    WrongCluster,
}

/// Why the lease of a guard is over. The first reason stays.
#[derive(Debug, Default)]
pub(crate) struct Loss {
    reason: OnceLock<LostReason>,
    router: Option<Arc<Router>>,
}

/// The turns that the guards of one client take, in FIFO order.
#[derive(Debug)]
pub(crate) struct Turns {
    renewals: Semaphore,
    urgent: Semaphore,
    ends: Semaphore,
    first_beat: Instant,
}

/// How a guard ends its hold.
#[derive(Clone, Copy, Debug)]
pub(crate) enum End {
    /// With the result of the run, if the hold is a scheduled job's and it has one, and perhaps an exit code.
    Release(Option<(JobResult, Option<u8>)>),
    /// For this long from its grant.
    Keep(Duration),
}

/// What the task knows.
pub(crate) struct Hold {
    client: Client,
    name: String,
    token: Secret,
    fence: Fence,
    /// The TTL that was asked for. The hold's own may be that of another guard with the same token, or of a keep.
    ttl: Duration,
    has_delay: bool,
    /// Another program may have the same token, because the caller has chosen the request id.
    may_be_shared: bool,
    /// A scheduled job may have run under it.
    is_run: bool,
    /// Read after the grant had come.
    granted: Moment,
    pub(crate) lease: watch::Sender<Lease>,
    pub(crate) loss: Arc<Loss>,
}

impl LostReason {
    /// The reason as the clients of all languages name it: `expired`, `not_holder` or `wrong_cluster`.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Expired { .. } => "expired",
            Self::NotHolder => "not_holder",
            Self::WrongCluster => "wrong_cluster",
        }
    }
}

impl fmt::Display for LostReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Expired { last_trouble: None } => f.write_str("it expired: no renewal succeeded in time"),
            Self::Expired { last_trouble: Some(last) } => write!(f, "it expired: no renewal succeeded in time: {last}"),
            Self::NotHolder => f.write_str("the cluster says that it was broken, or released by somebody else"),
            Self::WrongCluster => f.write_str("the endpoints lead to another cluster now"),
        }
    }
}

impl Loss {
    /// The reason for a lease that is over. Unless somebody has ended it, it has expired.
    pub(crate) fn reason(&self) -> &LostReason {
        let last_trouble = || self.router.as_ref().and_then(|router| router.last_failure());
        self.reason.get_or_init(|| LostReason::Expired { last_trouble: last_trouble() })
    }

    /// Ends a lease before its time.
    pub(crate) fn end(&self, reason: LostReason, lease: &watch::Sender<Lease>) {
        self.reason.get_or_init(|| reason);
        lease.send_modify(Lease::end);
    }
}

impl Default for Turns {
    fn default() -> Self {
        let [renewals, urgent, ends] = [AT_ONCE, URGENT_AT_ONCE, AT_ONCE].map(Semaphore::new);
        Self { renewals, urgent, ends, first_beat: Instant::now() }
    }
}

impl Turns {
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
    pub(crate) fn new(client: Client, request: &Acquire, granted: &Granted, period: Option<SystemTime>) -> Self {
        let asked = request.ttl.filter(|ttl| !ttl.is_zero()).unwrap_or(TTL_DEFAULT);
        Self {
            name: granted.answer.name.clone(),
            token: granted.answer.token.into(),
            fence: granted.answer.fence,
            ttl: Duration::from_millis(granted.answer.ttl_ms.min(whole_ms(asked).unsigned_abs())),
            has_delay: !request.delay.is_zero(),
            may_be_shared: request.request_id.is_some(),
            is_run: period.is_some() && !granted.valid_for().is_zero(),
            granted: Moment::now(),
            lease: watch::Sender::new(granted.lease),
            loss: Arc::new(Loss { reason: OnceLock::new(), router: Some(Arc::clone(&client.router)) }),
            client,
        }
    }

    /// Renews until the guard is gone, then keeps the lock or releases it. `shared` is set if other guards
    /// may have the same token.
    pub(crate) async fn renew_until(
        self,
        given_up: oneshot::Receiver<End>,
        shared: Option<Counted>,
    ) -> Result<(), ReleaseError> {
        let renewing = async {
            self.renew_while_held().await;
            tracing::warn!("the lock {:?} is lost: {}", self.name, self.loss.reason());
            pending::<()>().await;
        };
        let end = tokio::select! {
            biased;
            end = given_up => end.unwrap_or(End::Release(None)),
            () = renewing => End::Release(None),
        };
        let end =
            if matches!(end, End::Keep(length) if self.left_of(length) < KEEP_MIN) { End::Release(None) } else { end };
        let lease = *self.lease.borrow();
        let _releasing = match (shared, end) {
            // Another program may count on the token by now.
            (Some(_), _) if self.is_lost() => return Err(ReleaseError::NotHolder),
            (Some(shared), End::Keep(length)) => {
                shared.keep(&self.token, self.left_of(length));
                Some(shared)
            }
            (Some(shared), _) => match shared.claim_release(&self.client, &self.name, &self.token, lease) {
                None if matches!(end, End::Release(Some((JobResult::Done, _)))) => {
                    return Err(CallError::wrong("another guard with this request id still runs the job").into());
                }
                None => return Ok(()),
                releasing => releasing,
            },
            (None, _) => None,
        };
        let _turn = self.client.shared.turns.of_an_end(self.silence()).await;
        match end {
            End::Keep(length) => self.keep_for(length).await,
            End::Release(Some((JobResult::Done, _))) => self.succeed().await,
            End::Release(result) => self.release(result).await,
        }
    }

    fn is_lost(&self) -> bool {
        self.lease.borrow().valid_for().is_zero()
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
        let valid_for = self.lease.borrow().valid_for();
        if valid_for.is_zero() {
            // The work may have overlapped with that of the next holder.
            let _lost_in_any_case = self.release(FAILED).await;
            return Err(ReleaseError::NotHolder);
        }
        let error = match self.client.release_as_done(&self.name, self.token.clone(), self.silence(), valid_for).await {
            Ok(ReleaseOutcome::Released) => return Ok(()),
            Ok(ReleaseOutcome::NotHolder) => ReleaseError::NotHolder,
            Err(error) => error.into(),
        };
        let success = self.client.job(&self.name, None).await.ok().and_then(|reply| reply.outcome?.last_success);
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
        match self.client.release_run(&self.name, &self.token, result).await {
            // After a lost answer, "not holder" counts as released. This guard may know better.
            Ok(ReleaseOutcome::Released) if self.loss.reason.get() != Some(&LostReason::NotHolder) => Ok(()),
            Ok(ReleaseOutcome::Released | ReleaseOutcome::NotHolder) => Err(ReleaseError::NotHolder),
            Err(error) if error.is_unanswered() => {
                self.release_later(result);
                Err(if is_lost { ReleaseError::NotHolder } else { error.into() })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Goes on releasing a lock that the cluster may still count. It would be in everybody's way for a TTL after the outage.
    fn release_later(&self, result: Option<(JobResult, Option<u8>)>) {
        let is_over = matches!(self.loss.reason.get(), Some(LostReason::NotHolder | LostReason::WrongCluster));
        if !is_over && !self.may_be_shared {
            Chore::Release { name: self.name.clone(), token: self.token.clone(), result }.start(&self.client);
        }
    }

    fn renewal(&self) -> Renew {
        Renew { name: self.name.clone(), claim: Claim::Token(self.token.clone()), ttl: Some(self.ttl), done: false }
    }

    /// After how much silence another node is asked.
    fn silence(&self) -> Duration {
        SILENCE.min(self.ttl / 8)
    }

    /// Tries until a node answers or the lock may be lost.
    async fn renew(&self, request: &Renew) -> Result<RenewOutcome, CallError> {
        let valid_for = self.lease.borrow().valid_for();
        self.client.renew_until_answered(request, self.silence(), valid_for).await
    }

    async fn renew_as_done(&self, ttl: Duration) -> Result<RenewOutcome, CallError> {
        self.renew(&Renew { ttl: Some(ttl), done: true, ..self.renewal() }).await
    }

    /// Three quarters of the TTL, and so much more that the renewal falls on a beat of the client. So locks that were
    /// taken at different times are renewed in one request.
    fn left_at_renewal(&self, lease: &Lease) -> Duration {
        let (left, beat) = (self.ttl * 3 / 4, self.ttl / BEATS_PER_TTL);
        let due = self.client.shared.turns.first_beat.elapsed() + lease.valid_for().saturating_sub(left);
        let after_beat_ns = due.as_nanos().checked_rem(beat.as_nanos()).and_then(|ns| ns.try_into().ok());
        left + Duration::from_nanos(after_beat_ns.unwrap_or(0))
    }

    /// Renews at a quarter of the TTL, then asks again every second (or eighth of the TTL) until a node answers.
    async fn renew_while_held(&self) {
        let mut request = self.renewal();
        let mut lease = self.lease.subscribe();
        loop {
            let known = *lease.borrow_and_update();
            known.until_left_looking_every(self.left_at_renewal(&known), CLOCK_INTERVAL).await;
            let in_turn = async {
                let _turn = self.client.shared.turns.of_a_renewal(self.ttl).await;
                self.renew(&request).await
            };
            let renewal = tokio::select! {
                biased;
                () = until_over(&mut lease) => return,
                renewal = in_turn => renewal,
            };
            match renewal {
                Ok(RenewOutcome::Renewed(renewed)) => self.prolong(renewed.lease),
                // Another cluster at the same address is this one, restored: its old locks are over.
                Err(CallError::OtherCluster { .. }) => return self.loss.end(LostReason::WrongCluster, &self.lease),
                Ok(RenewOutcome::NotHolder) => return self.loss.end(LostReason::NotHolder, &self.lease),
                // The cluster has lowered its longest TTL since the grant.
                Err(CallError::BadRequest(refusal))
                    if refusal.code() == ErrorCode::InvalidTtl && request.ttl.is_some() =>
                {
                    request.ttl = None;
                }
                Err(error) => {
                    if let CallError::BadRequest(_) = error {
                        self.client.router.set_last_failure(error.to_string());
                    }
                    if self.client.router.may_warn() {
                        tracing::warn!("the lock {:?} can't be renewed: {error}", self.name);
                    }
                    sleep(self.silence()).await;
                }
            }
        }
    }

    /// A lease that is over stays over: somebody may have been told.
    fn prolong(&self, renewed: Lease) {
        self.lease.send_if_modified(|lease| {
            let now = Moment::now();
            let goes_on = !lease.valid_at(now).is_zero() && renewed.valid_at(now) > lease.valid_at(now);
            if goes_on {
                *lease = renewed;
            }
            goes_on
        });
    }
}

/// Waits until a lease is over, by the clock or because it was ended.
pub(crate) async fn until_over(lease: &mut watch::Receiver<Lease>) {
    loop {
        let known = *lease.borrow_and_update();
        tokio::select! {
            () = known.until_left_looking_every(Duration::ZERO, CLOCK_INTERVAL) => return,
            Ok(()) = lease.changed() => {}
        }
    }
}
