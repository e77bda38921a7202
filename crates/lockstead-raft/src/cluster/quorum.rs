//! Sets of voters, and their quorums.

use std::collections::BTreeSet;

use lockstead_core::NodeId;

/// A set of voters. More than half of them are a quorum.
pub(crate) type Voters = BTreeSet<NodeId>;

/// Whether the nodes that answer include a quorum of each of these sets.
pub(crate) fn are_quorums(sets: &[Voters], answering: &Voters) -> bool {
    sets.iter().all(|voters| 2 * voters.intersection(answering).count() > voters.len())
}

/// Returns a warning if the number of voters is even.
pub(crate) fn warning_about(voters: usize) -> Option<String> {
    let even = voters.is_multiple_of(2);
    even.then(|| match voters {
        2 => "2 voters: the loss of either stops the cluster; 3 tolerate one".to_owned(),
        _ => format!("{voters} voters tolerate no more failures than {}", voters - 1),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(sets: &[&[NodeId]], answering: &[NodeId], expected: bool) {
        let sets: Vec<Voters> = sets.iter().map(|set| set.iter().copied().collect()).collect();
        assert_eq!(are_quorums(&sets, &answering.iter().copied().collect()), expected, "{sets:?} {answering:?}");
    }

    #[test]
    fn a_quorum_is_more_than_half_of_each_set() {
        check(&[&[1, 2, 3]], &[1, 2], true);
        check(&[&[1, 2, 3]], &[1], false);
        check(&[&[1, 2]], &[1], false);
        check(&[&[1, 2, 3, 4]], &[1, 2], false);
        check(&[&[1, 2, 3], &[1, 3]], &[1, 2], false);
        check(&[&[1, 2, 3], &[1, 2]], &[1, 2, 9], true);
    }

    #[test]
    fn an_even_number_of_voters_gets_a_warning() {
        assert_eq!(warning_about(1), None);
        assert_eq!(warning_about(3), None);
        assert!(warning_about(2).unwrap().contains("either"));
        assert!(warning_about(4).unwrap().contains("no more failures than 3"));
    }
}
