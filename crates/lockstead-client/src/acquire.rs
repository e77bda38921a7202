//! The acquire call, and the release of grants that nobody will use.
//!
//! A node cannot know that nobody has read its answer. So a call that is dropped sends its request once more, without a
//! wait. That finds the grant, if there is one, and the client releases it. A grant with an owner is never released that
//! way: another program with the same owner may be counting on it already.
//!
//! A try in a batch can't be taken back by closing its connection, so the client listens for its answer even after the
//! call. It can release that grant only if nobody else can get it: acquires with an owner or a caller's request id go alone.
//!
//! An acquire needs a place from the client's admission. The withdrawal of a dropped call keeps that place, so callers
//! that give up on a slow cluster can't multiply the work either.

use std::collections::HashMap;
use std::future::{Future, pending};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use hyper::StatusCode;
use lockstead_api::{ACQUIRE_PATH, AcquireAnswer, ErrorBody, ErrorCode, NewerCode, Refusal};
use lockstead_core::Fence;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::admission::{Ticket, TurnedAway};
use crate::batch_reply::{BatchReply, Kind, LateAnswers};
use crate::client::{Client, post, read, refused, with_code};
use crate::endpoint::Endpoint;
use crate::error::CallError;
use crate::lease::Lease;
use crate::outcome::{AcquireOutcome, Granted, Held, Reply};
use crate::process::Repeatable;
use crate::random;
use crate::request::{Acquire, Wait};
use crate::terms::AcquireTerms;
use crate::transport::Plan;
use crate::tries::{Copies, Decided, Tries};

/// How often a refusal is checked again because another copy of the request may have got the lock.
const RECHECKS_MAX: u32 = 2;

/// Who releases a grant that the caller has not seen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unseen {
    /// The client.
    IsReleased,
    /// Nobody: the caller has chosen the request id, and may have the grant from an earlier call.
    IsKept,
}

/// The locks whose unseen grants are being released, if a later call could get the same grant by its request id.
/// That call has to wait, or its lock would be released under it. Each withdrawal holds a receiver.
#[derive(Debug, Default)]
pub(crate) struct Withdrawals(Mutex<HashMap<String, watch::Sender<()>>>);

/// A request that may have been granted. Dropping it releases that grant in the background.
struct Pending<'a> {
    client: &'a Client,
    request: &'a Acquire,
    terms: &'a AcquireTerms,
    request_id: &'a str,
    unseen: Unseen,
    ticket: Arc<Ticket>,
    runtime: Handle,
    may_be_granted: AtomicBool,
    /// A node has refused the rule of this host's zone, because it is too old for it.
    omits_zone_rule: AtomicBool,
    /// `None` if even a request without a wait goes alone.
    late: Option<LateAnswers>,
}

impl Client {
    /// The acquire call of the HTTP API. Unlike [`crate::Lock::try_acquire`], it can wait for a bare token, and it
    /// returns the node's JSON. [`Reply::granted`] gives the grant, or says which lock is in the way.
    ///
    /// It tries for [`Acquire::wait`] + [`crate::ClientConfig::timeout`]. All tries carry one request id and the time
    /// already waited, so a lost response costs neither the grant nor the place in the queue.
    ///
    /// If this call is dropped, a grant that it has just got is released in the background. With an [`Acquire::owner`]
    /// or an [`Acquire::request_id`] the grant is kept, because the same request gets it again.
    ///
    /// # Errors
    /// [`CallError`]; an unknown outcome names the request id. Terms that don't go together are a
    /// [`CallError::BadRequest`], and nothing is sent.
    pub async fn acquire_with(
        &self,
        request: &Acquire,
        terms: &AcquireTerms,
    ) -> Result<Reply<AcquireOutcome>, CallError> {
        self.acquire_with_unless(request, terms, pending()).await?.ok_or_else(CallError::shut_down)
    }

    /// As [`Client::acquire_with`], for a program that may be about to exit. If `given_up` ends first, this returns `None`,
    /// but only after it has released a grant that raced the cancellation.
    ///
    /// # Errors
    /// As of [`Client::acquire_with`].
    pub async fn acquire_with_unless(
        &self,
        request: &Acquire,
        terms: &AcquireTerms,
        given_up: impl Future<Output = ()>,
    ) -> Result<Option<Reply<AcquireOutcome>>, CallError> {
        terms.check(request)?;
        let unseen = if request.request_id.is_some() { Unseen::IsKept } else { Unseen::IsReleased };
        self.acquire_or_withdraw(request, terms, unseen, given_up).await
    }

