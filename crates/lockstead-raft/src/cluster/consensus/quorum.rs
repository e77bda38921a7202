//! The nodes that answer the leader now, and the check whether they are a quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use lockstead_core::NodeId;
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, timeout};

use super::raft::Raft;

/// A set of voters. More than half of them are a quorum.
pub(crate) type Voters = BTreeSet<NodeId>;

/// The voters of the effective membership. There are two sets while it is joint.
pub(crate) fn voters_in_force(raft: &Raft) -> Vec<Voters> {
    raft.server_metrics().borrow_watched().membership_config.get_joint_config().clone()
}

/// The voters after any change that is under way has finished.
pub(crate) fn coming_voters(raft: &Raft) -> Voters {
    voters_in_force(raft).pop().unwrap_or_default()
}

/// Collects the nodes that answer this leader after the call, including the leader itself. Returns as soon as they are
/// `enough`, or after `time_max`.
pub(crate) async fn answering(raft: &Raft, time_max: Duration, enough: impl Fn(&Voters) -> bool) -> Voters {
    let asked_at = Instant::now();
    let mut metrics = raft.metrics();
    let mut answering = Voters::new();
    let until_enough = async {
        loop {
            {
                let metrics = metrics.borrow_watched();
                let heard = metrics.heartbeat.iter().flatten();
                let fresh = heard.filter(|(_, at)| at.as_ref().is_some_and(|at| at.elapsed() < asked_at.elapsed()));
                answering.extend(fresh.map(|(id, _)| *id));
                answering.insert(metrics.id);
            }
            if enough(&answering) || metrics.changed().await.is_err() {
                return;
            }
        }
    };
    // A timeout is no error: the caller gets the nodes that have answered by then.
    let _in_time = timeout(time_max, until_enough).await;
    answering
}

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
