//! The routing of an operator's request to the leader, with retries when the leader changes.

use std::time::Duration;

use lockstead_api::{MemberAnswer, MemberChange, MemberError, MemberRefusal, MemberRequest};
use lockstead_core::NodeId;
use tokio::time::{Instant, sleep};

use super::Members;
use crate::cluster::node::Leader;
use crate::host::millis;
use crate::transport::peer::{LinkError, PeerAnswer, PeerCall};

/// The time that a request may take beyond its `wait_ms`.
const GRACE: Duration = Duration::from_secs(5);
/// The pause between two checks whether this node sees the new leader.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// A request, and what is known of the attempts to have it decided.
struct Attempts {
    request: MemberRequest,
    /// The end of the request's `wait_ms`.
    wait_ends: Instant,
    /// The moment by which the request is answered. Nothing is begun for it afterwards.
    ends: Instant,
    /// The leader that was asked first.
    first_leader: Option<NodeId>,
    /// The newest term in which an attempt ended with an unknown outcome.
    unknown_in: Option<u64>,
    /// Whether a leader handed over leadership because of this request.
    handed_over: bool,
}

impl Attempts {
    fn new(request: MemberRequest) -> Self {
        let wait_ends = Instant::now() + Duration::from_millis(request.wait_ms);
        let ends = wait_ends + GRACE;
        Self { request, wait_ends, ends, first_leader: None, unknown_in: None, handed_over: false }
    }

    /// Returns the request with `wait_ms` reduced to the time that is left.
    fn remaining_request(&self) -> MemberRequest {
        let wait_ms = millis(self.wait_ends.saturating_duration_since(Instant::now()));
        MemberRequest { wait_ms, ..self.request.clone() }
    }

    fn wants_leader(&self) -> bool {
        matches!(self.request.change, MemberChange::Lead { .. })
    }

    /// Whether an attempt has had an effect, or may have had one.
    fn is_begun(&self) -> bool {
        self.unknown_in.is_some() || self.handed_over
    }

    /// Translates a refusal in `term` into the caller's error. Returns `None` if the next attempt may tell more.
    ///
    /// After an attempt with an unknown outcome, only the leader of a later term can be trusted to refuse. If the
    /// attempt is not in that leader's log, it never will be.
    fn refused(&self, why: MemberRefusal, term: u64) -> Option<MemberError> {
        let settled = self.unknown_in.is_none_or(|unknown_in| unknown_in < term);
        match why {
            MemberRefusal::ChangeInProgress if self.is_begun() => None,
            // An earlier attempt of this same request may have changed the membership.
            MemberRefusal::MembershipChanged { .. } if self.unknown_in.is_some() => Some(MemberError::OutcomeUnknown),
            _ if !settled || (self.is_begun() && self.wants_leader()) => Some(MemberError::OutcomeUnknown),
            why => Some(why.into()),
        }
    }

    fn note_unknown_outcome(&mut self, term: u64) {
        self.unknown_in = self.unknown_in.max(Some(term));
    }

    /// Records a leader's answer in `term`. Returns the caller's result, or `None` if another attempt is needed.
    fn answered(&mut self, answer: PeerAnswer, term: u64) -> Option<Result<MemberAnswer, MemberError>> {
        match answer {
            PeerAnswer::Changed(mut reply) => {
                reply.changed |= self.is_begun();
                return Some(Ok(reply));
            }
            PeerAnswer::Refused(why) => return self.refused(why, term).map(Err),
            PeerAnswer::NoQuorum if !self.is_begun() => return Some(Err(MemberError::NoLeader)),
            PeerAnswer::OutcomeUnknown => self.note_unknown_outcome(term),
            PeerAnswer::HandedOver => self.handed_over = true,
            _ => {}
        }
        None
    }
}

impl Members {
    /// Sends a request to the leader, and retries it with each new leader until its outcome is known.
    pub(crate) async fn change_members(&self, request: MemberRequest) -> Result<MemberAnswer, MemberError> {
        let mut attempts = Attempts::new(request);
        let mut leaders = self.node.leaders(attempts.ends);
        while let Some(leader) = leaders.next().await {
            let started_with = *attempts.first_leader.get_or_insert(leader.id);
            if leader.id != started_with && matches!(attempts.request.change, MemberChange::Lead { to: None }) {
                return self.reply_with_new_leader(&leader, attempts.ends).await;
            }
            let request = attempts.remaining_request();
            let call = PeerCall::Change(request.clone());
            match self.node.ask(&leader, call, attempts.ends, |time_left| self.change(request, time_left)).await {
                Ok(answer) => match attempts.answered(answer, leader.term) {
                    Some(Ok(reply)) => return self.reply_once_visible(reply, &attempts).await,
                    Some(Err(why)) => return Err(why),
                    None => {}
                },
                Err(LinkError::Lost) => attempts.note_unknown_outcome(leader.term),
                Err(LinkError::NotSent) => {}
            }
        }
        Err(if attempts.is_begun() { MemberError::OutcomeUnknown } else { MemberError::NoLeader })
    }

