//! `status --wait`: the gate between two steps of a runbook.
//!
//! Right after a restart, the leader still remembers the old process as healthy. So a member counts as back only if it has
//! answered since the wait began. Each node that can be reached from here must also say so itself.
//!
//! A member that is down for good must not block every restart. The operator says so by leaving it out of the endpoints.

use std::time::Duration;

use futures::future::join_all;
use lockstead_client::api::{ClusterAnswer, MemberRole};
use lockstead_client::{CallError, Client, Endpoint};
use tokio::time::{Instant, sleep};

use super::health::health;
use super::views::{ANSWER_TIME_MAX, Views};
use crate::output::{addresses_in, escaped, with_addresses};

const ASK_AGAIN: Duration = Duration::from_millis(250);
/// The cluster must be whole for this long, so that a node which exits right after its start doesn't pass.
const STEADY_FOR: Duration = Duration::from_secs(1);

/// The last views, and the reason why the next node must not go if there is one.
pub(super) type Verdict = (Views, Option<String>);

/// Waits until every member is back, or `wait` is over. A cluster that is whole by then gets the time to prove steady.
pub(super) async fn until_whole(client: &Client, timeout: Duration, wait: Duration) -> Result<Verdict, CallError> {
    let began = Instant::now();
    let mut whole_since = None;
    loop {
        let asked_at = Instant::now();
        let is_last = began.elapsed() >= wait;
        match Views::ask(client, timeout).await {
            Ok(mut views) => {
                views.ask_other_members(client).await;
                let steady_for = whole_since.map(|since| asked_at - since).filter(|length| *length >= STEADY_FOR);
                let obstacle = obstacle(client, &views, steady_for).await;
                if obstacle.as_ref().map_or(steady_for.is_some(), |_| is_last) {
                    return Ok((views, obstacle));
                }
                whole_since = whole_since.or(Some(asked_at)).filter(|_| obstacle.is_none());
            }
            Err(CallError::Unreachable { .. } | CallError::NoQuorum { .. } | CallError::NotUnderstood { .. })
                if began.elapsed() < wait =>
            {
                whole_since = None;
            }
            Err(error) => return Err(error),
        }
        sleep(ASK_AGAIN).await;
    }
}

/// Waits until one node is ready, or `wait` is over.
pub(super) async fn until_ready(client: &Client, endpoint: &Endpoint, wait: Duration) {
    let began = Instant::now();
    while began.elapsed() < wait {
        if client.unready_at(endpoint, ANSWER_TIME_MAX).await.is_ok_and(|reply| reply.outcome.is_none()) {
            return;
        }
        sleep(ASK_AGAIN).await;
    }
}

/// With `silence_max`, each member must have answered the leader within that time.
async fn obstacle(client: &Client, views: &Views, silence_max: Option<Duration>) -> Option<String> {
    let cluster = &views.best.outcome;
    let own_words = join_all(views.replies().map(|(at, reply)| of_node(client, at, &reply.outcome, cluster))).await;
    let of_cluster =
        || (!views.is_sound()).then(|| health(cluster, &views.new_roles, &views.unhealthy, &views.endpoints));
    let left_out = left_out(views);
    let unhealthy = || {
        let member = views.unhealthy.iter().find(|member| !left_out.contains(&member.id))?;
        Some(format!("node {}: {}", member.id, member.message))
    };
    let silent = || {
        let is_late = |ms| silence_max.is_some_and(|max| Duration::from_millis(ms) >= max);
        let mut members = cluster.members.iter().filter(|member| !left_out.contains(&member.id));
        let member = members.find(|it| it.reachable != Some(true) || it.last_contact_ms.is_some_and(is_late))?;
        Some(format!("node {}: it does not answer", member.id))
    };
    let text = of_cluster()
        .or_else(|| own_words.into_iter().flatten().next())
        .or_else(unhealthy)
        .or_else(silent)
        .or_else(|| hidden_from_clients(views))?;
    Some(with_addresses(&escaped(&text), &addresses_in(cluster)))
}

/// The silent members that the gate doesn't wait for.
///
/// There are none unless the endpoints show that the operator means it: all answer, and they lead to every other member.
/// Behind a load balancer, the silent member may be the one that has just been restarted.
pub(super) fn left_out(views: &Views) -> Vec<u64> {
    let cluster = &views.best.outcome;
    let unlisted: Vec<_> = cluster.members.iter().filter(|member| !views.is_at_endpoint(member.id)).collect();
    let are_silent = unlisted.iter().all(|member| member.reachable == Some(false));
    let is_meant = are_silent && views.failures().next().is_none();
    if is_meant && cluster.failures_tolerated > 0 {
        unlisted.iter().map(|member| member.id).collect()
    } else {
        Vec::new()
    }
}

/// A member whose client port is wrong or closed is healthy for its peers. An endpoint that fails may also be that of a
/// removed node, so it counts only while a member can't be reached in any way.
fn hidden_from_clients(views: &Views) -> Option<String> {
    let (endpoint, error) = views.failures().next()?;
    let member = views.best.outcome.members.iter().find(|member| !views.has_answered(member.id))?;
    Some(format!("clients may not reach node {}, because {} fails: {error}", member.id, endpoint.authority()))
}

/// The reason why the node that has sent `own` is not back, in its own words.
async fn of_node(client: &Client, at: &Endpoint, own: &ClusterAnswer, cluster: &ClusterAnswer) -> Option<String> {
    let member = cluster.members.iter().find(|member| member.id == own.node_id && own.cluster_id == cluster.cluster_id);
    let Some(member) = member else {
        return Some(format!("the node at {} is no member: it is new, or has lost its data", at.authority()));
    };
    // A learner is never ready.
    if member.role == MemberRole::Learner {
        return None;
    }
    let why = match client.unready_at(at, ANSWER_TIME_MAX).await {
        Ok(reply) => reply.outcome?,
        Err(error) => error.to_string(),
    };
    Some(format!("node {} is not ready: {why}", member.id))
}
