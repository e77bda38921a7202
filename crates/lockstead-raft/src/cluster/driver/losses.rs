//! The log lines about members that are lost or back, and about the majority.

use std::collections::{BTreeMap, BTreeSet};

use lockstead_core::NodeId;
use lockstead_core::units::in_words;
use tokio::time::Instant;

use crate::cluster::node::Node;
use crate::cluster::quorum::Voters;
use crate::cluster::view::Contact;
use crate::host::millis;
use crate::types::Member;

/// The losses that are logged already, so that each loss and each return gets only one line.
#[derive(Debug, Default)]
pub(super) struct LoggedLosses {
    /// The lost members, each with the time of its last answer.
    lost: BTreeMap<NodeId, Instant>,
    no_quorum_since: Option<Instant>,
}

impl LoggedLosses {
    pub(super) fn log_changes(&mut self, node: &Node, voters: &[Voters], others: &[(NodeId, Member)]) {
        // Probes need new connections. Locks are still granted if only those fail.
        let has_quorum = self.no_quorum_since.is_none() && node.active_leader().is_some();
        let voters = if has_quorum { &[] } else { voters };
        let contacts = node.view().contacts().collect();
        let details = |id| {
            let address = others.iter().find(|(other, _)| *other == id).map_or("", |(_, member)| &member.peer);
            node.view().why_lost(id).map_or_else(|| format!("({address})"), |error| format!("({address}): {error}"))
        };
        for line in self.new_lines(node.id(), voters, &contacts, details) {
            tracing::warn!("{line}");
        }
    }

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
    use std::time::Duration;

    use super::*;
    use crate::cluster::view::PeerView;
    use crate::cluster::view::tests::start;

    fn probe(view: &mut PeerView, answers: &[(NodeId, bool)]) -> BTreeMap<NodeId, Contact> {
        view.note_probes(&answers.iter().copied().collect(), Instant::now(), Instant::now());
        view.contacts().collect()
    }

    /// Returns the lines that node 1 logs after each probe. Probes are 10 s apart, and each item of `probes` lists the
    /// members that miss one.
    async fn log(voters: &[&[NodeId]], others: &[NodeId], probes: &[&[NodeId]]) -> Vec<Vec<String>> {
        let voters: Vec<BTreeSet<_>> = voters.iter().map(|set| set.iter().copied().collect()).collect();
        let (mut view, mut losses, mut log) = (start().0, LoggedLosses::default(), Vec::new());
        for silent in probes {
            let answers: Vec<_> = others.iter().map(|id| (*id, !silent.contains(id))).collect();
            let known = probe(&mut view, &answers);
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
        let (mut view, mut losses, voters) = (start().0, LoggedLosses::default(), [[1, 2, 3].into()]);
        for _ in 0..2 {
            probe(&mut view, &[(2, true), (3, false)]);
        }
        assert_eq!(
            losses.new_lines(1, &voters, &view.contacts().collect(), details),
            ["lost contact with node 3 (h:1)"]
        );
        assert_eq!(losses.new_lines(1, &[[1, 2].into()], &probe(&mut view, &[(2, true)]), details), NOTHING);
    }
}