    /// Answers a request for any other leader with success, because another node leads now.
    async fn reply_with_new_leader(&self, leader: &Leader, ends: Instant) -> Result<MemberAnswer, MemberError> {
        // Otherwise it would hand leadership back to a voter with a higher priority.
        let change = MemberChange::Lead { to: Some(leader.id) };
        let choice = MemberRequest { change, if_match: None, wait_ms: 0, force: None };
        let told =
            self.node.ask(leader, PeerCall::Change(choice.clone()), ends, |time_left| self.change(choice, time_left));
        let _may_have_lost_its_term = told.await;
        self.until_shown(leader.id, ends).await?;
        let membership = self.membership_id();
        Ok(MemberAnswer::new(membership, leader.id))
    }

    /// Returns the reply. If the request was for a new leader, it first waits until this node sees that leader.
    async fn reply_once_visible(&self, reply: MemberAnswer, attempts: &Attempts) -> Result<MemberAnswer, MemberError> {
        if attempts.wants_leader() {
            self.until_shown(reply.leader, attempts.ends).await?;
        }
        Ok(reply)
    }

    /// Waits until this node reports `leader` as the leader. A new leader reports itself only after a quorum has
    /// answered it.
    async fn until_shown(&self, leader: NodeId, ends: Instant) -> Result<(), MemberError> {
        while self.node.active_leader().is_none_or(|shown| shown.node_id != leader) {
            if Instant::now() >= ends {
                return Err(MemberError::OutcomeUnknown);
            }
            sleep(LOOK_AGAIN).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lockstead_api::MembershipId;

    fn attempts(change: MemberChange) -> Attempts {
        Attempts::new(MemberRequest { change, if_match: None, wait_ms: 0, force: None })
    }

    fn done(changed: bool) -> PeerAnswer {
        let membership = MembershipId { term: 4, index: 9 };
        let mut answer = MemberAnswer::new(membership, 2);
        answer.changed = changed;
        PeerAnswer::Changed(answer)
    }

    fn membership_changed() -> MemberRefusal {
        MemberRefusal::MembershipChanged { now: MembershipId { term: 4, index: 9 } }
    }

    #[test]
    fn a_membership_that_the_lost_try_may_have_changed_is_no_refusal() {
        let mut attempts = attempts(MemberChange::Remove { id: 3 });
        let at_once = attempts.answered(PeerAnswer::Refused(membership_changed()), 3);
        assert_eq!(at_once, Some(Err(membership_changed().into())));
        attempts.note_unknown_outcome(3);
        let later = attempts.answered(PeerAnswer::Refused(membership_changed()), 4);
        assert_eq!(later, Some(Err(MemberError::OutcomeUnknown)));
    }

    #[test]
    fn what_a_later_term_refuses_was_not_done_by_a_lost_try() {
        let mut attempts = attempts(MemberChange::Promote { id: 3 });
        attempts.note_unknown_outcome(3);
        let why = MemberRefusal::UnknownNode(3);
        let same_term = attempts.answered(PeerAnswer::Refused(why.clone()), 3);
        assert_eq!(same_term, Some(Err(MemberError::OutcomeUnknown)));
        assert_eq!(attempts.answered(PeerAnswer::Refused(why.clone()), 4), Some(Err(why.into())));
    }

    #[test]
    fn a_reply_says_changed_if_this_request_did_it_or_may_have() {
        let changed = |attempts: &mut Attempts, says| match attempts.answered(done(says), 4) {
            Some(Ok(reply)) => reply.changed,
            other => panic!("{other:?}"),
        };
        let mut demoted = attempts(MemberChange::Demote { id: 3 });
        demoted.first_leader = Some(1);
        assert!(!changed(&mut demoted, false), "a leader that was never reached did nothing");
        assert!(changed(&mut demoted, true));
        demoted.note_unknown_outcome(3);
        assert!(changed(&mut demoted, false));
        let mut led = attempts(MemberChange::Lead { to: Some(2) });
        assert_eq!(led.answered(PeerAnswer::HandedOver, 3), None);
        assert!(changed(&mut led, false));
    }
}
