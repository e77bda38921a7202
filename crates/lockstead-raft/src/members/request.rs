//! An operator's request on its way to the leader, whoever that is, and back.

use std::time::Duration;

use lockstead_api::{MemberAnswer, MemberChange, MemberError, MemberRefusal, MemberRequest};
use lockstead_core::NodeId;
use tokio::time::{Instant, sleep};

use super::Members;
use crate::host::millis;
use crate::node::Leader;
use crate::peer::{LinkError, PeerAnswer, PeerCall};

/// How much longer than its `wait_ms` a request may take.
const GRACE: Duration = Duration::from_secs(5);
/// How long to wait before this node's own view is looked at once more.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// A request, and what is known of its tries.
struct Tried {
    request: MemberRequest,
    /// When its `wait_ms` are over.
    wait_ends: Instant,
    /// When it is answered at the latest; nobody begins anything for it afterwards.
    ends: Instant,
    /// Who was asked first.
    first_leader: Option<NodeId>,
    /// The newest term in which it was asked for and brought no answer.
    unknown_in: Option<u64>,
    /// A leader handed over for its sake.
    handed_over: bool,
}

impl Tried {
    fn new(request: MemberRequest) -> Self {
        let wait_ends = Instant::now() + Duration::from_millis(request.wait_ms);
        let ends = wait_ends + GRACE;
        Self { request, wait_ends, ends, first_leader: None, unknown_in: None, handed_over: false }
    }

    /// The request with the wait that is left of it.
    fn rest(&self) -> MemberRequest {
        let wait_ms = millis(self.wait_ends.saturating_duration_since(Instant::now()));
        MemberRequest { wait_ms, ..self.request.clone() }
    }

    fn wants_leader(&self) -> bool {
        matches!(self.request.change, MemberChange::Lead { .. })
    }

    /// Something was done, or may have been.
    fn is_begun(&self) -> bool {
        self.unknown_in.is_some() || self.handed_over
    }

    /// What the caller is told of a refusal in `term`; `None` if the next try may tell more.
    ///
    /// A later term than the one that left the request unanswered knows what came of it: what is not in its log then
    /// never will be.
    fn refused(&self, why: MemberRefusal, term: u64) -> Option<MemberError> {
        let settled = self.unknown_in.is_none_or(|unknown_in| unknown_in < term);
        match why {
            MemberRefusal::ChangeInProgress if self.is_begun() => None,
            // It may have been this very request that changed it.
            MemberRefusal::MembershipChanged { .. } if self.unknown_in.is_some() => Some(MemberError::OutcomeUnknown),
            _ if !settled || (self.is_begun() && self.wants_leader()) => Some(MemberError::OutcomeUnknown),
            why => Some(why.into()),
        }
    }

    fn unknown(&mut self, term: u64) {
        self.unknown_in = self.unknown_in.max(Some(term));
    }

    /// Takes what a leader answered in `term`; gives the caller's own answer if that is one.
    fn answered(&mut self, answer: PeerAnswer, term: u64) -> Option<Result<MemberAnswer, MemberError>> {
        match answer {
            PeerAnswer::Changed(reply) => {
                let changed = reply.changed || self.is_begun();
                return Some(Ok(MemberAnswer { changed, ..reply }));
            }
            PeerAnswer::Refused(why) => return self.refused(why, term).map(Err),
            PeerAnswer::NoQuorum if !self.is_begun() => return Some(Err(MemberError::NoLeader)),
            PeerAnswer::OutcomeUnknown => self.unknown(term),
            PeerAnswer::HandedOver => self.handed_over = true,
            _ => {}
        }
        None
    }
}

