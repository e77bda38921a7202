//! The endpoints as a client finds them. A cluster can be healthy while its clients can use only one node, or while
//! their endpoints also lead to another cluster.

use std::collections::{BTreeMap, BTreeSet};

use lockstead_client::api::{ClusterAnswer, UnhealthyMember};
use lockstead_client::{CallError, Endpoint, Reply};

use crate::output::escaped;

/// An endpoint, and its view or why it gave none.
pub(super) type Response = (Endpoint, Result<Reply<ClusterAnswer>, CallError>);

/// The faults of the endpoints. By default they have none.
#[derive(Default)]
pub(super) struct Endpoints {
    /// The addresses that belong to another cluster than that of the best view, each with that cluster's id.
    other_clusters: BTreeMap<String, String>,
    given: usize,
    /// How many lead to no member. Those of members that are down don't count: the headline names these members.
    unusable: usize,
    /// How many more nodes clients can lose, if they can't use all of their endpoints.
    spare_max: Option<u64>,
}

impl Endpoints {
    pub(super) fn judge(best: &Reply<ClusterAnswer>, unhealthy: &[UnhealthyMember], all: &[Response]) -> Self {
        let cluster = &best.outcome;
        let faultless = Self { other_clusters: other_clusters(best, all), given: all.len(), ..Self::default() };
        let (mut serving, mut failed) = (BTreeSet::new(), Vec::new());
        for (endpoint, response) in all {
            match response.as_ref().map(|reply| &reply.outcome) {
                Ok(view) if view.cluster_id == cluster.cluster_id => serving.extend(view.leader.map(|_| view.node_id)),
                _ => failed.push(endpoint.authority()),
            }
        }
        // The only endpoint has answered, if only at a later try. It may be a load balancer in front of all nodes.
        if failed.is_empty() || all.len() == 1 {
            return faultless;
        }
        serving.retain(|id| unhealthy.iter().all(|member| member.id != *id));
        let spare_max = u64::try_from(serving.len().saturating_sub(1)).ok();
        Self { unusable: unexplained(&failed, cluster, all), spare_max, ..faultless }
    }

    /// How many more nodes can be lost before clients get no locks.
    pub(super) fn spare(&self, cluster: &ClusterAnswer) -> u64 {
        cluster.failures_tolerated.min(self.spare_max.unwrap_or(u64::MAX))
    }

    /// The part of the headline about endpoints that can't be used, if there are any.
    pub(super) fn trouble(&self) -> Option<String> {
        (self.unusable > 0).then(|| format!("{} OF {} ENDPOINTS CAN'T BE USED", self.unusable, self.given))
    }

    pub(super) fn has_other_clusters(&self) -> bool {
        !self.other_clusters.is_empty()
    }

    /// Names the separate clusters, if there are any, and says what to do.
    pub(super) fn separate_clusters(&self, cluster: &ClusterAnswer) -> Option<String> {
        let own = cluster.cluster_id.as_ref().filter(|_| self.has_other_clusters())?;
        let others: Vec<_> = self.other_clusters.iter().map(|(at, id)| format!("{at} to cluster {id}")).collect();
        Some(escaped(&format!(
            "There are separate clusters: node {} belongs to cluster {own}, but {}. Stop the nodes of the cluster that \
             should not exist, or take these addresses out of the endpoints and the nodes' --join. See \"Separate \
             clusters\" in the runbooks.",
            cluster.node_id,
            others.join(", and ")
        )))
    }
}

/// The other clusters at the endpoints, and those that the nodes have found in their `--join`.
fn other_clusters(best: &Reply<ClusterAnswer>, all: &[Response]) -> BTreeMap<String, String> {
    let replies = all.iter().filter_map(|(endpoint, response)| Some((endpoint, response.as_ref().ok()?)));
    let given =
        replies.clone().filter_map(|(at, reply)| Some((at.authority().to_owned(), reply.outcome.cluster_id.clone()?)));
    let found = replies.map(|(_, reply)| reply).chain([best]).flat_map(|reply| reply.outcome.other_clusters.clone());
    // An endpoint's own answer is newer than what a node has found there, so it comes last.
    let mut clusters: BTreeMap<_, _> = found.chain(given).collect();
    clusters.retain(|_, id| best.outcome.cluster_id.as_ref().is_some_and(|own| own != id));
    clusters
}

