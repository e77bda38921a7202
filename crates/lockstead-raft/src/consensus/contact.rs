//! Who leads and which members answer, as this node knows it, and what its log says of that.
//!
//! Every node asks every other member, whoever leads. So the one that is left of a lost majority knows whom it waits for,
//! and since when. This paces elections and informs people. No vote, grant or read rests on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use lockstead_api::MemberBody;
use lockstead_core::NodeId;
use lockstead_core::units::in_words;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep};

use super::raft::Raft;
use crate::host::millis;
use crate::peer::Dialer;
use crate::types::Member;

/// How long to wait between two rounds of questions.
const ASK_AGAIN: Duration = Duration::from_millis(300);
/// A member that leaves so many questions in a row unanswered is lost. A single one may be missed on a busy machine.
const MISSED_MAX: u32 = 2;

/// What this node knows of one other member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Contact {
    /// When it answered last; before its first answer, when it was asked first.
    answered: Instant,
    missed: u32,
}

impl Contact {
    pub(crate) fn is_lost(self) -> bool {
        self.missed >= MISSED_MAX
    }

    /// How long ago it answered last, in milliseconds.
    pub(crate) fn age_ms(self) -> u64 {
        millis(self.answered.elapsed())
    }
}

/// What this node knows of all other members. All clones are one.
#[derive(Clone, Default)]
pub(crate) struct Contacts(Arc<Mutex<BTreeMap<NodeId, Contact>>>);

impl Contacts {
    pub(crate) fn get(&self) -> BTreeMap<NodeId, Contact> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn is_lost(&self, id: NodeId) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&id).is_some_and(|contact| contact.is_lost())
    }

    /// Asks all members again and again, and logs what changes, until it is dropped.
    pub(crate) async fn keep_asking(self, raft: Raft, dialer: Dialer) {
        let (me, mut diary) = (*raft.node_id(), Diary::default());
        loop {
            let (voters, others) = members(&raft);
            let asked_at = Instant::now();
            let asking = others.iter().map(async |(id, member)| (*id, dialer.is_there(*id, member).await));
            let answers = futures::future::join_all(asking).await;
            let contacts = self.take_in(asked_at, &answers);
            let address = |id| others.iter().find(|(other, _)| *other == id).map_or("", |(_, member)| &member.peer);
            for line in diary.news(me, &voters, &contacts, address) {
                tracing::warn!("{line}");
            }
            sleep(ASK_AGAIN).await;
        }
    }

    fn take_in(&self, asked_at: Instant, answers: &[(NodeId, bool)]) -> BTreeMap<NodeId, Contact> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let contact = |(id, is_there): &(NodeId, bool)| {
            let before = known.get(id).copied().unwrap_or(Contact { answered: asked_at, missed: 0 });
            let missed = Contact { missed: before.missed.saturating_add(1), ..before };
            (*id, if *is_there { Contact { answered: Instant::now(), missed: 0 } } else { missed })
        };
        *known = answers.iter().map(contact).collect();
        known.clone()
    }
}

/// The voters of the membership in force (two sets while it is joint), and all members but this node.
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

/// What the log has said so far: each loss and each return is one line.
#[derive(Debug, Default)]
struct Diary {
    /// Lost members, and when they answered last.
    lost: BTreeMap<NodeId, Instant>,
    no_majority_since: Option<Instant>,
}

impl Diary {
    fn news<'a>(
        &mut self,
        me: NodeId,
        voters: &[BTreeSet<NodeId>],
        contacts: &BTreeMap<NodeId, Contact>,
        address: impl Fn(NodeId) -> &'a str,
    ) -> Vec<String> {
        let mut lines = Vec::new();
        // Whoever is no member any more is not missed.
        self.lost.retain(|id, _| contacts.contains_key(id));
        for (id, contact) in contacts {
            if !contact.is_lost() {
                let away = self.lost.remove(id).map(|since| in_words(millis(since.elapsed())));
                lines.extend(away.map(|away| format!("node {id} is back after {away}")));
            } else if self.lost.insert(*id, contact.answered).is_none() {
                lines.push(format!("lost contact with node {id} ({})", address(*id)));
            }
        }
        let answers = |id: &&NodeId| **id == me || !self.lost.contains_key(id);
        let missing =
            |voters: &BTreeSet<_>| (voters.len() / 2 + 1).saturating_sub(voters.iter().filter(answers).count());
        match (voters.iter().map(missing).max().unwrap_or(0), self.no_majority_since) {
            (0, Some(since)) => {
                self.no_majority_since = None;
                lines.push(format!("majority is back after {}", in_words(millis(since.elapsed()))));
            }
            (missing @ 1.., None) => {
                self.no_majority_since = Some(Instant::now());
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
    use super::*;

    /// Plays rounds of ten seconds each, in which these members do not answer node 1, and gives what its log says.
    async fn log(voters: &[&[NodeId]], others: &[NodeId], rounds: &[&[NodeId]]) -> Vec<Vec<String>> {
        let voters: Vec<BTreeSet<_>> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        let (contacts, mut diary, mut log) = (Contacts::default(), Diary::default(), Vec::new());
        for silent in rounds {
            let answers: Vec<_> = others.iter().map(|id| (*id, !silent.contains(id))).collect();
            let known = contacts.take_in(Instant::now(), &answers);
            log.push(diary.news(1, &voters, &known, |_| "h:1"));
            tokio::time::advance(Duration::from_secs(10)).await;
        }
        log
    }

    const NOTHING: &[&str] = &[];

    #[tokio::test(start_paused = true)]
    async fn each_loss_and_each_return_is_said_once() {
        let said = log(&[&[1, 2, 3]], &[2, 3], &[&[], &[3], &[2, 3], &[2, 3], &[2, 3], &[3], &[3], &[]]).await;
        assert_eq!(said[..2], [NOTHING, NOTHING], "a single miss is none");
        assert_eq!(said[2], ["lost contact with node 3 (h:1)"]);
        let no_majority = "no majority: nothing is granted here until one more node is back";
        assert_eq!(said[3], ["lost contact with node 2 (h:1)", no_majority]);
        assert_eq!(said[4], NOTHING);
        assert_eq!(said[5], ["node 2 is back after 40 s", "majority is back after 20 s"]);
        assert_eq!(said[6..], [NOTHING, &["node 3 is back after 1 min 10 s"]]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_majority_is_that_of_the_voters() {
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
        let (contacts, mut diary, voters) = (Contacts::default(), Diary::default(), [[1, 2, 3].into()]);
        for _ in 0..2 {
            contacts.take_in(Instant::now(), &[(2, true), (3, false)]);
        }
        assert_eq!(diary.news(1, &voters, &contacts.get(), |_| "h:1"), ["lost contact with node 3 (h:1)"]);
        assert_eq!(
            diary.news(1, &[[1, 2].into()], &contacts.take_in(Instant::now(), &[(2, true)]), |_| "h:1"),
            NOTHING
        );
    }
}
