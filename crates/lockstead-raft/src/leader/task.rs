//! The leader task, which decides all requests of one term. Mutual exclusion depends on its invariants.
//!
//! The task repeats one step. It passes the queued requests to the arbiter, which decides them as one round. It then
//! proposes the round's entry or, if there is none, has a quorum confirm the term. Only then does it send the answers.
//!
//! Invariants:
//! 1. A task serves one term. The next task starts in a higher term, after this one has ended.
//! 2. At most one entry is in flight. The next round is decided only after that entry was applied or is certain never
//!    to take effect. So the arbiter always sees the effects of its earlier decisions in the table.
//! 3. The task never gives up on an entry within its term, because the entry might still commit. It waits for
//!    openraft's result for as long as the term lasts.
//! 4. A round's answers are sent only after its entry was applied. A round without an entry needs a confirmation of
//!    this same term by a quorum, requested after the decision. So a deposed leader never answers from a stale table.
//!
//! Sources: Ongaro, "Consensus: Bridging Theory and Practice" (2014), 6.4 for the confirmation (`ReadIndex`).

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use lockstead_core::lease_clock::ClockReading;
use lockstead_core::{
    Arbiter, Caller, GiveBack, LeaseClock, LeaseTime, Limits, LocalTime, LockKey, Now, Op, Request, RequestNumber,
    Round,
};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until};

use super::Leading;
use super::linger::Linger;
use super::queue::{AnswerSender, Decision, Delivery, Inbox, Note, QueuedRequest};
use super::quorum::{Confirmation, Quorum, Verdict};
use super::restating::RestatingRule;
use crate::consensus::{Term, TermEnd};
use crate::host::{ClockPair, Tokens};
use crate::node::Node;
use crate::vitals::VitalsPoll;

/// The pause after a failed confirmation, before the task asks a quorum again.
const CONFIRM_RETRY: Duration = Duration::from_millis(20);
/// The most requests that one call of `take_requests` takes from the queue.
const REQUESTS_AT_ONCE: usize = 4_096;
/// The lower bound of `gap_max`. A gap of up to this length between two acknowledgements by a quorum counts in full as
/// lease time, however short the election timeout is. Otherwise locks would last longer on slow disks.
const LEASE_GAP_MIN: Duration = Duration::from_millis(300);
/// The longest time for which the task yields to other tasks before it decides a round.
const LET_OTHERS_SEND_MAX: Duration = Duration::from_micros(500);

/// The task of one term.
pub(crate) struct LeaderTask<'a> {
    node: &'a Node,
    quorum: &'a dyn Quorum,
    vitals: &'a VitalsPoll,
    restating: &'a RestatingRule,
    /// The most lease time that can pass between two acknowledgements by a quorum.
    gap_max: Duration,
    /// The time without an entry after which a tick is due.
    tick: Duration,
    term: Term,
    inbox: Inbox,
    arbiter: Arbiter,
    clock: LeaseClock,
    /// The latest reading of the host's clocks.
    clocks: ClockPair,
    /// The reading of the host's clocks for the last round. The time left of a hold in an answer counts from here.
    decided_at: ClockPair,
    /// The time from the start of this task to the reading in `clocks`.
    elapsed_us: u64,
    /// The senders of the requests that have no answer yet. An acquire also has its lock here, for a give-back.
    senders: BTreeMap<RequestNumber, (AnswerSender, Option<LockKey>)>,
    /// The moment at which this task's last entry was applied, or at which the task started.
    last_applied_at: Instant,
    linger: Linger,
    tokens: Tokens,
    give_backs_submitted: u64,
}

/// The result of proposing an entry, if it is known.
enum Proposal {
    Applied,
    /// The entry has changed nothing, and never will: it was not appended, or it is void.
    Refused,
}

