//! A node's response to its own bad health: it logs the cause, and leaves leadership to the others.
//!
//! Invariants:
//! 1. A leader gives way only if a quorum without it is healthy and answers it now. So it stays if all disks are slow.
//! 2. To give way is an ordinary end of a term. An entry in flight has an unknown outcome, and no lock ends early.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Health;
use crate::consensus::{Term, Voters, answering, are_quorums, resign};
use crate::vitals::{Trouble, Verdict};

const CHECK_EVERY: Duration = Duration::from_millis(100);
/// The longest pause before a node gives way again.
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// The last time that this node gave way. It is forgotten once a leader has proved healthy.
#[derive(Clone, Copy)]
struct GaveWay {
    at: Instant,
    /// The time before it may give way again. It doubles, so that leaders don't take turns when none does better.
    pause: Duration,
}

impl Health {
    /// Runs until the future is dropped.
    pub(crate) async fn keep_checking(self: Arc<Self>) {
        let (mut logged, mut gave_way, mut led_well_since) = (None, None::<GaveWay>, Instant::now());
        loop {
            let (verdict, limit) = (self.vitals.verdict(), self.vitals.sign_limit());
            let trouble = self.own_trouble(&verdict);
            log_change(&mut logged, trouble);
            if verdict.leader.is_none_or(|leader| verdict.trouble(leader).is_some()) {
                led_well_since = Instant::now();
            }
            gave_way = gave_way.filter(|_| led_well_since.elapsed() < limit * 2);
            // A leader that could not commit looks healthy as soon as it follows, and has the longest log.
            let others = self.healthy_others(&verdict);
            let is_spared = are_quorums(&verdict.voters, &others) && !others.is_empty();
            self.node.stand_back.set(is_spared && (trouble.is_some() || gave_way.is_some()));
            let may_give_way = gave_way.is_none_or(|last| last.at.elapsed() >= last.pause);
            if may_give_way && self.has_to_give_way(&verdict) && self.give_way(&verdict).await {
                let pause = gave_way.map_or(limit, |last| (last.pause * 2).min(PAUSE_MAX));
                (gave_way, led_well_since) = (Some(GaveWay { at: Instant::now(), pause }), Instant::now());
            }
            sleep(CHECK_EVERY).await;
        }
    }

    /// This node's trouble, except those that are normal after a start: the leader's report that it is silent is stale
    /// then, and catching up has its own message.
    pub(super) fn own_trouble<'a>(&self, verdict: &'a Verdict) -> Option<&'a Trouble> {
        verdict.trouble(self.node.id()).filter(|trouble| !matches!(trouble, Trouble::Silent | Trouble::CatchingUp))
    }

    fn healthy_others(&self, verdict: &Verdict) -> Voters {
        verdict.healthy_voters.iter().copied().filter(|id| *id != self.node.id()).collect()
    }

    fn has_to_give_way(&self, verdict: &Verdict) -> bool {
        verdict.leader == Some(self.node.id()) && self.own_trouble(verdict).is_some() && verdict.has_quorum()
    }

    /// Ends this node's term if the healthy voters answer now, and returns whether it did. A follower answers a heartbeat
    /// only when its disk has caught up, so that is better evidence than its last report.
    async fn give_way(&self, verdict: &Verdict) -> bool {
        let (raft, time_max) = (&self.node.raft, self.node.timing.answer());
        let Some(term) = Term::current(raft) else { return false };
        let enough = |answering: &Voters| are_quorums(&verdict.voters, &(answering & &verdict.healthy_voters));
        if !enough(&answering(raft, time_max, enough).await) {
            return false;
        }
        // The entry may have committed meanwhile.
        let verdict = self.vitals.verdict();
        let Some(trouble) = self.own_trouble(&verdict).filter(|_| self.has_to_give_way(&verdict)) else { return false };
        tracing::warn!("this node gives up leadership, because {trouble}");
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
        tracing::warn!("this node is {health}");
    }
}
