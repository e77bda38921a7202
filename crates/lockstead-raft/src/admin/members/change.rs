//! The leader's side of a membership change: it checks the request, and then makes the change.

use std::sync::Arc;
use std::time::Duration;

use lockstead_api::{MemberAnswer, MemberChange, MemberRefusal, MemberRequest, MembershipId, ToGo};
use lockstead_core::NodeId;
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Members;
use super::plan::Plan;
use crate::cluster::consensus::{Term, TermLost, answering, coming_voters, member, membership_id};
use crate::cluster::quorum::warning_about;
use crate::transport::peer::PeerAnswer;
use crate::types::{Member, TypeConfig};

/// The longest wait for a change that no operator asked for. The change itself goes on after that time.
pub(super) const CHANGE_TIME_MAX: Duration = Duration::from_secs(4);
/// The longest wait for another change to finish.
pub(super) const TURN_TIME_MAX: Duration = Duration::from_millis(500);
/// The pause between two checks while the leader waits for something, such as a new node or a learner's progress.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// The result of one step of a change. `Err` ends the change early, and holds the answer for the caller.
pub(super) type Step<T> = Result<T, PeerAnswer>;

/// The exclusive right to change the membership. openraft takes one change at a time.
type Turn = tokio::sync::OwnedMutexGuard<()>;

pub(super) fn refuse<T>(refusal: MemberRefusal) -> Step<T> {
    Err(PeerAnswer::Refused(refusal))
}

impl Members {
    /// Decides and makes a change, if this node leads.
    pub(crate) async fn change(&self, request: MemberRequest, time_left: Duration) -> PeerAnswer {
        let ends = Instant::now() + time_left;
        self.try_change(&request, ends).await.map_or_else(|answer| answer, PeerAnswer::Changed)
    }

    /// Confirms leadership with a quorum, and decides. If the request was refused or changed nothing, it confirms
    /// leadership again. Such an answer rests only on this leader's own view, which may be wrong if it was deposed
    /// meanwhile.
    async fn try_change(&self, request: &MemberRequest, ends: Instant) -> Step<MemberAnswer> {
        self.check_force(request)?;
        let mut term = Term::current(&self.node.raft).ok_or(PeerAnswer::NotLeader)?;
        self.check_leadership(ends).await?;
        let decided = self.decide(request, &mut term, ends).await;
        let rests_on_own_view = match &decided {
            Ok(reply) => !reply.changed,
            Err(answer) => matches!(answer, PeerAnswer::Refused(_)),
        };
        if rests_on_own_view {
            self.check_leadership(ends).await?;
            term.check()?;
        }
        decided
    }

    async fn decide(&self, request: &MemberRequest, term: &mut Term, ends: Instant) -> Step<MemberAnswer> {
        let wait_ends = Instant::now() + Duration::from_millis(request.wait_ms);
        let mut newcomer = None;
        match &request.change {
            MemberChange::Lead { to } => return self.lead(request, *to, term, ends).await,
            MemberChange::EndHoldOff => return self.end_hold_off(request, term, ends).await,
            MemberChange::Add { id, peer, api } => {
                if member(&self.node.raft, *id).is_none() {
                    self.check_match(request)?;
                    // With `if_match`, no lost member is replaced, because its removal would change the membership that
                    // the caller expects.
                    if self.node.config.replaces_lost && request.if_match.is_none() {
                        self.remove_lost_member(*id, peer, api, term, ends).await?;
                    }
                    self.check_addresses(*id, (peer, api))?;
                }
                newcomer = term.while_leading(self.newcomer(*id, peer, api, wait_ends.min(ends))).await??;
            }
            MemberChange::Promote { id } => {
                term.while_leading(self.check_caught_up(*id, request, wait_ends.min(ends))).await??;
            }
            MemberChange::Move { id, peer, .. } => term.while_leading(self.check_move_target(*id, peer)).await??,
            MemberChange::Remove { .. } | MemberChange::Demote { .. } => {}
        }
        let changed = self.in_turn(request, newcomer, ends).await?;
        let to_go = match request.change {
            MemberChange::Add { id, .. } => {
                let to_go = term.while_leading(self.progress(id, wait_ends.min(ends))).await.ok().flatten();
                self.check_not_retired(id)?;
                to_go
            }
            _ => None,
        };
        Ok(self.reply(changed, to_go))
    }

    /// Hands over leadership. Success is reported by the node that took the request, once it sees the new leader. It
    /// repeats the request to that leader, which so learns that it was chosen.
    async fn lead(
        &self,
        request: &MemberRequest,
        to: Option<NodeId>,
        term: &Term,
        ends: Instant,
    ) -> Step<MemberAnswer> {
        if to == Some(self.node.id()) {
            self.node.elector().preference.note_operators_choice(term.number());
            return Ok(self.reply(false, None));
        }
        self.check_match(request)?;
        Err(self.hand_over_to(to, ends).await)
    }