impl<'a> LeaderTask<'a> {
    /// Creates the task for `term`. It first waits until a quorum has confirmed this term and this node has applied
    /// every earlier entry. Only then is the table up to date, and lease time can start from the table's time.
    pub(crate) async fn open(leading: &'a Leading, mut term: Term, inbox: Inbox) -> Result<Self, TermEnd> {
        let node = &leading.node;
        loop {
            match term.while_leading(leading.quorum.catch_up(term.number())).await? {
                Confirmation::Confirmed => break,
                Confirmation::OtherTerm => return Err(TermEnd::TermLost),
                Confirmation::Failed(why) => tracing::debug!(term = term.number(), %why, "no quorum round yet"),
            }
            term.while_leading(sleep(CONFIRM_RETRY)).await?;
        }
        term.while_leading(node.until_founded()).await?;
        // API keys are checked only with TLS, so only then must the task learn cluster time first.
        if node.config.tls.is_some() {
            term.while_leading(leading.vitals.learn_cluster_time()).await?;
        }
        term.check()?;
        Ok(Self::start(leading, term, inbox))
    }

    fn start(leading: &'a Leading, term: Term, inbox: Inbox) -> Self {
        let Leading { node, quorum, vitals, restating } = leading;
        let clocks = node.host.clock.elapsed();
        let base = quorum.committed_time();
        let config = &node.config;
        let limits = Limits {
            locks_max: config.locks_max,
            bytes_max: config.bytes_max,
            jobs_max: config.jobs_max,
            ..Limits::default()
        };
        let (gap_max, tick) = (config.election().max(LEASE_GAP_MIN), Duration::from_millis(config.tick_ms));
        let gap_max_us = u64::try_from(gap_max.as_micros()).unwrap_or(u64::MAX);
        node.metrics.terms_led.inc();
        Self {
            arbiter: Arbiter::new(term.number(), limits),
            clock: LeaseClock::start(base, 0, gap_max_us),
            node,
            quorum: &**quorum,
            vitals,
            restating,
            gap_max,
            tick,
            term,
            inbox,
            clocks,
            decided_at: clocks,
            elapsed_us: 0,
            senders: BTreeMap::new(),
            last_applied_at: Instant::now(),
            linger: Linger::default(),
            tokens: Tokens::default(),
            give_backs_submitted: 0,
        }
    }

    /// Decides rounds until the term is over.
    pub(crate) async fn serve(&mut self) -> TermEnd {
        loop {
            if let Err(end) = self.step().await {
                return end;
            }
        }
    }

    /// Decides one round, and sends its answers once that is safe (invariant 4).
    async fn step(&mut self) -> Result<(), TermEnd> {
        self.receive().await?;
        let mut round = self.decide();
        for number in round.overdue.drain(..) {
            self.senders.remove(&number);
        }
        match round.batch.take() {
            Some(entry) => {
                let records = u32::try_from(entry.records()).unwrap_or(u32::MAX);
                self.node.metrics.batch_records.observe(f64::from(records));
                match self.propose(entry.into_bytes()).await {
                    Ok(Proposal::Applied) => self.deliver(round),
                    Ok(Proposal::Refused) => self.retry_round(round).await?,
                    Err(end) => {
                        self.deliver_unknown(&round);
                        return Err(end);
                    }
                }
            }
            None if round.answers.is_empty() => {}
            None => {
                self.confirm_term().await?;
                self.deliver(round);
            }
        }
        let now = self.node.local_clock.now();
        self.node.metrics.waits.set(self.arbiter.waiting(), self.arbiter.longest_wait_ms(now), now);
        Ok(())
    }

    // ---- receiving requests and notes

    /// Waits until there is work, and passes the queued requests and notes to the arbiter.
    async fn receive(&mut self) -> Result<(), TermEnd> {
        let before = self.senders.len();
        if !self.arbiter.has_pending() && !self.has_to_restate() {
            self.wait_for_work().await?;
        }
        self.take_requests();
        self.let_others_send(before).await;
        let taken = self.senders.len().saturating_sub(before);
        if taken > 0 {
            self.linger_for_more(taken).await?;
        }
        while let Ok(note) = self.inbox.notes.try_recv() {
            self.take_note(note);
        }
        Ok(())
    }

    fn has_to_restate(&self) -> bool {
        self.node.machine.with(|state| self.restating.due(state)).is_some()
    }

    fn take_requests(&mut self) {
        for _ in 0..REQUESTS_AT_ONCE {
            let Ok(request) = self.inbox.requests.try_recv() else { break };
            self.take_request(request);
        }
    }

