//! The headline of `status`: whether the cluster grants locks, and how many more nodes it can lose.

use std::collections::BTreeSet;

use lockstead_client::api::{ClusterAnswer, MemberRole, UnhealthyMember};
use lockstead_core::units::in_words;

use super::endpoints::Endpoints;
use super::members::NewRoles;

/// The one line that an operator looks for first.
pub(super) fn health(
    cluster: &ClusterAnswer,
    new_roles: &NewRoles,
    unhealthy: &[UnhealthyMember],
    endpoints: &Endpoints,
) -> String {
    if endpoints.has_other_clusters() {
        return "SEPARATE CLUSTERS: the same lock can be granted twice".to_owned();
    }
    let ailing: Vec<_> = unhealthy.iter().filter(|member| member.reason != "silent").map(|member| member.id).collect();
    let silent: Vec<_> = silent(cluster).into_iter().filter(|id| !ailing.contains(id)).collect();
    let troubles = [(silent, "DOES NOT ANSWER", "DO NOT ANSWER"), (ailing, "IS NOT HEALTHY", "ARE NOT HEALTHY")];
    let troubles = troubles.iter().filter(|(ids, ..)| !ids.is_empty());
    let troubles: Vec<_> = troubles
        .map(|(ids, one, more)| format!("{} {}", nodes(ids), if ids.len() == 1 { one } else { more }))
        .chain(endpoints.trouble())
        .collect();
    let may_go = match endpoints.spare(cluster) {
        0 => "no more can be lost".to_owned(),
        1 => "1 more can be lost".to_owned(),
        more => format!("{more} more can be lost"),
    };
    match (voters_surely_missing(cluster, new_roles), cluster.leader) {
        (1, _) => "NO MAJORITY: no locks are granted until one more node is back".to_owned(),
        (missing @ 2.., _) => format!("NO MAJORITY: no locks are granted until {missing} more nodes are back"),
        (0, None) => "NO LEADER: no locks are granted or renewed".to_owned(),
        (0, Some(leader)) if has_unhealthy_leader(cluster, unhealthy) => {
            format!("THE LEADER IS NOT HEALTHY: node {leader} may grant no locks, {may_go}")
        }
        (0, Some(_)) if cluster.founders > 0 => {
            let needed = cluster.founders / 2 + 1;
            format!("BEING CREATED: no locks are granted until {needed} of {} nodes have a vote", cluster.founders)
        }
        (0, Some(_)) if cluster.hold_off_ms > 0 => {
            format!("NO LOCKS ARE GRANTED for another {}", in_words(cluster.hold_off_ms))
        }
        (0, Some(_)) if troubles.is_empty() => format!("all nodes answer, {may_go}"),
        (0, Some(_)) => format!("{}, {may_go}", troubles.join(", ")),
    }
}

pub(super) fn has_unhealthy_leader(cluster: &ClusterAnswer, unhealthy: &[UnhealthyMember]) -> bool {
    unhealthy.iter().any(|member| Some(member.id) == cluster.leader)
}

/// Members that do not answer the node whose view this is.
pub(super) fn silent(cluster: &ClusterAnswer) -> BTreeSet<u64> {
    cluster.members.iter().filter(|member| member.reachable == Some(false)).map(|member| member.id).collect()
}

/// How many more voters have to answer for a majority.
pub(crate) fn voters_missing(cluster: &ClusterAnswer) -> usize {
    let voters: Vec<_> = cluster.members.iter().filter(|member| member.role != MemberRole::Learner).collect();
    let answering = voters.iter().filter(|voter| voter.reachable != Some(false)).count();
    if voters.is_empty() { 0 } else { (voters.len() / 2 + 1).saturating_sub(answering) }
}

/// As [`voters_missing`], but 0 if it is not known who votes.
pub(super) fn voters_surely_missing(cluster: &ClusterAnswer, new_roles: &NewRoles) -> usize {
    if new_roles.is_empty() { voters_missing(cluster) } else { 0 }
}

pub(super) fn nodes(ids: &[u64]) -> String {
    let ids: Vec<_> = ids.iter().map(u64::to_string).collect();
    match ids.split_last() {
        Some((last, [])) => format!("node {last}"),
        Some((last, others)) => format!("nodes {} and {last}", others.join(", ")),
        None => "no node".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::status::example::two_nodes;

    #[test]
    fn a_majority_is_more_than_half_of_the_voters() {
        let mut cluster = two_nodes();
        let (there, gone) = (cluster.members[0].clone(), cluster.members[1].clone());
        let mut learner = gone.clone();
        learner.role = MemberRole::Learner;
        for (answering, silent, expected) in
            [(1, 0, 0), (1, 1, 1), (2, 1, 0), (1, 2, 1), (2, 2, 1), (3, 2, 0), (1, 4, 2)]
        {
            let voters = [vec![there.clone(); answering], vec![gone.clone(); silent], vec![learner.clone()]];
            cluster.members = voters.concat();
            assert_eq!(voters_missing(&cluster), expected, "{answering} answer, {silent} do not");
        }
    }
}
