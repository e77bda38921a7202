//! The nodes' views of their cluster: the best one, and how the others differ from it.

use std::time::Duration;

use futures::future::join_all;
use lockstead_client::api::{ClusterAnswer, MemberBody, UnhealthyMember};
use lockstead_client::{CallError, Client, Endpoint, Reply};

use super::endpoints::{Endpoints, Response};
use super::health::{has_unhealthy_leader, nodes, silent, voters_surely_missing};
use super::members::{NewRoles, new_roles};
use super::{overload, warnings};
use crate::output::escaped;

/// How long a node may take to send its view of the cluster. It answers without asking other nodes.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
/// The same for a member that is not among the endpoints. It is short, because a firewall may hide that member.
const UNLISTED_TIME_MAX: Duration = Duration::from_secs(1);

/// The nodes' views of their cluster.
pub(super) struct Views {
    /// The leader's view if it is available, because only the leader knows the lag of the other members.
    pub(super) best: Reply<ClusterAnswer>,
    /// The members that `best` calls unhealthy, and those that say so of their own disks.
    pub(super) unhealthy: Vec<UnhealthyMember>,
    pub(super) new_roles: NewRoles,
    pub(super) endpoints: Endpoints,
    /// The warning about the certificate with which the nodes were asked.
    pub(super) own_warning: Option<String>,
    all: Vec<Response>,
    /// See [`Views::ask_other_members`].
    unlisted: Vec<Response>,
}

impl Views {
    /// Asks all endpoints at once. If none answers, tries them in turn until `--timeout` is over.
    pub(super) async fn ask(client: &Client, timeout: Duration) -> Result<Self, CallError> {
        let time_max = timeout.min(ANSWER_TIME_MAX);
        let mut all = ask_all(client, client.endpoints(), time_max).await;
        let answers = all.iter().filter_map(|(_, response)| response.as_ref().ok());
        let best = if let Some(reply) = answers.max_by_key(|reply| rank(&reply.outcome)) {
            reply.clone()
        } else {
            let late = client.cluster().await?;
            // The others may be back by now, too.
            all = ask_all(client, client.endpoints(), time_max).await;
            late
        };
        let mut best = of_the_leader(client, &best.outcome, time_max).await.unwrap_or(best);
        let mut unhealthy = best.outcome.unhealthy.clone();
        let replies = all.iter().filter_map(|(_, response)| response.as_ref().ok());
        for own in
            replies.filter(|reply| reply.outcome.cluster_id == best.outcome.cluster_id).filter_map(own_disk_trouble)
        {
            unhealthy.retain(|member| member.id != own.id);
            unhealthy.push(own);
        }
        unhealthy.sort_by_key(|member| member.id);
        adopt_leaders_verdict(&mut best.outcome);
        let endpoints = Endpoints::judge(&best, &unhealthy, &all);
        let new_roles = new_roles(&best.body);
        Ok(Self { new_roles, best, unhealthy, endpoints, own_warning: None, all, unlisted: Vec::new() })
    }

    /// Asks the running members that no endpoint leads to, because only a node itself knows its certificates and its memory.
    pub(super) async fn ask_other_members(&mut self, client: &Client) {
        let cluster = &self.best.outcome;
        let others =
            cluster.members.iter().filter(|member| member.reachable != Some(false) && !self.has_answered(member.id));
        let endpoints = others.filter_map(|member| endpoint_of(member, client.endpoints()));
        let endpoints: Vec<_> = endpoints.filter(|endpoint| !client.endpoints().contains(endpoint)).collect();
        let mut responses = ask_all(client, &endpoints, UNLISTED_TIME_MAX).await;
        responses.retain(|(_, response)| response.as_ref().is_ok_and(|it| it.outcome.cluster_id == cluster.cluster_id));
        self.unlisted = responses;
    }

    /// The nodes that have answered.
    pub(super) fn replies(&self) -> impl Iterator<Item = (&Endpoint, &Reply<ClusterAnswer>)> {
        self.all.iter().chain(&self.unlisted).filter_map(|(at, response)| Some((at, response.as_ref().ok()?)))
    }

    pub(super) fn has_answered(&self, id: u64) -> bool {
        self.replies().any(|(_, reply)| reply.outcome.node_id == id)
    }

    /// Whether a node has answered at one of the given endpoints.
    pub(super) fn is_at_endpoint(&self, id: u64) -> bool {
        self.all.iter().any(|(_, response)| response.as_ref().is_ok_and(|reply| reply.outcome.node_id == id))
    }

    /// The endpoints that have not answered.
    pub(super) fn failures(&self) -> impl Iterator<Item = (&Endpoint, &CallError)> {
        self.all.iter().filter_map(|(at, response)| Some((at, response.as_ref().err()?)))
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let mut lines =
            warnings::lines([&self.best.outcome].into_iter().chain(self.replies().map(|(_, reply)| &reply.outcome)));
        lines.extend(self.own_warning.clone());
        lines
    }

    /// Whether there is one cluster, with a healthy leader and a quorum.
    pub(super) fn is_sound(&self) -> bool {
        self.can_grant() && !self.endpoints.has_other_clusters()
    }

    fn can_grant(&self) -> bool {
        let cluster = &self.best.outcome;
        let is_led = cluster.leader.is_some() && !has_unhealthy_leader(cluster, &self.unhealthy);
        is_led && voters_surely_missing(cluster, &self.new_roles) == 0 && cluster.founders == 0
    }