    /// Asks the leader's task to end the hold-off, and waits until the table shows that it is over.
    async fn end_hold_off(&self, request: &MemberRequest, term: &mut Term, ends: Instant) -> Step<MemberAnswer> {
        let is_over = || self.node.machine.with(|state| state.table.hold_off_end().is_none());
        let (over, held) =
            self.node.machine.with(|state| (state.table.hold_off_end().is_none(), state.table.live_records()));
        match (over, held) {
            (true, _) => return Ok(self.reply(false, None)),
            (false, 0) => self.check_match(request)?,
            (false, _) => return refuse(MemberRefusal::LocksHeld),
        }
        let ended = async {
            self.leader.end_hold_off().await?;
            while !is_over() {
                sleep(LOOK_AGAIN).await;
            }
            Some(())
        };
        match timeout_at(ends, term.while_leading(ended)).await {
            Ok(Ok(Some(()))) => Ok(self.reply(true, None)),
            // The end of the hold-off may have reached the log even so.
            Ok(Ok(None) | Err(TermLost)) | Err(_) => Err(PeerAnswer::OutcomeUnknown),
        }
    }

    pub(super) fn reply(&self, changed: bool, to_go: Option<ToGo>) -> MemberAnswer {
        let warning = warning_about(self.node.raft.voter_ids().count());
        let mut answer = MemberAnswer::new(self.membership_id(), self.node.id());
        answer.changed = changed;
        answer.to_go = to_go;
        answer.warning = warning;
        answer
    }

    pub(super) fn membership_id(&self) -> MembershipId {
        let metrics = self.node.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        membership_id(&metrics.membership_config).unwrap_or(MembershipId { term: 0, index: 0 })
    }

    /// The timeout of a call to another member.
    pub(super) fn answer_time_max(&self) -> Duration {
        self.node.timing.answer()
    }

    // ---- checks before a change

    fn check_force(&self, request: &MemberRequest) -> Step<()> {
        match (request.force, self.node.identity.cluster_id()) {
            (Some(said), Some(mine)) if said != mine => refuse(MemberRefusal::WrongCluster(mine)),
            _ => Ok(()),
        }
    }

    /// Confirms that a quorum follows this node, and that it has applied every committed entry. Only then does it know
    /// all node ids that were ever used.
    pub(super) async fn check_leadership(&self, ends: Instant) -> Step<()> {
        let time_max = self.node.timing.contact().min(ends.saturating_duration_since(Instant::now()));
        let is_led_here = || self.node.leader_id() == Some(self.node.id());
        let led = async {
            // A leader that was paused may not have heard of its successor yet, so a failure is retried.
            while self.node.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_err() {
                if !is_led_here() {
                    return false;
                }
                sleep(LOOK_AGAIN).await;
            }
            true
        };
        match timeout(time_max, led).await {
            Ok(true) => Ok(()),
            _ if is_led_here() => Err(PeerAnswer::NoQuorum),
            _ => Err(PeerAnswer::NotLeader),
        }
    }

    fn check_match(&self, request: &MemberRequest) -> Step<()> {
        let now = self.membership_id();
        match request.if_match {
            Some(meant) if meant != now => refuse(MemberRefusal::MembershipChanged { now }),
            _ => Ok(()),
        }
    }

    /// Refuses a node that is not a member. It may have been removed while this request waited for it.
    fn check_member(&self, id: NodeId) -> Step<()> {
        member(&self.node.raft, id).map(drop).ok_or(PeerAnswer::Refused(MemberRefusal::UnknownNode(id)))
    }

    pub(super) async fn check_caught_up(&self, id: NodeId, request: &MemberRequest, ends: Instant) -> Step<()> {
        self.check_member(id)?;
        if coming_voters(&self.node.raft).contains(&id) {
            return Ok(());
        }
        self.check_match(request)?;
        let goal = self.node.raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        let ends = ends.max(Instant::now() + self.answer_time_max() / 2);
        while !self.is_heard(id).await {
            self.wait_for_learner(id, ends, "does not answer").await?;
        }
        while self.matched(id).is_none_or(|matched| matched < goal) || !self.has_complete_table(id).await {
            self.wait_for_learner(id, ends, "lacks part of the log").await?;
        }
        Ok(())
    }

    /// Pauses before the next check of a learner. Refuses the promotion if there is no time for another check.
    async fn wait_for_learner(&self, id: NodeId, ends: Instant, why: &str) -> Step<()> {
        self.check_member(id)?;
        if Instant::now() + LOOK_AGAIN > ends {
            return refuse(MemberRefusal::NotCaughtUp {
                text: format!("{} {why}", self.node.named(id)),
                to_go: self.to_go(id),
            });
        }
        sleep(LOOK_AGAIN).await;
        Ok(())
    }

    async fn is_heard(&self, id: NodeId) -> bool {
        answering(&self.node.raft, self.answer_time_max() / 2, |answering| answering.contains(&id)).await.contains(&id)
    }

    async fn has_complete_table(&self, id: NodeId) -> bool {
        self.eligibility_of(id).await.is_some_and(|eligibility| eligibility.complete)
    }

    // ---- making a change