    pub(crate) async fn acquire_or_withdraw(
        &self,
        request: &Acquire,
        terms: &AcquireTerms,
        unseen: Unseen,
        given_up: impl Future<Output = ()>,
    ) -> Result<Option<Reply<AcquireOutcome>>, CallError> {
        let request_id = request.request_id.clone().map_or_else(random::request_id, Ok)?;
        let pending = Pending::new(self, request, terms, &request_id, unseen, self.shared.admission.ticket().into());
        tokio::select! {
            biased;
            reply = pending.send() => return reply.map(Some),
            () = given_up => {}
        }
        let _ended_with_the_runtime = join_all(pending.withdraw().into_iter().chain(pending.release_late(None))).await;
        Ok(None)
    }

    /// Releases a grant that its call will not use, unless a guard has it from the same request id.
    async fn give_back(&self, grant: &AcquireAnswer, repeatable: Option<Repeatable>) {
        let token = grant.token.into();
        let claimed = repeatable.map(|request| request.begin_use().claim_release(self, &grant.name, &token));
        if !matches!(claimed, Some(None)) {
            self.release_unused(&grant.name, token).await;
        }
    }
}

impl<'a> Pending<'a> {
    fn new(
        client: &'a Client,
        request: &'a Acquire,
        terms: &'a AcquireTerms,
        request_id: &'a str,
        unseen: Unseen,
        ticket: Arc<Ticket>,
    ) -> Self {
        let late = (request.owner.is_none() && request.request_id.is_none()).then(LateAnswers::default);
        let (runtime, may_be_granted) = (Handle::current(), false.into());
        Self {
            client,
            request,
            terms,
            request_id,
            unseen,
            ticket,
            runtime,
            may_be_granted,
            omits_zone_rule: false.into(),
            late,
        }
    }

