//! Heartbeats and elections at our own pace.
//!
//! openraft uses each of its intervals as a timeout too, so short intervals fail on slow links and disks. [`Timing`]
//! makes them long, and this task sends heartbeats and starts elections sooner. Only a sole voter uses openraft's own
//! election timer.
//!
//! Invariants:
//! 1. Only the moment of an election changes. Every campaign begins with a pre-vote, and openraft checks votes and logs.
//! 2. A follower may end its leader's lease early. So reads must use `ReadIndex`, and never rely on that lease.
//! 3. Votes can't split for ever. Voters may disagree about the order or the length of their turns, and then two of them
//!    campaign together. So the turns after a vote without a winner use only the ids, and begin after a random delay.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lockstead_core::NodeId;
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{Fatal, RaftError};
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use tokio::time::{Instant, sleep};

use super::known_commit::KnownCommit;
use super::leader_contact::LeaderContact;
use super::may_vote::MayVote;
use super::raft::{Raft, member};
use super::roles::RoleChanges;
use super::start_point::StartPoint;
use crate::cluster::timing::Timing;
use crate::cluster::view::PeerView;
use crate::host::{Beat, Entropy};
use crate::metrics::Recent;
use crate::transport::peer::lock;
use crate::types::{CommittedLeaderId, LogId, TypeConfig, Vote};

const LOG: &str = "lockstead_raft::consensus::election";

/// No node has this id.
const NOBODY: NodeId = 0;
/// The interval at which a node without a leader checks whether it is its turn to campaign.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// The longest random delay after a vote without a winner, in percent of a turn. The first is too short to bring the turns
/// of two voters together. It doubles with each further such vote, which parts voters that still share a turn.
const RANDOM_PERCENT_FIRST: u32 = 50;
const RANDOM_PERCENT_MAX: u32 = 400;
const EXPLAIN_AFTER: Duration = Duration::from_secs(4);
const EXPLAIN_AGAIN: Duration = Duration::from_mins(1);

pub(crate) struct Elections {
    pub(crate) raft: Raft,
    pub(crate) roles: RoleChanges,
    pub(crate) beat: Beat,
    pub(crate) timing: Timing,
    pub(crate) leader_contact: LeaderContact,
    pub(crate) may_vote: MayVote,
    pub(crate) known_commit: KnownCommit,
    pub(crate) view: Arc<Mutex<PeerView>>,
    pub(crate) sync_time: Recent,
    pub(crate) start_point: StartPoint,
    pub(crate) stand_back: StandBack,
    pub(crate) entropy: Arc<dyn Entropy>,
}

/// Whether this node leaves elections to the other voters. It still campaigns now and then, because it may be needed
/// after all. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct StandBack(Arc<AtomicBool>);

impl StandBack {
    pub(crate) fn set(&self, stands_back: bool) {
        self.0.store(stands_back, Ordering::SeqCst);
    }

