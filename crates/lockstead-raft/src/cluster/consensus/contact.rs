//! Probes that find out which members answer this node, and the log lines about lost members.
//!
//! Every node probes every other member, even when there is no leader. So a node that has lost its quorum knows which
//! members are missing, and since when. The results pace elections, count towards a member's health, and tell
//! `members::replace` how long a member has been silent. No vote, grant or read depends on them.
//!
//! A probe opens a connection, with a TLS handshake if there is TLS. So it is left out while the calls of `vitals` show
//! all that it would: the member answers, within its usual round trip, and takes new connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lockstead_api::MemberBody;
use lockstead_core::NodeId;
use lockstead_core::units::in_words;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::raft::Raft;
use crate::host::{Beat, millis};
use crate::transport::peer::{Dialer, lock};
use crate::types::Member;

const LOG: &str = "lockstead_raft::consensus::contact";

/// The interval between two probes of a member.
const PROBE_AGAIN: Duration = Beat::CALM;
/// `vitals` opens a connection to each member every second. This allows for its delays.
const CONNECTION_AGE_MAX: Duration = Duration::from_millis(1_100);
/// If a poll differs by more than this from the usual round trip, probes measure the round trip again.
const ROUND_TRIP_CHANGE_MAX: Duration = Duration::from_millis(10);
/// A member is lost after it misses this many probes in a row. A busy machine may miss a single one.
const MISSED_MAX: u32 = 2;
/// The most callers that are remembered. Members are few, and strangers must not fill the memory.
const CALLERS_MAX: usize = 4_096;

/// This node's contact with one other member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contact {
    /// The time of the member's last answer. Until it has answered, this is the time of the first probe.
    answered: Instant,
    missed: u32,
    /// When the member last answered a poll, and the round trip of that poll.
    poll: Option<(Instant, Duration)>,
    /// The time at which `vitals` last opened a connection to the member.
    connected: Option<Instant>,
}

impl Contact {
    fn new(answered: Instant) -> Self {
        Self { answered, missed: 0, poll: None, connected: None }
    }

    fn answering(self) -> Self {
        Self { answered: Instant::now(), missed: 0, ..self }
    }

    fn takes_connections(self) -> bool {
        self.missed == 0 && self.connected.is_some_and(|at| at.elapsed() <= CONNECTION_AGE_MAX)
    }

    pub(crate) fn is_lost(self) -> bool {
        self.missed >= MISSED_MAX
    }

    /// The time since the member's last answer, in milliseconds.
    pub(crate) fn age_ms(self) -> u64 {
        millis(self.answered.elapsed())
    }
}

/// This node's contact with all other members. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Contacts {
    known: Arc<Mutex<BTreeMap<NodeId, Contact>>>,
    new_poll: Arc<Notify>,
    /// The nodes that have connected to this process.
    callers: Arc<Mutex<BTreeSet<NodeId>>>,
}

impl Contacts {
    pub(crate) fn get(&self) -> BTreeMap<NodeId, Contact> {
        lock(&self.known).clone()
    }

    pub(crate) fn is_lost(&self, id: NodeId) -> bool {
        self.of(id).is_some_and(Contact::is_lost)
    }

    /// Whether a member has answered the last probe.
    pub(crate) fn is_reached(&self, id: NodeId) -> bool {
        self.of(id).is_some_and(|contact| contact.missed == 0)
    }

    pub(crate) fn has_called(&self, id: NodeId) -> bool {
        lock(&self.callers).contains(&id)
    }

    pub(crate) fn note_caller(&self, id: NodeId) {
        let mut callers = lock(&self.callers);
        if callers.len() < CALLERS_MAX {
            callers.insert(id);
        }
    }

    /// Notes that a member has answered a poll on a connection that was open already.
    pub(crate) fn note_poll(&self, id: NodeId, round_trip: Duration) {
        self.update(id, |contact| contact.poll = Some((Instant::now(), round_trip)));
        self.new_poll.notify_waiters();
    }

    /// Notes that a member has answered on a new connection.
    pub(crate) fn note_connection(&self, id: NodeId) {
        self.update(id, |contact| contact.connected = Some(Instant::now()));
    }

    fn update(&self, id: NodeId, change: impl FnOnce(&mut Contact)) {
        lock(&self.known).entry(id).and_modify(change);
    }

    fn of(&self, id: NodeId) -> Option<Contact> {
        lock(&self.known).get(&id).copied()
    }