    /// Makes the requested change once no other change is under way. Returns whether there was anything to do.
    pub(super) async fn in_turn(&self, request: &MemberRequest, newcomer: Option<Member>, ends: Instant) -> Step<bool> {
        let planned = || match self.plan(request, newcomer.clone())? {
            Some(plan) => self.check_match(request).map(|()| Some(Plan { forced: request.force.is_some(), ..plan })),
            None => Ok(None),
        };
        self.in_turn_with(ends, planned).await
    }

    /// Makes the change that `plan` returns, once no other change is under way. Returns whether there was anything to
    /// do.
    ///
    /// A change that a former leader left half done is finished first, so that `plan` never starts from a joint
    /// membership.
    pub(super) async fn in_turn_with(&self, ends: Instant, plan: impl FnOnce() -> Step<Option<Plan>>) -> Step<bool> {
        let turn = timeout(TURN_TIME_MAX, Arc::clone(&self.turn).lock_owned()).await;
        let Ok(turn) = turn else { return refuse(MemberRefusal::ChangeInProgress) };
        let turn = match self.unfinished_change() {
            Some(rest) => {
                let turn = self.make(rest, turn, ends).await?;
                tracing::info!("finished a change of the members that the last leader had begun");
                turn
            }
            None => turn,
        };
        let Some(plan) = plan()? else { return Ok(false) };
        if !plan.forced {
            self.check_quorum(&plan).await?;
        }
        self.make(plan, turn, ends).await.map(|_turn| true)
    }

    /// Makes a change while it holds `turn`, and returns `turn` for the next change.
    async fn make(&self, plan: Plan, turn: Turn, ends: Instant) -> Step<Turn> {
        let me = self.node.id();
        if !plan.voters.contains(&me) || (plan.away == Some(me) && !plan.forced) {
            // The change would take this leader away, so it hands over. The request is then sent to its successor.
            drop(turn);
            return match self.best_successor().await {
                Ok(successor) => Err(self.transfer(successor, ends).await),
                Err(refusal) => refuse(refusal),
            };
        }
        if Instant::now() >= ends {
            return Err(PeerAnswer::NoQuorum);
        }
        tracing::info!("updating the list of members: {}", plan.description(&self.node));
        let before = self.membership_id();
        // A change may take two steps. It runs in a task of its own, so that it finishes even if the caller stops
        // waiting.
        let raft = self.node.raft.clone();
        let made = self.node.tasks.spawn(async move { plan.commit(&raft).await.map(|()| turn) });
        match timeout_at(ends, made).await {
            Ok(Ok(Ok(turn))) => Ok(turn),
            // The error is trusted only if the membership is unchanged. Otherwise the first of two steps may have been
            // made.
            Ok(Ok(Err(why))) if self.membership_id() == before => Err(answer_for_error(&why)),
            Ok(Ok(Err(_)) | Err(_)) | Err(_) => Err(PeerAnswer::OutcomeUnknown),
        }
    }

    // ---- a node's progress

    /// Waits until the node has caught up, until it is no longer a member, or until `ends`. Returns how much of the log
    /// it still lacks.
    async fn progress(&self, id: NodeId, ends: Instant) -> Option<ToGo> {
        loop {
            let to_go = self.to_go(id);
            if to_go.is_none_or(|to_go| to_go.entries == 0) || Instant::now() + LOOK_AGAIN > ends {
                return to_go;
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    pub(super) fn to_go(&self, id: NodeId) -> Option<ToGo> {
        let last = self.node.raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        let entries = last.saturating_sub(self.matched(id).unwrap_or(0));
        let (tail_entries, tail_bytes) = self.node.log.tail_stats();
        let bytes = entries.saturating_mul(tail_bytes.checked_div(tail_entries).unwrap_or(0));
        member(&self.node.raft, id).map(|_| ToGo::new(entries, bytes))
    }
}

impl From<TermLost> for PeerAnswer {
    fn from(_: TermLost) -> Self {
        Self::NotLeader
    }
}

/// Translates openraft's error from a membership change into the answer for the caller.
fn answer_for_error(why: &RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> PeerAnswer {
    match why {
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => PeerAnswer::NotLeader,
        RaftError::APIError(ClientWriteError::ChangeMembershipError(why)) => PeerAnswer::Refused(match why {
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => {
                MemberRefusal::ChangeInProgress
            }
            ChangeMembershipError::LearnerNotFound(missing) => MemberRefusal::UnknownNode(missing.node_id),
            ChangeMembershipError::EmptyMembership(_)
            | ChangeMembershipError::UnsupportedMembershipTransition(_)
            | ChangeMembershipError::UnprovenReadWriteIntersection(_)
            | ChangeMembershipError::WriteVoterWithoutReceiveLogs(_)
            | ChangeMembershipError::UserDefined(_)
            | ChangeMembershipError::NodeMetadataChanged(_) => MemberRefusal::WouldLoseQuorum(why.to_string()),
        }),
        RaftError::APIError(ClientWriteError::PreconditionFailed(_) | ClientWriteError::LogEntryDiscarded(_))
        | RaftError::Fatal(_) => PeerAnswer::OutcomeUnknown,
    }
}
