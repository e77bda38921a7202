//! A node's response to its own bad health: it logs the cause, and leaves leadership to the others.
//!
//! Invariants:
//! 1. A leader gives way only if a quorum without it is able to take over, answers it now, and can open connections
//!    among itself now. So it stays if all disks are slow, or all new connections fail.
//! 2. To give way is an ordinary end of a term. An entry in flight has an unknown outcome, and no lock ends early.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join;
use tokio::time::{Instant, timeout};

use super::Health;
use crate::cluster::consensus::{Term, answering, resign};
use crate::cluster::driver::{Unanswered, others_can_elect};
use crate::cluster::quorum::{Voters, are_quorums};
use crate::cluster::view::{Trouble, Verdict};
use crate::host::Beat;
use crate::storage::store::Machine;

const LOG: &str = "lockstead_raft::health::self_check";

const CHECK_EVERY: Duration = Duration::from_millis(100);
/// The longest pause before a node gives way again.
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// The pause after the others have turned out unable to elect a leader.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// The pause after this node has given way. It doubles, so that leaders don't take turns when none does better.
struct BackOff {
    /// The last time that this node gave way, and the pause after it. Forgotten once a leader has proved healthy.
    last: Option<(Instant, Duration)>,
    led_well_since: Instant,
}

impl BackOff {
    fn new() -> Self {
        Self { last: None, led_well_since: Instant::now() }
    }

    /// `limit` is the time after which a sign of bad health counts.
    fn note_leader(&mut self, is_healthy: bool, limit: Duration) {
        if !is_healthy {
            self.led_well_since = Instant::now();
        }
        self.last = self.last.filter(|_| self.led_well_since.elapsed() < limit * 2);
    }

    fn is_over(&self) -> bool {
        self.last.is_none_or(|(at, pause)| at.elapsed() >= pause)
    }

    fn begin(&mut self, limit: Duration) {
        let pause = self.last.map_or(limit, |(_, pause)| (pause * 2).min(PAUSE_MAX));
        (self.last, self.led_well_since) = (Some((Instant::now(), pause)), Instant::now());
    }
}

impl Health {
    /// Runs until the future is dropped.
    pub(crate) async fn keep_checking(self: Arc<Self>) {
        let (mut logged, mut back_off, mut stayed_at) = (None, BackOff::new(), None::<Instant>);
        loop {
            let (verdict, limit) = (self.node.verdict(), self.node.grace_period());
            let (trouble, is_spared) = (self.own_trouble(&verdict), self.is_spared(&verdict));
            // A node that is cut off sees no trouble of its own, but has not recovered.
            if trouble.is_some() || (verdict.leader.is_some() && verdict.trouble(self.node.id()).is_none()) {
                log_change(&mut logged, trouble);
            }
            back_off.note_leader(verdict.leader.is_some_and(|leader| verdict.trouble(leader).is_none()), limit);
            // A leader that could not commit may look healthy as soon as it follows, and has the longest log.
            let is_doubtful = trouble.is_some() || back_off.last.is_some();
            // One that can't call the others takes them for silent once it has given way, and itself for needed.
            let gave_way = back_off.last.is_some_and(|(at, _)| at.elapsed() < self.node.timing.stand_back());
            self.node.stand_back.set(gave_way || (is_spared && is_doubtful));
            let is_stuck = is_spared && matches!(trouble, Some(Trouble::Disk { .. }));
            self.node.stuck.send_if_modified(|was| std::mem::replace(was, is_stuck) != is_stuck);
            let is_due = back_off.is_over() && stayed_at.is_none_or(|at| at.elapsed() >= ASK_AGAIN);
            if is_due && self.has_to_give_way(&verdict) {
                if !self.can_be_replaced(&verdict).await {
                    if stayed_at.replace(Instant::now()).is_none_or(|at| at.elapsed() >= PAUSE_MAX) {
                        tracing::warn!(
                            target: LOG,
                            "this node stays the leader, because the others can't elect one now"
                        );
                    }
                } else if self.give_way().await {
                    back_off.begin(limit);
                }
            }
            let is_calm = verdict.is_all_well() && self.is_log_at_rest();
            self.node.beat.next(if is_calm { Beat::CALM } else { CHECK_EVERY }).await;
        }
    }