    /// Yields to other tasks, so that callers that have just got an answer can send their next request. That costs less
    /// than another entry. It stops when two yields in a row bring no request, the expected number has arrived, or the
    /// time is up. `before` is the number of senders at the start of this step.
    async fn let_others_send(&mut self, before: usize) {
        let (ends, mut empty_yields) = (Instant::now() + LET_OTHERS_SEND_MAX, 0);
        while empty_yields < 2
            && self.senders.len().saturating_sub(before) < self.linger.expected()
            && Instant::now() < ends
        {
            let taken = self.senders.len();
            yield_now().await;
            self.take_requests();
            empty_yields = if self.senders.len() == taken { empty_yields + 1 } else { 0 };
        }
    }

    /// Waits briefly for more requests, if [`Linger`] expects more than the `taken` ones that have arrived.
    async fn linger_for_more(&mut self, mut taken: usize) -> Result<(), TermEnd> {
        let Some((goal, wait_max)) = self.linger.goal() else { return Ok(()) };
        let end = sleep(wait_max);
        tokio::pin!(end);
        while taken < goal {
            tokio::select! {
                biased;
                () = self.term.lost() => return Err(TermEnd::TermLost),
                Some(request) = self.inbox.requests.recv() => {
                    self.take_request(request);
                    taken += 1;
                }
                () = &mut end => {
                    self.linger.missed();
                    break;
                }
            }
        }
        Ok(())
    }

    /// Waits for a request, a note or the next moment at which something is due. It keeps reading lease time meanwhile,
    /// as [`Self::wait_in_term`] does.
    async fn wait_for_work(&mut self) -> Result<(), TermEnd> {
        loop {
            let wake = self.next_wake();
            let sample = Instant::now() + self.gap_max / 3;
            tokio::select! {
                biased;
                () = self.term.lost() => return Err(TermEnd::TermLost),
                Some(request) = self.inbox.requests.recv() => {
                    self.take_request(request);
                    return Ok(());
                }
                Some(note) = self.inbox.notes.recv() => {
                    self.take_note(note);
                    return Ok(());
                }
                () = sleep_until(wake.min(sample)) => {
                    self.read_lease_time();
                    if wake <= sample {
                        return Ok(());
                    }
                }
            }
        }
    }

    fn take_request(&mut self, request: QueuedRequest) {
        if request.sender.is_withdrawn() {
            return;
        }
        let QueuedRequest { number, arrived, ends, by, op, sender } = request;
        self.senders.insert(number, (sender, op.acquired_lock().cloned()));
        self.arbiter.submit(Request { number, arrived, ends, by, op });
    }

    fn take_note(&mut self, note: Note) {
        match note {
            Note::Withdrawn(number) => {
                self.arbiter.cancel(number);
                // Notes are read only between rounds, so no entry is in flight. If the request was granted before this
                // note was read, `deliver` found the caller gone and submitted a give-back.
                self.senders.remove(&number);
            }
            Note::GiveBack(give_back) => self.submit_give_back(give_back),
            // This note only wakes the task. The next round asks `RestatingRule` what is due.
            Note::Restate => {}
            Note::EndHoldOff => self.end_hold_off(),
            Note::ShowWaits { shown_max, to } => {
                // The caller may have left, and then needs no answer.
                let _ = to.send(self.arbiter.waits(shown_max, self.node.local_clock.now()));
            }
        }
    }

    /// Moves lease time forward to the end of the hold-off. The next entry records that time, and grants locks to the
    /// waiters. The jump is made only if the table has no live record, so it can't end a hold early.
    fn end_hold_off(&mut self) {
        let end =
            self.node.machine.with(|state| state.table.hold_off_end().filter(|_| state.table.live_records() == 0));
        if let Some(end) = end {
            tracing::warn!("an operator ended the hold-off after the restore: locks are granted from now on");
            self.clock.skip_to(end);
        }
    }