    pub(crate) fn get(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

/// Ends this node's leadership in `term`, so that the followers elect one of themselves.
///
/// openraft has no call for that, and a transfer fails if the successor lacks the last entry. So this node votes
/// for nobody in the next term, which Raft always allows. If it has voted in that term already, nothing changes.
pub(crate) async fn resign(raft: &Raft, term: u64) -> Result<(), RaftError<TypeConfig>> {
    let longest_log = Some(LogId::new(CommittedLeaderId::new(term + 1), 0));
    let leadership_transfer_from = Some(Vote::new_committed(term, *raft.node_id()));
    let request = VoteRequest { vote: Vote::new(term + 1, NOBODY), last_log_id: longest_log, leadership_transfer_from };
    raft.vote(request).await.map(drop)
}

/// Whether a vote was cast for a candidate that is not known to have won.
fn has_no_winner(vote: &Vote) -> bool {
    !vote.committed && vote.leader_id.voted_for != NOBODY
}

impl Elections {
    /// Runs until the future is dropped or openraft has stopped.
    pub(crate) async fn run(mut self) -> Result<(), Fatal<TypeConfig>> {
        loop {
            self.leader_contact.allow_silence(self.timing.silence(self.round_trip_to_leader()));
            if self.leads() {
                self.start_point.note_leading();
                self.raft.trigger().heartbeat().await?;
                // The leader counts its own heartbeat as a call. If it is replaced, its successor then has the usual
                // time to call.
                let _own_call = self.leader_contact.begin_call();
                self.beat.next(self.timing.heartbeat()).await;
            } else if self.leader_contact.time_left().is_zero() {
                self.find_leader().await?;
            } else {
                // A transfer can make this node the leader meanwhile, and the round trip can get shorter.
                tokio::select! {
                    () = sleep(self.leader_contact.time_left().min(Beat::CALM)) => {}
                    change = self.roles.next() => change.ok_or(Fatal::Stopped)?,
                }
            }
        }
    }

    /// Campaigns in turn with the other voters, until this node leads or hears a leader.
    async fn find_leader(&self) -> Result<(), Fatal<TypeConfig>> {
        let (mut known, mut explain_at) = (None, Instant::now() + EXPLAIN_AFTER);
        // The next campaign is this many turns after this moment. The length of a turn follows the latest measurements.
        let (mut turns_from, mut turns) = (Instant::now(), 0);
        let mut needed_at = Instant::now() + self.timing.stand_back();
        let mut random_percent = RANDOM_PERCENT_FIRST;
        while !self.leads() && self.leader_contact.time_left().is_zero() {
            // The vote is read from openraft's state, because the metrics show a vote only once it is synced.
            let (vote, cast) =
                self.raft.with_raft_state(|state| (*state.vote_ref(), state.vote_last_modified())).await?;
            let round_trip = self.round_trip_to_quorum();
            let turn = self.timing.turn(round_trip, self.sync_time.usual());
            let (position, voters) = self.campaign_position(&vote);
            if known.replace(vote) != Some(vote) {
                // A transfer to another node has only one effect here: it ends the lease of the current vote. If the
                // vote has changed meanwhile, the next iteration tries again.
                let _vote_has_changed =
                    self.raft.handle_transfer_leader(TransferLeaderRequest::new(vote, NOBODY, None)).await?;
                // An uncommitted vote means that an election is under way. This node gives it time to finish.
                let is_under_way = has_no_winner(&vote);
                let age = cast.filter(|_| is_under_way).map_or(Duration::MAX, |cast| cast.elapsed());
                let mut first = self.timing.vote().saturating_sub(age) + self.timing.first_turn(round_trip);
                if is_under_way {
                    first += self.random_delay(turn * random_percent / 100);
                    random_percent = RANDOM_PERCENT_MAX.min(random_percent * 2);
                }
                (turns_from, turns) = (Instant::now() + first, position);
            } else if Instant::now() >= turns_from + turn * turns
                && (!self.stand_back.get() || Instant::now() >= needed_at)
                && self.may_vote.votes()
                && self.check_own_log().is_ok()
                && self.leader_contact.time_left().is_zero()
            {
                self.raft.trigger().elect(true).await?;
                (turns_from, turns) = (Instant::now(), voters.max(2));
                needed_at = Instant::now() + self.timing.stand_back();
            }
            if Instant::now() >= explain_at && voters > 0 {
                tracing::warn!(target: LOG, "no leader is elected (term {}): {}", vote.leader_id.term, self.reason());
                explain_at = Instant::now() + EXPLAIN_AGAIN;
            }
            sleep(LOOK_AGAIN).await;
        }
        Ok(())
    }

    fn leads(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state.is_leader()
    }

    /// A candidate votes for itself, so its own log has to pass the same check as that of any other.
    fn check_own_log(&self) -> Result<(), String> {
        self.known_commit.check(self.raft.metrics().borrow_watched().last_log_index.unwrap_or(0))
    }

    fn random_delay(&self, longest: Duration) -> Duration {
        let mut byte = [0];
        self.entropy.fill(&mut byte);
        longest * u32::from(byte[0]) / u32::from(u8::MAX)
    }

    /// Returns this node's position in the order of campaigns, from 0, and the number of voters. Voters campaign in the
    /// order of their priorities and then their ids, except that the previous leader goes last.
    ///
    /// Priorities don't count after a vote without a winner (invariant 3). A node that has restarted doesn't know those of
    /// the voters that are down, so its order may differ from that of the others.
    ///
    /// A node campaigns until the loss of its vote is committed. It comes after all voters, since they leave it no turn.
    fn campaign_position(&self, vote: &Vote) -> (u32, u32) {
        let is_voter = |id: NodeId| self.raft.voter_ids().any(|voter| voter == id);
        let has_led = |id: NodeId| vote.committed && id == vote.leader_id.voted_for;
        let priority = |id: NodeId| if has_no_winner(vote) { 0 } else { lock(&self.view).priority(id) };
        let order = |id: NodeId| (!is_voter(id), has_led(id), Reverse(priority(id)), id);
        let own = order(*self.raft.node_id());
        self.raft.voter_ids().fold((0, 0), |(position, all), id| (position + u32::from(order(id) < own), all + 1))
    }

    /// The usual round trip to a voter, unless it is lost. The last round trips of a lost voter were often slow.
    fn round_trip(&self, id: NodeId) -> Option<Duration> {
        let view = lock(&self.view);
        (!view.is_lost(id)).then(|| view.round_trip(id))
    }

    /// The node that has led last, unless an election has begun since.
    fn last_leader(&self) -> Option<NodeId> {
        let vote = self.raft.server_metrics().borrow_watched().vote;
        vote.committed.then_some(vote.leader_id.voted_for).filter(|id| id != self.raft.node_id())
    }

    fn round_trip_to_leader(&self) -> Duration {
        self.last_leader().and_then(|id| self.round_trip(id)).unwrap_or_else(|| self.round_trip_to_quorum())
    }

    /// The round trip to the nearest quorum without the last leader, since an election needs no other voters. If too few
    /// answer, it is that to the farthest of them.
    fn round_trip_to_quorum(&self) -> Duration {
        let (voters, last_leader) = (self.raft.voter_ids().collect::<Vec<_>>(), self.last_leader());
        let others = voters.iter().filter(|id| Some(**id) != last_leader);
        let mut round_trips: Vec<_> = others.filter_map(|id| self.round_trip(*id)).collect();
        round_trips.sort_unstable();
        round_trips.get(voters.len() / 2).or(round_trips.last()).copied().unwrap_or_default()
    }

    fn reason(&self) -> String {
        let voters = self.raft.voter_ids().count();
        let lost: Vec<_> = self.raft.voter_ids().filter(|id| lock(&self.view).is_lost(*id)).collect();
        let (round_trip, sync) = (self.round_trip_to_quorum(), self.sync_time.usual());
        let measured = format!("round trip {} ms, sync {} ms", round_trip.as_millis(), sync.as_millis());
        if 2 * lost.len() >= voters {
            let addresses: Vec<_> = lost.iter().filter_map(|id| Some(member(&self.raft, *id)?.peer)).collect();
            let errors =
                lost.iter().filter_map(|id| Some(format!(". Node {id}: {}", lock(&self.view).dial_error(*id)?)));
            let (addresses, errors) = (addresses.join(", "), errors.collect::<String>());
            format!("there is no quorum, because nodes {lost:?} of {voters} voters don't answer ({addresses}){errors}")
        } else if let Some(doubt) = self.may_vote.doubt() {
            format!("this node may not vote: {doubt}")
        } else if let Err(why) = self.check_own_log() {
            format!("this node can't lead: {why}. If disks were put back to a snapshot, see the runbook for that")
        } else if round_trip + sync * 2 > self.timing.vote() * 2 / 3 {
            format!("the network or the disk is too slow ({measured}). Raise --election-ms on all nodes")
        } else {
            format!(
                "a quorum answers ({measured}) but does not vote. It may follow a leader that can't reach this node"
            )
        }
    }
}