    /// Whether a probe could tell anything new. That takes a round trip to find out, because only the poll of this same
    /// beat counts. With an earlier poll, a loss would be noticed a beat later.
    async fn needs_probe(&self, id: NodeId, round_trip: Duration) -> bool {
        if !self.of(id).is_some_and(Contact::takes_connections) {
            return true;
        }
        let began = Instant::now();
        let poll = timeout(round_trip + ROUND_TRIP_CHANGE_MAX, async {
            loop {
                let new_poll = self.new_poll.notified();
                match self.of(id).and_then(|contact| contact.poll) {
                    Some((at, took)) if at + ROUND_TRIP_CHANGE_MAX >= began => return took,
                    _ => new_poll.await,
                }
            }
        });
        !poll.await.is_ok_and(|took| took.abs_diff(round_trip) <= ROUND_TRIP_CHANGE_MAX)
    }

    /// Probes all other members and logs the changes, until the future is dropped.
    pub(crate) async fn keep_asking(self, raft: Raft, dialer: Dialer, beat: Beat, has_leader: impl Fn() -> bool) {
        let (me, mut losses) = (*raft.node_id(), LoggedLosses::default());
        loop {
            let (mut voters, others) = members(&raft);
            let asked_at = Instant::now();
            let asking = others.iter().map(async |(id, member)| {
                let needs_probe = self.needs_probe(*id, dialer.round_trip(*id).usual()).await;
                let is_there = !needs_probe || dialer.is_there(*id, member).await;
                // A member that is back must not stay lost until the probe of another has timed out.
                if is_there {
                    let mut known = lock(&self.known);
                    let contact = known.entry(*id).or_insert(Contact::new(asked_at));
                    *contact = contact.answering();
                }
                (*id, is_there)
            });
            let answers = futures::future::join_all(asking).await;
            let contacts = self.record_probes(asked_at, &answers);
            // Probes need new connections. Locks are still granted if only those fail.
            if losses.no_quorum_since.is_none() && has_leader() {
                voters.clear();
            }
            let details = |id| {
                let address = others.iter().find(|(other, _)| *other == id).map_or("", |(_, member)| &member.peer);
                let error = dialer.failure(id).filter(|_| self.is_lost(id));
                error.map_or_else(|| format!("({address})"), |error| format!("({address}): {error}"))
            };
            for line in losses.new_lines(me, &voters, &contacts, details) {
                tracing::warn!(target: LOG, "{line}");
            }
            beat.next(PROBE_AGAIN).await;
        }
    }

    fn record_probes(&self, asked_at: Instant, answers: &[(NodeId, bool)]) -> BTreeMap<NodeId, Contact> {
        let mut known = lock(&self.known);
        let contact = |(id, is_there): &(NodeId, bool)| {
            let before = known.get(id).copied().unwrap_or(Contact::new(asked_at));
            let missed = Contact { missed: before.missed.saturating_add(1), ..before };
            (*id, if *is_there { before.answering() } else { missed })
        };
        *known = answers.iter().map(contact).collect();
        known.clone()
    }
}

/// Returns the voters of the effective membership (two sets while it is joint), and all members except this node.
pub(crate) fn members(raft: &Raft) -> (Vec<BTreeSet<NodeId>>, Vec<(NodeId, Member)>) {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let others = membership.nodes().filter(|(id, _)| *id != raft.node_id());
    (membership.get_joint_config().clone(), others.map(|(id, member)| (*id, member.clone())).collect())
}

/// The members that are known not to answer.
pub(crate) fn silent(members: &[MemberBody]) -> BTreeSet<NodeId> {
    members.iter().filter(|member| member.reachable == Some(false)).map(|member| member.id).collect()
}

/// The losses that are logged already, so that each loss and each return gets only one line.
#[derive(Debug, Default)]
struct LoggedLosses {
    /// The lost members, each with the time of its last answer.
    lost: BTreeMap<NodeId, Instant>,
    no_quorum_since: Option<Instant>,
}