    /// Whether all entries of this node's log are synced and applied, so that no sign of its own is about to count.
    fn is_log_at_rest(&self) -> bool {
        let applied = self.node.machine.with(Machine::applied_index);
        self.node.log.unsynced_age().is_zero() && self.node.log.bytes_after(applied) == 0
    }

    /// This node's trouble, except those that are normal after a start: the leader's report that it is silent is stale
    /// then, and catching up has its own message.
    pub(super) fn own_trouble<'a>(&self, verdict: &'a Verdict) -> Option<&'a Trouble> {
        verdict.trouble(self.node.id()).filter(|trouble| !matches!(trouble, Trouble::Silent | Trouble::CatchingUp))
    }

    /// Whether the other voters can do without this node.
    fn is_spared(&self, verdict: &Verdict) -> bool {
        let others: Voters = verdict.able_voters.iter().copied().filter(|id| *id != self.node.id()).collect();
        are_quorums(&verdict.voters, &others) && !others.is_empty()
    }

    fn has_to_give_way(&self, verdict: &Verdict) -> bool {
        verdict.leader == Some(self.node.id()) && self.own_trouble(verdict).is_some() && self.is_spared(verdict)
    }

    /// Whether the able voters answer now, and reach each other. A follower whose disk hangs answers no heartbeat, so that
    /// is better evidence than its last report.
    async fn can_be_replaced(&self, verdict: &Verdict) -> bool {
        let commits = self.own_trouble(verdict).is_some_and(Trouble::is_of_link);
        let can_elect =
            others_can_elect(&self.node, verdict, if commits { Unanswered::Fails } else { Unanswered::Passes });
        let enough = |answering: &Voters| are_quorums(&verdict.voters, &(answering & &verdict.able_voters));
        let (answering, can_elect) =
            join(answering(&self.node.raft, self.node.timing.answer(), enough), can_elect).await;
        enough(&answering) && can_elect
    }

    /// Ends this node's term if it still has to, and returns whether it did.
    async fn give_way(&self) -> bool {
        let (raft, time_max) = (&self.node.raft, self.node.timing.answer());
        let Some(term) = Term::current(raft) else { return false };
        // The entry may have committed meanwhile.
        let verdict = self.node.verdict();
        let Some(trouble) = self.own_trouble(&verdict).filter(|_| self.has_to_give_way(&verdict)) else { return false };
        tracing::warn!(target: LOG, "this node gives up leadership, because {trouble}");
        self.node.stand_back.set(true);
        // If the disk hangs, openraft never answers. But it sends no more heartbeats either.
        let _resigned = timeout(time_max, resign(raft, term.number())).await;
        true
    }
}

/// Logs a trouble when it begins, and its end. `logged` is the reason in the last line.
fn log_change(logged: &mut Option<&'static str>, trouble: Option<&Trouble>) {
    let reason = trouble.map(Trouble::reason);
    if std::mem::replace(logged, reason) != reason {
        let health = trouble.map_or_else(|| "healthy again".to_owned(), |trouble| format!("not healthy: {trouble}"));
        tracing::warn!(target: LOG, "this node is {health}");
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_pause_doubles_until_a_leader_has_proved_healthy() {
        let (mut back_off, limit, mut pauses) = (BackOff::new(), Duration::from_secs(3), Vec::new());
        for healthy_secs in [0, 0, 5, 0, 0, 0, 6, 0] {
            sleep(Duration::from_secs(healthy_secs)).await;
            back_off.note_leader(true, limit);
            back_off.begin(limit);
            let began = Instant::now();
            while !back_off.is_over() {
                sleep(CHECK_EVERY).await;
                back_off.note_leader(false, limit);
            }
            pauses.push(began.elapsed().as_secs());
        }
        assert_eq!(pauses, [3, 6, 12, 24, 48, 60, 3, 6]);
    }
}