    /// A future is compiled in each crate that polls it. Boxed, the frequent calls are compiled and optimised here.
    #[inline(never)]
    fn send(&self) -> BoxFuture<'_, Result<Reply<AcquireOutcome>, CallError>> {
        Box::pin(async move {
            if let Some(repeatable) = self.repeatable() {
                self.client.shared.withdrawals.until_over(self.lowest_name()).await;
                repeatable.until_released().await;
            }
            // The time in the queue counts towards the wait.
            let tries = self.tries();
            let turned_away = |TurnedAway| CallError::turned_away(self.client.router.last_failure());
            self.ticket.until_admitted(tries.deadline()).await.map_err(turned_away)?;
            let reply = self.send_with_heartbeats(tries).await;
            match &reply {
                Ok(Reply { outcome: AcquireOutcome::Granted(granted), .. }) => {
                    self.release_late(Some(granted.answer.fence));
                }
                // The caller is told the request id, and may still ask for the grant.
                Err(CallError::OutcomeUnknown { .. }) => drop(self.take_late()),
                _ => {}
            }
            reply.map_err(|error| {
                self.may_be_granted.store(false, Ordering::Relaxed);
                self.explain(error)
            })
        })
    }

    fn tries(&self) -> Tries<'a> {
        self.client.tries_for(Copies::Many, self.request.wait.length())
    }

    async fn send_with_heartbeats(&self, tries: Tries<'_>) -> Result<Reply<AcquireOutcome>, CallError> {
        tokio::select! {
            biased;
            reply = self.send_in_turns(tries) => reply,
            never = self.ticket.send_heartbeats() => match never {},
        }
    }

    /// Requests of at most 50 s of waiting each, until the whole wait is over. A busy client first tries without a wait,
    /// so that a free lock needs no connection of its own.
    async fn send_in_turns(&self, mut tries: Tries<'_>) -> Result<Reply<AcquireOutcome>, CallError> {
        let (request, mut rechecks, mut behind) = (self.request, 0, Vec::new());
        let mut wait = if self.ticket.is_busy { Wait::No } else { request.wait };
        loop {
            let asked_at = tries.elapsed();
            tries.set_copies(if wait.next(asked_at).ask.is_zero() { Copies::Many } else { Copies::One });
            let decided = tries.until_decided(|waited| self.plan(wait, waited)).await?;
            let reply = match reply(&decided, self.request_id) {
                Err(error) if error.newer_code() == Some(NewerCode::ClockAhead) => {
                    self.client.router.failed(&decided.endpoint);
                    behind.push(decided.endpoint);
                    if self.have_all_refused(&behind) || !tries.have_time() {
                        return Err(error);
                    }
                    continue;
                }
                Err(error)
                    if error.refuses_field("zone_rule") && !self.omits_zone_rule.swap(true, Ordering::Relaxed) =>
                {
                    continue;
                }
                reply => reply?,
            };
            if let AcquireOutcome::Granted(granted) = &reply.outcome {
                self.ticket.note_grant(&granted.answer);
            }
            if !matches!(reply.outcome, AcquireOutcome::LimitExceeded { .. }) {
                self.ticket.note_answer();
            }
            let has_wait_ahead = wait != request.wait && !request.wait.next(asked_at).ask.is_zero();
            wait = request.wait;
            let goes_on = match &reply.outcome {
                AcquireOutcome::Granted(granted) => {
                    self.may_be_granted.store(false, Ordering::Relaxed);
                    self.release_others(&decided, granted);
                    return Ok(reply);
                }
                AcquireOutcome::Held(held) if has_wait_ahead && !held.is_done && tries.have_time() => true,
                // The copy may have got the lock since. Asked again, it is there, or the copy is closed by then.
                _ if decided.left_copy => {
                    rechecks += 1;
                    rechecks <= RECHECKS_MAX && tries.have_time()
                }
                AcquireOutcome::Held(held) => !held.is_done && request.wait.next(asked_at).more,
                AcquireOutcome::LimitExceeded { .. } => false,
            };
            self.may_be_granted.store(decided.left_copy, Ordering::Relaxed);
            if !goes_on {
                return Ok(reply);
            }
        }
    }

    /// Whether every node has said that the caller's clock is ahead of its own. If some are down, the others say it again.
    fn have_all_refused(&self, behind: &[Endpoint]) -> bool {
        let endpoints = self.client.endpoints();
        behind.len() > endpoints.len() || endpoints.iter().all(|endpoint| behind.contains(endpoint))
    }

    fn explain(&self, error: CallError) -> CallError {
        match error {
            CallError::OutcomeUnknown { last, .. } => {
                CallError::OutcomeUnknown { request_id: Some(self.request_id.to_owned()), last }
            }
            CallError::BadRequest(refusal) => CallError::BadRequest(self.terms.explain(refusal)),
            other => other,
        }
    }

    fn plan(&self, wait: Wait, waited: Duration) -> Plan {
        let wait = wait.next(waited).ask;
        if !wait.is_zero() {
            self.ticket.begin_wait();
        }
        self.may_be_granted.store(true, Ordering::Relaxed);
        let mut body = self.terms.add_to(self.request.body(self.request_id, wait, waited).into());
        body.zone_rule.take_if(|_| self.omits_zone_rule.load(Ordering::Relaxed));
        let call = post::<AcquireAnswer>(ACQUIRE_PATH, &body);
        Plan { call, wait, kind: self.late.clone().filter(|_| wait.is_zero()).map(Kind::Acquire) }
    }

    /// A copy gets a grant of its own if the first one was over when it arrived.
    fn release_others(&self, decided: &Decided, granted: &Granted) {
        let grants =
            decided.others.iter().filter_map(|response| serde_json::from_slice::<AcquireAnswer>(&response.body).ok());
        for grant in grants.filter(|grant| grant.fence != granted.answer.fence && self.request.owner.is_none()) {
            let (client, running, repeatable) = (self.client.clone(), self.announce_withdrawal(), self.repeatable());
            self.runtime.spawn(async move {
                client.give_back(&grant, repeatable).await;
                drop(running);
            });
        }
    }

    fn take_late(&self) -> Vec<oneshot::Receiver<BatchReply>> {
        self.late.as_ref().map(LateAnswers::take).unwrap_or_default()
    }

    /// Starts to release what batches still bring, unless it is the caller's `own` grant once more.
    fn release_late(&self, own: Option<Fence>) -> Option<JoinHandle<()>> {
        let late = Some(self.take_late()).filter(|late| !late.is_empty())?;
        let client = self.client.clone();
        Some(self.runtime.spawn(async move {
            let release = async |receiver: oneshot::Receiver<BatchReply>| {
                if let Ok(BatchReply::Response(response)) = receiver.await
                    && let Ok(grant) = serde_json::from_slice::<AcquireAnswer>(&response.body)
                    && Some(grant.fence) != own
                {
                    client.give_back(&grant, None).await;
                }
            };
            join_all(late.into_iter().map(release)).await;
        }))
    }

    /// Starts to find and release the grant, if there may be one.
    fn withdraw(&self) -> Option<JoinHandle<()>> {
        let is_kept = self.unseen == Unseen::IsKept || self.request.owner.is_some();
        if !self.may_be_granted.swap(false, Ordering::Relaxed) || is_kept {
            return None;
        }
        let (client, request_id, running) =
            (self.client.clone(), self.request_id.to_owned(), self.announce_withdrawal());
        let (request, terms) = (Acquire { wait: Wait::No, ..self.request.clone() }, self.terms.clone());
        let ticket = Arc::clone(&self.ticket);
        Some(self.runtime.spawn(async move {
            let search = Pending::new(&client, &request, &terms, &request_id, Unseen::IsKept, ticket);
            let found = search.send_with_heartbeats(search.tries()).await;
            if let Ok(Reply { outcome: AcquireOutcome::Granted(granted), .. }) = found {
                search.release_late(Some(granted.answer.fence));
                client.give_back(&granted.answer, Repeatable::of(&request, &terms)).await;
            }
            drop(running);
        }))
    }

    fn announce_withdrawal(&self) -> Option<watch::Receiver<()>> {
        self.request.request_id.is_some().then(|| self.client.shared.withdrawals.begin(self.lowest_name()))
    }

    /// The same for all requests that can get the same grant, in whichever order they name their locks.
    fn lowest_name(&self) -> &str {
        self.terms.names(self.request).min().unwrap_or(&self.request.name)
    }

    /// Set if another call can get the same grant.
    fn repeatable(&self) -> Option<Repeatable> {
        Repeatable::of(self.request, self.terms)
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.withdraw();
        self.release_late(None);
    }
}