impl LoggedLosses {
    fn new_lines(
        &mut self,
        me: NodeId,
        voters: &[BTreeSet<NodeId>],
        contacts: &BTreeMap<NodeId, Contact>,
        details: impl Fn(NodeId) -> String,
    ) -> Vec<String> {
        let mut lines = Vec::new();
        // A node that was removed from the membership no longer counts as lost.
        self.lost.retain(|id, _| contacts.contains_key(id));
        for (id, contact) in contacts {
            if !contact.is_lost() {
                let away = self.lost.remove(id).map(|since| in_words(millis(since.elapsed())));
                lines.extend(away.map(|away| format!("node {id} is back after {away} {}", details(*id))));
            } else if self.lost.insert(*id, contact.answered).is_none() {
                lines.push(format!("lost contact with node {id} {}", details(*id)));
            }
        }
        let answers = |id: &&NodeId| **id == me || !self.lost.contains_key(id);
        let missing =
            |voters: &BTreeSet<_>| (voters.len() / 2 + 1).saturating_sub(voters.iter().filter(answers).count());
        match (voters.iter().map(missing).max().unwrap_or(0), self.no_quorum_since) {
            (0, Some(since)) => {
                self.no_quorum_since = None;
                lines.push(format!("majority is back after {}", in_words(millis(since.elapsed()))));
            }
            (missing @ 1.., None) => {
                self.no_quorum_since = Some(Instant::now());
                let until =
                    if missing == 1 { "one more node is".to_owned() } else { format!("{missing} more nodes are") };
                lines.push(format!("no majority: nothing is granted here until {until} back"));
            }
            _ => {}
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_probe_is_left_out_only_while_other_calls_show_all_that_it_would() {
        let usual = Duration::from_millis(30);
        let contacts = Contacts::default();
        let needs_probe_beside_poll = async |took| {
            sleep(PROBE_AGAIN).await;
            let poll = async {
                sleep(took).await;
                contacts.note_poll(2, took);
            };
            tokio::join!(contacts.needs_probe(2, usual), poll).0
        };
        contacts.record_probes(Instant::now(), &[(2, true)]);
        for took in [usual * 2, usual / 2, usual] {
            contacts.note_connection(2);
            assert_eq!(needs_probe_beside_poll(took).await, took != usual, "{took:?}");
        }
        sleep(PROBE_AGAIN).await;
        assert!(contacts.needs_probe(2, usual).await, "this beat's poll is missing");
        sleep(CONNECTION_AGE_MAX).await;
        assert!(needs_probe_beside_poll(usual).await, "only old connections may work");
        contacts.note_connection(2);
        contacts.record_probes(Instant::now(), &[(2, false)]);
        assert!(needs_probe_beside_poll(usual).await, "only a probe makes up for a missed one");
    }

    /// Returns the lines that node 1 logs after each probe. Probes are 10 s apart, and each item of `probes` lists the
    /// members that miss one.
    async fn log(voters: &[&[NodeId]], others: &[NodeId], probes: &[&[NodeId]]) -> Vec<Vec<String>> {
        let voters: Vec<BTreeSet<_>> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        let (contacts, mut losses, mut log) = (Contacts::default(), LoggedLosses::default(), Vec::new());
        for silent in probes {
            let answers: Vec<_> = others.iter().map(|id| (*id, !silent.contains(id))).collect();
            let known = contacts.record_probes(Instant::now(), &answers);
            log.push(losses.new_lines(1, &voters, &known, details));
            tokio::time::advance(Duration::from_secs(10)).await;
        }
        log
    }

    fn details(_: NodeId) -> String {
        "(h:1)".to_owned()
    }

    const NOTHING: &[&str] = &[];

    #[tokio::test(start_paused = true)]
    async fn each_loss_and_each_return_is_said_once() {
        let said = log(&[&[1, 2, 3]], &[2, 3], &[&[], &[3], &[2, 3], &[2, 3], &[2, 3], &[3], &[3], &[]]).await;
        assert_eq!(said[..2], [NOTHING, NOTHING], "a single miss is none");
        assert_eq!(said[2], ["lost contact with node 3 (h:1)"]);
        let no_quorum = "no majority: nothing is granted here until one more node is back";
        assert_eq!(said[3], ["lost contact with node 2 (h:1)", no_quorum]);
        assert_eq!(said[4], NOTHING);
        assert_eq!(said[5], ["node 2 is back after 40 s (h:1)", "majority is back after 20 s"]);
        assert_eq!(said[6..], [NOTHING, &["node 3 is back after 1 min 10 s (h:1)"]]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_voters_count_towards_the_quorum() {
        let said = log(&[&[1]], &[9], &[&[9], &[9]]).await;
        assert_eq!(said[1], ["lost contact with node 9 (h:1)"], "a learner");
        let said = log(&[&[1, 2, 3, 4, 5]], &[2, 3, 4, 5], &[&[2, 3], &[2, 3], &[2, 3, 4, 5], &[2, 3, 4, 5]]).await;
        assert_eq!(said[1].len(), 2);
        assert_eq!(said[3].last().unwrap(), "no majority: nothing is granted here until 2 more nodes are back");
        let said = log(&[&[2, 3, 4]], &[2, 3, 4], &[&[2, 3], &[2, 3]]).await;
        assert_eq!(said[1].len(), 3, "node 1 is a learner, and does not count");
        let said = log(&[&[1, 2, 3], &[1, 2]], &[2, 3], &[&[2], &[2]]).await;
        assert_eq!(said[1].len(), 2, "while the voters change, both majorities count");
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_was_removed_is_not_missed() {
        let (contacts, mut losses, voters) = (Contacts::default(), LoggedLosses::default(), [[1, 2, 3].into()]);
        for _ in 0..2 {
            contacts.record_probes(Instant::now(), &[(2, true), (3, false)]);
        }
        assert_eq!(losses.new_lines(1, &voters, &contacts.get(), details), ["lost contact with node 3 (h:1)"]);
        assert_eq!(
            losses.new_lines(1, &[[1, 2].into()], &contacts.record_probes(Instant::now(), &[(2, true)]), details),
            NOTHING
        );
    }
}
