//! The leader's checks that enough voters answer now and are healthy.

use lockstead_api::MemberRefusal;
use lockstead_core::NodeId;
use tokio::time::{Instant, sleep};

use super::Members;
use super::change::{LOOK_AGAIN, Step, refuse};
use super::plan::Plan;
use crate::cluster::consensus::{answering, voters_in_force};
use crate::cluster::quorum::{Voters, are_quorums};
use crate::cluster::view::{Trouble, Verdict};

impl Members {
    /// Checks that a quorum of the current voters can commit the change, and that a quorum of the planned ones is
    /// healthy.
    pub(super) async fn check_quorum(&self, plan: &Plan) -> Step<()> {
        let (current, planned) = (voters_in_force(&self.node.raft), [plan.voters.clone()]);
        if current == planned && plan.away.is_none() {
            return Ok(());
        }
        let sets = [&current[..], &planned].concat();
        let there = |answering: &Voters| answering.iter().copied().filter(|id| Some(*id) != plan.away).collect();
        let enough = |answering: &Voters| are_quorums(&sets, &there(answering));
        let mut answered = answering(&self.node.raft, self.answer_time_max(), enough).await;
        if !enough(&answered) {
            let silent: Vec<_> = plan.voters.difference(&answered).collect();
            let named = self.node.all_named(silent.iter().copied());
            let text =
                format!("of the voters {:?} that there would be, {silent:?} do not answer now: {named}", plan.voters);
            return refuse(MemberRefusal::WouldLoseQuorum(text + &self.away_note(plan)));
        }
        // The planned voters are judged among themselves. If two can't call each other, either one may be removed.
        let judge = || self.node.verdict_on(planned.to_vec());
        let is_safe = |verdict: &Verdict, answering: &Voters| {
            let (mut storing, mut healthy): (Voters, Voters) = (there(answering), there(answering));
            // An objection may come from the very node that is to be removed, and ends with it.
            let trouble = |id: &NodeId| verdict.trouble(*id).filter(|it| !matches!(it, Trouble::Doubted(_)));
            storing.retain(|id| trouble(id).is_none_or(Trouble::is_of_link));
            healthy.retain(|id| trouble(id).is_none());
            are_quorums(&current, &storing) && are_quorums(&planned, &healthy)
        };
        if is_safe(&judge(), &answered) {
            return Ok(());
        }
        // The first to answer may not be the healthy ones.
        let all: Voters = sets.iter().flatten().copied().collect();
        let verdict = self.settled(judge, |verdict| is_safe(verdict, &all)).await;
        answered = answering(&self.node.raft, self.answer_time_max() / 2, |ids| is_safe(&verdict, ids)).await;
        if is_safe(&verdict, &answered) {
            return Ok(());
        }
        let troubles = all.into_iter().filter_map(|id| Some(self.not_healthy(id, verdict.trouble(id)?)));
        let troubles: Vec<_> = troubles.collect();
        let why = if troubles.is_empty() { "too few of them answer now".to_owned() } else { troubles.join("; ") };
        let text = format!("the voters would be {:?}, but {why}", plan.voters);
        refuse(MemberRefusal::WouldLoseQuorum(text + &self.away_note(plan)))
    }

    /// Returns a verdict as soon as it is good, or after a short wait. A member that has just recovered needs a moment
    /// to report that.
    pub(super) async fn settled(&self, judge: impl Fn() -> Verdict, is_good: impl Fn(&Verdict) -> bool) -> Verdict {
        let ends = Instant::now() + self.answer_time_max() * 2 / 3;
        loop {
            let verdict = judge();
            if is_good(&verdict) || Instant::now() >= ends {
                return verdict;
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    pub(super) fn not_healthy(&self, id: NodeId, trouble: &Trouble) -> String {
        format!("{} is not healthy: {trouble}", self.node.named(id))
    }

    fn away_note(&self, plan: &Plan) -> String {
        let away = plan.away.filter(|away| plan.voters.contains(away));
        away.map_or_default(|away| {
            format!(", and {} will be away until it is started at its new addresses", self.node.named(away))
        })
    }
}