/// How many of the `failed` addresses are not those of members that are down.
fn unexplained(failed: &[&str], cluster: &ClusterAnswer, all: &[Response]) -> usize {
    let member_at = |address: &str| cluster.members.iter().find(|member| member.api.eq_ignore_ascii_case(address));
    let members: Vec<_> = failed.iter().filter_map(|address| member_at(address)).collect();
    let running = members.iter().filter(|member| member.reachable != Some(false)).count();
    // A member that is down may be listed under another name, unless it is listed under its own or has answered.
    let is_found = |id| {
        let mut replies = all.iter().filter_map(|(_, response)| response.as_ref().ok());
        members.iter().any(|member| member.id == id) || replies.any(|reply| reply.outcome.node_id == id)
    };
    let down = cluster.members.iter().filter(|member| member.reachable == Some(false) && !is_found(member.id));
    running + (failed.len() - members.len()).saturating_sub(down.count())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::status::example::two_nodes;
    use crate::commands::status::health::health;
    use crate::commands::status::members::NewRoles;

    /// Five voters at `h1:1` to `h5:1`, of which those in `down` are. Each endpoint has the node that answers there.
    #[track_caller]
    fn check(down: &[u64], endpoints: &[(&str, Option<u64>)], expected: &str) {
        let member = |id| {
            let mut member = two_nodes().members[0].clone();
            member.id = id;
            member.api = format!("h{id}:1");
            member.reachable = Some(!down.contains(&id));
            member
        };
        let mut cluster = two_nodes();
        cluster.members = (1..=5).map(member).collect();
        cluster.failures_tolerated = 2 - u64::try_from(down.len()).unwrap();
        let reply = |node_id| {
            let mut view = cluster.clone();
            view.node_id = node_id;
            Reply::new(view, "{}".into())
        };
        let response = |(address, id): &(&str, Option<u64>)| {
            (address.parse().unwrap(), id.map(reply).ok_or(CallError::Unreachable { last: String::new() }))
        };
        let endpoints = Endpoints::judge(&reply(1), &[], &endpoints.iter().map(response).collect::<Vec<_>>());
        assert_eq!(health(&cluster, &NewRoles::new(), &[], &endpoints), expected);
    }

    #[test]
    fn clients_can_lose_all_but_one_of_the_nodes_that_they_can_use() {
        let (one, two, fails) = (("h1:1", Some(1)), ("h2:1", Some(2)), ("h3:1", None));
        check(&[], &[one, two, fails], "1 OF 3 ENDPOINTS CAN'T BE USED, 1 more can be lost");
        check(&[], &[one, ("h2:1", None), fails], "2 OF 3 ENDPOINTS CAN'T BE USED, no more can be lost");
        check(&[], &[one, ("alias:1", Some(1)), fails], "1 OF 3 ENDPOINTS CAN'T BE USED, no more can be lost");
        check(&[5], &[one, two, fails], "node 5 DOES NOT ANSWER, 1 OF 3 ENDPOINTS CAN'T BE USED, 1 more can be lost");
    }

    #[test]
    fn a_node_that_is_down_is_reported_once() {
        for address in ["h3:1", "alias:1"] {
            check(&[3], &[("h1:1", Some(1)), (address, None)], "node 3 DOES NOT ANSWER, no more can be lost");
        }
    }

    #[test]
    fn a_load_balancer_causes_no_alarm() {
        for endpoints in [&[("lb:1", Some(1))][..], &[("lb:1", None)], &[("lb:1", Some(1)), ("lb:2", Some(1))]] {
            check(&[], endpoints, "all nodes answer, 2 more can be lost");
        }
    }
}