    fn submit_give_back(&mut self, give_back: GiveBack) {
        let now = self.node.local_clock.now();
        // Give-backs are numbered from the top down, so they can't collide with requests, which count up from 1.
        self.give_backs_submitted += 1;
        let number = RequestNumber(u64::MAX - self.give_backs_submitted);
        let (ends, by, op) = (LocalTime(u64::MAX), Caller::Trusted, Op::GiveBack(give_back));
        self.arbiter.submit(Request { number, arrived: now, ends, by, op });
    }

    /// Returns the next moment at which a round is due without a new request: a wait ends, a hold expires, or a tick is
    /// due.
    fn next_wake(&mut self) -> Instant {
        let now = Instant::now();
        let far = now + Duration::from_hours(1);
        let wait_end = self.arbiter.next_wait_end().map(|end| self.node.local_clock.instant(end));
        let lease_now = self.read_lease_time();
        let (end, ticking) = self.node.machine.with(|state| (state.table.next_end(), state.table.needs_ticks()));
        let expiry = end.map(|end| now + Duration::from_millis(end.ms_since(lease_now)));
        let tick = ticking.then(|| self.last_applied_at + self.tick);
        [wait_end, expiry, tick].into_iter().flatten().min().unwrap_or(far)
    }

    // ---- deciding a round

    /// Decides a round whose entry has no record of a withdrawn request.
    fn decide(&mut self) -> Round {
        loop {
            let round = self.decide_once();
            let withdrawn = self.mark_logged(&round);
            if withdrawn.is_empty() {
                return round;
            }
            // A withdrawn request must not take effect, and other decisions of the round may depend on it. Nothing was
            // proposed yet, so the task undoes the whole round and decides again without that request.
            self.take_back(round);
            for number in withdrawn {
                self.arbiter.cancel(number);
                self.senders.remove(&number);
            }
        }
    }

    fn decide_once(&mut self) -> Round {
        let lease = self.read_lease_time();
        let lease_latest = self.clock.latest(self.elapsed_us).max(lease);
        let now = Now { lease, lease_latest, local: self.node.local_clock.now(), wall: self.vitals.cluster_time() };
        self.decided_at = self.clocks;
        let Self { node, restating, arbiter, last_applied_at, tick, tokens, .. } = self;
        node.machine.with(|state| {
            let restating = restating.due(state);
            arbiter.decide(&state.table, now, last_applied_at.elapsed() >= *tick, restating, &mut || {
                tokens.take(&*node.host.entropy)
            })
        })
    }

    /// Marks each request that has a record in the round's entry as logged, so that its caller can't withdraw it any
    /// more. Returns those of them that were withdrawn already.
    fn mark_logged(&self, round: &Round) -> Vec<RequestNumber> {
        let logged = round.decided.iter().filter(|decided| decided.logged);
        logged
            .filter(|decided| self.senders.get(&decided.number).is_some_and(|(sender, _)| !sender.mark_logged()))
            .map(|decided| decided.number)
            .collect()
    }

    /// Undoes a round whose entry will never take effect. Its requests can be withdrawn again.
    fn take_back(&mut self, round: Round) {
        for decided in round.decided.iter().filter(|decided| decided.logged) {
            if let Some((sender, _)) = self.senders.get(&decided.number) {
                sender.mark_queued();
            }
        }
        self.arbiter.take_back(round);
    }

    /// Returns the current lease time. It passes the elapsed time and the latest acknowledgement by a quorum to the
    /// lease clock.
    fn read_lease_time(&mut self) -> LeaseTime {
        let clocks = self.node.host.clock.elapsed();
        self.elapsed_us += clocks.us_since_at_least(self.clocks);
        self.clocks = clocks;
        let (quorum_age, sole_voter) = self.quorum.last_ack();
        let quorum_age_us = quorum_age.map(|age| u64::try_from(age.as_micros()).unwrap_or(u64::MAX));
        self.clock.issue(ClockReading { elapsed_us: self.elapsed_us, quorum_age_us, sole_voter })
    }

    // ---- committing an entry, or confirming the term