impl Members {
    /// Carries a request to the leader, and retries it with each new leader until its outcome is known.
    pub(crate) async fn change_members(&self, request: MemberRequest) -> Result<MemberAnswer, MemberError> {
        let mut tried = Tried::new(request);
        let mut leaders = self.node.leaders(tried.ends);
        while let Some(leader) = leaders.next().await {
            let started_with = *tried.first_leader.get_or_insert(leader.id);
            if leader.id != started_with && matches!(tried.request.change, MemberChange::Lead { to: None }) {
                return self.moved_on(&leader, tried.ends).await;
            }
            let request = tried.rest();
            let call = PeerCall::Change(request.clone());
            match self.node.ask(&leader, call, tried.ends, |time_left| self.change(request, time_left)).await {
                Ok(answer) => match tried.answered(answer, leader.term) {
                    Some(Ok(reply)) => return self.once_seen(reply, &tried).await,
                    Some(Err(why)) => return Err(why),
                    None => {}
                },
                Err(LinkError::Lost) => tried.unknown(leader.term),
                Err(LinkError::NotSent) => {}
            }
        }
        Err(if tried.is_begun() { MemberError::OutcomeUnknown } else { MemberError::NoLeader })
    }

    /// Whoever asks for any other leader has got one.
    async fn moved_on(&self, leader: &Leader, ends: Instant) -> Result<MemberAnswer, MemberError> {
        self.until_shown(leader.id, ends).await?;
        let membership = self.membership_id();
        Ok(MemberAnswer { membership, changed: true, leader: leader.id, to_go: None, warning: None })
    }

    /// A change of leader counts once this very node sees it.
    async fn once_seen(&self, reply: MemberAnswer, tried: &Tried) -> Result<MemberAnswer, MemberError> {
        if tried.wants_leader() {
            self.until_shown(reply.leader, tried.ends).await?;
        }
        Ok(reply)
    }

    /// Waits until this node tells others that this one leads: a new leader does not before a majority has answered it.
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

    fn tried(change: MemberChange) -> Tried {
        Tried::new(MemberRequest { change, if_match: None, wait_ms: 0, force: None })
    }

    fn done(changed: bool) -> PeerAnswer {
        let membership = MembershipId { term: 4, index: 9 };
        PeerAnswer::Changed(MemberAnswer { membership, changed, leader: 2, to_go: None, warning: None })
    }

    fn membership_changed() -> MemberRefusal {
        MemberRefusal::MembershipChanged { now: MembershipId { term: 4, index: 9 } }
    }

    #[test]
    fn a_membership_that_the_lost_try_may_have_changed_is_no_refusal() {
        let mut tried = tried(MemberChange::Remove { id: 3 });
        let at_once = tried.answered(PeerAnswer::Refused(membership_changed()), 3);
        assert_eq!(at_once, Some(Err(membership_changed().into())));
        tried.unknown(3);
        let later = tried.answered(PeerAnswer::Refused(membership_changed()), 4);
        assert_eq!(later, Some(Err(MemberError::OutcomeUnknown)));
    }

    #[test]
    fn what_a_later_term_refuses_was_not_done_by_a_lost_try() {
        let mut tried = tried(MemberChange::Promote { id: 3 });
        tried.unknown(3);
        let why = MemberRefusal::UnknownNode(3);
        let same_term = tried.answered(PeerAnswer::Refused(why.clone()), 3);
        assert_eq!(same_term, Some(Err(MemberError::OutcomeUnknown)));
        assert_eq!(tried.answered(PeerAnswer::Refused(why.clone()), 4), Some(Err(why.into())));
    }

    #[test]
    fn a_reply_says_changed_if_this_request_did_it_or_may_have() {
        let changed = |tried: &mut Tried, says| match tried.answered(done(says), 4) {
            Some(Ok(reply)) => reply.changed,
            other => panic!("{other:?}"),
        };
        let mut demoted = tried(MemberChange::Demote { id: 3 });
        demoted.first_leader = Some(1);
        assert!(!changed(&mut demoted, false), "a leader that was never reached did nothing");
        assert!(changed(&mut demoted, true));
        demoted.unknown(3);
        assert!(changed(&mut demoted, false));
        let mut led = tried(MemberChange::Lead { to: Some(2) });
        assert_eq!(led.answered(PeerAnswer::HandedOver, 3), None);
        assert!(changed(&mut led, false));
    }
}
