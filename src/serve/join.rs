//! Joining a cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::stream::{FuturesOrdered, StreamExt};
use lockstead_client::api::ClusterAnswer;
use lockstead_client::{Client, Endpoint};
use lockstead_raft::{JoinAs, JoinError, Replica};
use tokio::time::sleep;
use tracing::info;

use super::founder::{ask_all, named_by_joiner};
use super::reach::{self, PeerPorts};
use super::{ASK_TIME_MAX, Addresses};
use crate::output::{Exit, Failure};

pub(super) const PAUSE_FIRST: Duration = Duration::from_millis(100);
pub(super) const PAUSE_LONGEST: Duration = Duration::from_secs(2);

/// The attitude of a joining node to another node that wants to found a cluster. A founder needs the support of all
/// nodes in its list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Founding {
    Support,
    Prevent,
}

/// Asks the cluster of `members` to add this node, until it has done so or refuses for good.
pub(super) async fn join(
    replica: &Replica,
    own: &Addresses,
    members: &[Endpoint],
    join_as: JoinAs,
    founding: Founding,
) -> Result<(), Failure> {
    let (mut pause, mut last, mut ports) = (PAUSE_FIRST, String::new(), PeerPorts::default());
    loop {
        let client = own.client(members);
        let mut why = match once(replica, &client, own, join_as).await? {
            Ok(()) => return Ok(()),
            Err(refused @ JoinError::Refused(_)) => return Err(Failure::new(Exit::IdentityRefused, refused)),
            Err(JoinError::NotYet(why)) => why,
        };
        if !replica.knows_members() && join_as == JoinAs::Voter && founding == Founding::Support {
            // There may be no cluster yet, and its founder waits until this node names it. A learner does not: the
            // founder would count on its vote.
            let responses = ask_all(&client).await;
            let unreachable = ports.why_not_founded(replica.id(), own, &responses).await?;
            replica.name_founder(named_by_joiner(replica.id(), &responses).filter(|_| unreachable.is_none()));
            why = unreachable.unwrap_or(why);
        }
        if why != last {
            info!("not joined yet: {why}");
            last = why;
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_LONGEST);
    }
}

/// Makes one attempt to join. Fails if this node's address is of no use to the members.
pub(super) async fn once(
    replica: &Replica,
    client: &Client,
    own: &Addresses,
    join_as: JoinAs,
) -> Result<Result<(), JoinError>, Failure> {
    let (endpoint, cluster) = match first_member(client, (replica.id(), &own.peer)).await {
        Ok(found) => found,
        Err(why) => return Ok(Err(why)),
    };
    if !replica.knows_members()
        && let Some(why) = reach::why_not_joined(own, endpoint.authority(), &cluster).await?
    {
        return Ok(Err(JoinError::NotYet(why)));
    }
    match peers_in(&cluster, &own.peer) {
        peers if peers.is_empty() => Ok(Err(JoinError::NotYet(format!("{endpoint} has this node's peer address")))),
        peers => Ok(replica.join(&peers, join_as).await),
    }
}

/// The first member that answers, and its view.
async fn first_member<'a>(
    client: &'a Client,
    (own_id, own): (u64, &str),
) -> Result<(&'a Endpoint, ClusterAnswer), JoinError> {
    let mut why = Vec::new();
    // All endpoints are asked at once, so that the timeouts of silent nodes don't add up.
    let asking =
        client.endpoints().iter().map(async |endpoint| (endpoint, client.cluster_at(endpoint, ASK_TIME_MAX).await));
    let mut answers: FuturesOrdered<_> = asking.collect();
    while let Some((endpoint, answer)) = answers.next().await {
        match answer {
            Ok(reply) if reply.outcome.cluster_id.is_none() && reply.outcome.peer == own => {}
            Ok(reply) if reply.outcome.cluster_id.is_none() => {
                why.push(format!("{endpoint} belongs to no cluster yet"));
            }
            // Another host's loopback address may equal this node's. The caller finds that out.
            Ok(reply) if peers_in(&reply.outcome, own).is_empty() && reply.outcome.node_id == own_id => {
                why.push(format!("{endpoint} belongs to no cluster yet"));
            }
            Ok(reply) => return Ok((endpoint, reply.outcome)),
            Err(error) => why.push(error.to_string()),
        }
    }
    Err(JoinError::NotYet(if why.is_empty() { "--join names only this node".to_owned() } else { why.join("; ") }))
}

fn peers_in(cluster: &ClusterAnswer, own: &str) -> Vec<String> {
    if cluster.cluster_id.is_none() {
        return Vec::new();
    }
    let members = cluster.members.iter().map(|member| member.peer.as_str());
    let peers: BTreeSet<_> = members.chain([cluster.peer.as_str()]).filter(|peer| *peer != own).collect();
    peers.into_iter().map(str::to_owned).collect()
}