    /// Proposes an entry and waits for the result. If the result is unknown, the task can't safely decide another round
    /// (invariant 2), so it waits for the term to end.
    async fn propose(&mut self, entry: Vec<u8>) -> Result<Proposal, TermEnd> {
        let started = Instant::now();
        let verdict = self.wait_in_term(self.quorum.propose(self.term.committed(), entry)).await??;
        self.node.metrics.commit_seconds.observe(started.elapsed().as_secs_f64());
        match verdict {
            Verdict::Applied => {
                self.last_applied_at = Instant::now();
                Ok(Proposal::Applied)
            }
            Verdict::Refused => {
                tracing::debug!(term = self.term.number(), "a batch was refused");
                Ok(Proposal::Refused)
            }
            Verdict::Unknown => {
                tracing::info!(term = self.term.number(), "the outcome of a batch is unknown");
                self.term.lost().await;
                Err(TermEnd::TermLost)
            }
        }
    }

    /// Undoes a round whose entry was refused. The next step decides its requests again, once a quorum has confirmed
    /// that this node still leads in this term.
    async fn retry_round(&mut self, round: Round) -> Result<(), TermEnd> {
        self.take_back(round);
        self.term.check()?;
        self.confirm_term().await
    }

    /// Waits until a quorum confirms this term. The confirmation is requested here, so it is newer than every decision
    /// so far.
    async fn confirm_term(&mut self) -> Result<(), TermEnd> {
        loop {
            match self.wait_in_term(self.quorum.confirm(self.term.number())).await? {
                Confirmation::Confirmed => return Ok(()),
                Confirmation::OtherTerm => return Err(TermEnd::TermLost),
                Confirmation::Failed(why) => tracing::debug!(term = self.term.number(), %why, "no quorum round"),
            }
            self.wait_in_term(sleep(CONFIRM_RETRY)).await?;
        }
    }

    /// Waits for `future`, or fails when the term ends. It keeps reading lease time meanwhile: the lease clock counts
    /// at most `gap_max` between two acknowledgements that it is told of, so it would lose time in a long wait.
    async fn wait_in_term<F: Future>(&mut self, future: F) -> Result<F::Output, TermEnd> {
        tokio::pin!(future);
        loop {
            let sample = sleep(self.gap_max / 3);
            tokio::select! {
                biased;
                output = &mut future => return Ok(output),
                () = self.term.lost() => return Err(TermEnd::TermLost),
                () = sample => {
                    self.read_lease_time();
                }
            }
        }
    }

    // ---- sending answers

    /// Sends a round's answers. If the caller of a fresh grant is gone, the grant is given back.
    fn deliver(&mut self, round: Round) {
        let decided_at = self.decided_at;
        self.linger.answered(round.answers.len(), self.inbox.requests.len());
        self.node.metrics.expiries.inc_by(round.expired);
        self.node.metrics.compaction.restated.inc_by(round.restated);
        for answer in round.answers {
            self.node.metrics.count(&answer);
            let Some((sender, lock)) = self.senders.remove(&answer.number) else {
                continue;
            };
            let decision = Decision { outcome: answer.outcome, waited_ms: answer.waited_ms, decided_at };
            let Err(Delivery::Decided(unread)) = sender.deliver(Delivery::Decided(decision)) else { continue };
            if let Some(give_back) = lock.and_then(|lock| unread.outcome.give_back(&lock)) {
                self.submit_give_back(give_back);
            }
        }
    }

    /// Tells the callers of a round that their outcome is unknown, because the term ended while its entry may still
    /// commit. That includes requests without a record of their own, whose answers may depend on the entry.
    fn deliver_unknown(&mut self, round: &Round) {
        for decided in &round.decided {
            if let Some((sender, _)) = self.senders.remove(&decided.number) {
                // A caller that is gone needs no answer. There is no give-back, since that is safe only within the term
                // of the grant.
                let _ = sender.deliver(Delivery::Unknown);
            }
        }
    }

    /// Closes the queue at the end of the term, and tells each remaining caller whether its request may have taken
    /// effect.
    pub(crate) fn close(mut self) {
        self.inbox.requests.close();
        while let Ok(request) = self.inbox.requests.try_recv() {
            request.sender.close();
        }
        for (_, (sender, _)) in self.senders {
            sender.close();
        }
        self.node.metrics.waits.set(0, None, LocalTime(0));
    }
}