impl Withdrawals {
    fn begin(&self, name: &str) -> watch::Receiver<()> {
        let mut running = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        running.retain(|_, withdrawals| !withdrawals.is_closed());
        running.entry(name.to_owned()).or_default().subscribe()
    }

    pub(crate) async fn until_over(&self, name: &str) {
        let running = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned();
        if let Some(withdrawals) = running {
            withdrawals.closed().await;
        }
    }
}

fn reply(decided: &Decided, request_id: &str) -> Result<Reply<AcquireOutcome>, CallError> {
    let outcome = match decided.response.status {
        StatusCode::OK => AcquireOutcome::Granted(granted(decided, request_id)?),
        StatusCode::CONFLICT => held(decided)?,
        StatusCode::TOO_MANY_REQUESTS => limit_exceeded(decided)?,
        _ => return Err(refused(decided)),
    };
    Ok(Reply { outcome, body: decided.response.body.clone() })
}

fn granted(decided: &Decided, request_id: &str) -> Result<Granted, CallError> {
    let answer: AcquireAnswer = read(decided)?;
    let lease = Lease::new(decided.response.sent, answer.waited_ms, answer.expires_in_ms, answer.ttl_ms);
    Ok(Granted { answer, lease, request_id: request_id.to_owned() })
}

fn held(decided: &Decided) -> Result<AcquireOutcome, CallError> {
    let Refusal { body: ErrorBody { error }, newer_code, .. } = read(decided)?;
    let is_done = error.code == ErrorCode::Done || newer_code == Some(NewerCode::AlreadyDone);
    if error.code != ErrorCode::Held && !is_done {
        return Err(refused(decided));
    }
    let (holders, queue_len) = (error.holders.unwrap_or_default(), error.queue_len.unwrap_or(0));
    let hold_off_ms = error.hold_off_ms.unwrap_or(0);
    Ok(AcquireOutcome::Held(Held { holders, queue_len, hold_off_ms, is_done }))
}

fn limit_exceeded(decided: &Decided) -> Result<AcquireOutcome, CallError> {
    let ErrorBody { error } = with_code(decided, ErrorCode::LimitExceeded, read(decided)?)?;
    let (limit, current) = (error.limit.unwrap_or(0), error.current.unwrap_or(0));
    Ok(AcquireOutcome::LimitExceeded { what: error.what.unwrap_or_default(), limit, current, message: error.message })
}