    pub(super) fn overloads(&self) -> Vec<String> {
        overload::lines(self.replies().map(|(_, reply)| &reply.outcome).chain([&self.best.outcome]))
    }

    /// One line for each endpoint that has a different view, or that does not answer.
    pub(super) fn others(&self) -> String {
        let lines = self.all.iter().filter_map(|(endpoint, response)| match response {
            Ok(reply) => difference(&self.best.outcome, &reply.outcome),
            Err(CallError::Unreachable { last }) => Some(format!("no answer from {}", escaped(last))),
            Err(error) => Some(format!("no answer from {endpoint}: {}", escaped(&error.to_string()))),
        });
        let lines: Vec<_> = lines.collect();
        if lines.is_empty() { String::new() } else { format!("\n\n{}", lines.join("\n")) }
    }
}

async fn ask_all(client: &Client, endpoints: &[Endpoint], time_max: Duration) -> Vec<Response> {
    let asking = endpoints.iter().map(|endpoint| client.cluster_at(endpoint, time_max));
    endpoints.iter().cloned().zip(join_all(asking).await).collect()
}

/// Only a node itself knows that its data is lost. For the others it is silent.
fn own_disk_trouble(reply: &Reply<ClusterAnswer>) -> Option<UnhealthyMember> {
    let view = &reply.outcome;
    view.unhealthy.iter().find(|member| member.id == view.node_id && member.reason == "disk").cloned()
}

/// Marks the members as reachable or not as the leader sees them. The cluster's health depends on that, even if the
/// view came from a follower.
pub(super) fn adopt_leaders_verdict(cluster: &mut ClusterAnswer) {
    for member in &mut cluster.members {
        let answers =
            cluster.vitals.iter().find(|vitals| vitals.id == member.id).and_then(|vitals| vitals.answers_leader);
        if answers.is_some() && answers != member.reachable {
            (member.reachable, member.last_contact_ms) = (answers, None);
        }
    }
}

/// The sort key for views. A leader's view ranks highest, then that of a node that knows a leader, then the newest.
fn rank(cluster: &ClusterAnswer) -> (bool, bool, u64, u64) {
    (cluster.leader == Some(cluster.node_id), cluster.leader.is_some(), cluster.term, cluster.applied)
}

async fn of_the_leader(client: &Client, seen: &ClusterAnswer, time_max: Duration) -> Option<Reply<ClusterAnswer>> {
    let reply = client.cluster_at(&leader_endpoint(seen, client.endpoints())?, time_max).await.ok()?;
    // From here that address may lead somewhere else, as through a tunnel.
    (reply.outcome.cluster_id == seen.cluster_id).then_some(reply)
}

/// The endpoint of a follower's leader.
fn leader_endpoint(seen: &ClusterAnswer, given: &[Endpoint]) -> Option<Endpoint> {
    let leader = seen.leader.filter(|leader| *leader != seen.node_id)?;
    endpoint_of(seen.members.iter().find(|member| member.id == leader)?, given)
}

/// A member's address has no scheme, so it gets that of the `given` endpoints.
fn endpoint_of(member: &MemberBody, given: &[Endpoint]) -> Option<Endpoint> {
    let endpoint: Endpoint = member.api.parse().ok()?;
    Some(if given.iter().any(Endpoint::is_tls) { endpoint.over_tls() } else { endpoint })
}

/// Describes how a node's view differs from the best one.
fn difference(best: &ClusterAnswer, view: &ClusterAnswer) -> Option<String> {
    let node = view.node_id;
    if view.cluster_id != best.cluster_id {
        let other = view
            .cluster_id
            .as_deref()
            .map_or_else(|| "no cluster yet".to_owned(), |id| format!("cluster {}", escaped(id)));
        return Some(format!("node {node} at {} belongs to {other}", escaped(&view.peer)));
    }
    let leader = (view.leader != best.leader).then(|| match view.leader {
        Some(leader) => format!("takes node {leader} for the leader"),
        None => "has not heard from a leader".to_owned(),
    });
    let lost: Vec<_> = silent(view).difference(&silent(best)).copied().collect();
    let lost = (!lost.is_empty()).then(|| format!("gets no answer from {}", nodes(&lost)));
    let differences: Vec<_> = leader.into_iter().chain(lost).collect();
    (!differences.is_empty()).then(|| format!("node {node} {}", differences.join(", and ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::status::example::two_nodes;

    fn seen_by(node_id: u64) -> ClusterAnswer {
        let mut view = two_nodes();
        view.node_id = node_id;
        view
    }

    #[test]
    fn the_leader_is_asked_over_tls_if_the_follower_was() {
        let seen = seen_by(2);
        for (given, expected) in [("https://h2:1", "https://h1:1"), ("h2:1", "http://h1:1")] {
            assert_eq!(leader_endpoint(&seen, &[given.parse().unwrap()]).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn a_node_that_sees_it_differently_says_how() {
        let best = two_nodes();
        assert_eq!(difference(&best, &best), None);
        let mut view = seen_by(3);
        view.leader = None;
        view.members[0].reachable = Some(false);
        assert_eq!(
            difference(&best, &view).unwrap(),
            "node 3 has not heard from a leader, and gets no answer from node 1"
        );
        let mut stranger = seen_by(3);
        stranger.cluster_id = Some("d".into());
        assert_eq!(difference(&best, &stranger).unwrap(), "node 3 at h1:2 belongs to cluster d");
        assert_eq!(nodes(&[2, 3, 4]), "nodes 2, 3 and 4");
    }
}
