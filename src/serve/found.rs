//! Founding a cluster: all founders are started alike, and one of them founds it.
//!
//! Each node looks at all addresses of its own list. Once all of them have answered as empty nodes, it names the one with
//! the lowest id as the founder. That node founds the cluster once all others name it, and they join it.
//!
//! Invariant: founders never make two clusters that both grant locks, even if some lists lack a node. (Lists without a
//! common node do make two.) A node names one founder at a time, a founder needs all others in its list to name it, and
//! its cluster grants nothing until more than half of them vote.

use std::time::Duration;

use lockstead_client::api::ClusterAnswer;
use lockstead_client::{Client, Endpoint};
use lockstead_raft::{JoinAs, JoinError, Replica};
use tokio::time::sleep;
use tracing::info;

use super::{ASK, Addresses, join};
use crate::exit::{Exit, Failure, say};

const POLL: Duration = Duration::from_millis(50);

/// What one address says.
struct Said {
    address: String,
    /// Or why there is no answer.
    answer: Result<ClusterAnswer, String>,
}

/// What a founder does next.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    Found,
    /// There is a cluster already.
    Join,
    Wait {
        /// Whom it names meanwhile.
        founder: Option<u64>,
        why: String,
    },
}

/// Founds a cluster with all `founders`, or joins the one that is there.
pub(super) async fn found_or_join(replica: &Replica, own: &Addresses, founders: &[Endpoint]) -> Result<(), Failure> {
    if founders.is_empty() {
        return found(replica, 1).await;
    }
    let (mut last, count) = (String::new(), u64::try_from(founders.len()).unwrap_or(u64::MAX));
    let mut pause = join::PAUSE_FIRST;
    loop {
        let client = own.client(founders);
        let why = match next((replica.id(), &own.peer), &ask_all(&client).await) {
            Next::Found => return found(replica, count).await,
            Next::Join => match join::once(replica, &client, own, JoinAs::Voter).await {
                Ok(()) => return Ok(()),
                Err(refused @ JoinError::Refused(_)) => return Err(Failure::new(Exit::IdentityRefused, refused)),
                Err(JoinError::NotYet(why)) => {
                    pause = (pause * 2).min(join::PAUSE_LONGEST);
                    format!("not joined yet: {why}")
                }
            },
            Next::Wait { founder, why } => {
                replica.name_founder(founder);
                pause = POLL;
                format!("no cluster yet: {why}")
            }
        };
        if why != last {
            info!("{why}");
            last = why;
        }
        sleep(pause).await;
    }
}

async fn found(replica: &Replica, founders: u64) -> Result<(), Failure> {
    if founders == 1 {
        say(
            "creating a cluster of this node alone. If it belonged to a cluster and lost its data, stop it, and start it \
             with --join and the addresses of the other nodes",
        );
    }
    let begun = replica.found(founders).await.map_err(|error| Failure::new(Exit::IdentityRefused, error))?;
    info!("this node created cluster {}", begun.cluster_id);
    Ok(())
}

/// Waits until all others have answered as empty nodes: one that goes on from a backup founds the cluster, whatever its
/// id is.
pub(super) async fn until_all_are_empty(
    replica: &Replica,
    own: &Addresses,
    others: &[Endpoint],
) -> Result<(), Failure> {
    let mut last = String::new();
    loop {
        let said = ask_all(&own.client(others)).await;
        if let Some(why) = why_not_restored((replica.id(), &own.peer), &said) {
            return Err(Failure::new(Exit::IdentityRefused, format!("nothing was restored: {why}")));
        }
        let Some(why) = said.iter().find_map(silent) else { return Ok(()) };
        if why != last {
            info!("nothing is restored yet: {why}");
            last = why;
        }
        sleep(POLL).await;
    }
}

async fn ask_all(client: &Client) -> Vec<Said> {
    let asking = client.endpoints().iter().map(async |endpoint| {
        let answer = client.cluster_at(endpoint, ASK).await;
        let answer = answer.map(|reply| reply.outcome).map_err(|error| error.to_string());
        Said { address: endpoint.authority().to_owned(), answer }
    });
    futures::future::join_all(asking).await
}

fn silent(said: &Said) -> Option<String> {
    said.answer.as_ref().err().map(|why| {
        format!(
            "waiting for {}, which doesn't answer ({why}). Check that this node runs, and that --join has the right address",
            said.address
        )
    })
}

fn next((id, peer): (u64, &str), all: &[Said]) -> Next {
    let others: Vec<(&str, &ClusterAnswer)> =
        all.iter().filter_map(|said| Some((said.address.as_str(), said.answer.as_ref().ok()?))).collect();
    if others.iter().any(|(_, other)| other.cluster_id.is_some()) {
        return Next::Join;
    }
    if let Some(why) = all.iter().find_map(silent) {
        return Next::Wait { founder: None, why };
    }
    for (at, (address, other)) in others.iter().enumerate() {
        if let Some((before, twin)) = others[..at].iter().find(|(_, before)| before.node_id == other.node_id) {
            let why = if twin.peer == other.peer {
                format!("{before} and {address} are the same node: --join has to name each node once")
            } else {
                let shared = other.node_id;
                format!("{before} and {address} both have the id {shared}: give each its own --node-id, or none")
            };
            return Next::Wait { founder: None, why };
        }
    }
    if !others.iter().any(|(_, other)| (other.node_id, other.peer.as_str()) == (id, peer)) {
        let why = "--join has to name all nodes of the new cluster, this one included".to_owned();
        return Next::Wait { founder: None, why };
    }
    let founder = others.iter().min_by_key(|(_, other)| other.node_id);
    let Some((address, founder)) = founder.filter(|_| others.len() > 1) else {
        // One name for all of them would let each found a cluster of its own.
        let why = "--join names only this node: list all nodes there, the same on each machine".to_owned();
        return Next::Wait { founder: None, why };
    };
    let founder = founder.node_id;
    if founder != id {
        let why = format!("waiting for node {founder} at {address} to create the cluster");
        return Next::Wait { founder: Some(founder), why };
    }
    let undecided = others.iter().find(|(_, other)| other.node_id != id && other.founder != Some(id));
    let Some((address, other)) = undecided else { return Next::Found };
    let why = match other.founder {
        None => format!("waiting until {address} has heard from all other nodes"),
        Some(named) => format!("{address} wants node {named} to create it: does its --join name the same nodes?"),
    };
    Next::Wait { founder: Some(id), why }
}

fn why_not_restored((id, peer): (u64, &str), all: &[Said]) -> Option<String> {
    let others = all.iter().filter_map(|said| Some((said.address.as_str(), said.answer.as_ref().ok()?)));
    let others: Vec<_> = others.filter(|(_, other)| (other.node_id, other.peer.as_str()) != (id, peer)).collect();
    let lowest = others.iter().map(|(_, other)| other.node_id).chain([id]).min();
    others.into_iter().find_map(|(address, other)| match &other.cluster_id {
        Some(cluster) => Some(format!("{address} belongs to cluster {cluster} already")),
        // One with the lowest id may just be a founder that waits in vain.
        None if other.founder == Some(other.node_id) && lowest != Some(other.node_id) => {
            Some(format!("{address} is about to restore, too: give --restore to one node only"))
        }
        None => None,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn answer(node_id: u64, peer: String, cluster_id: Option<String>, founder: Option<u64>) -> ClusterAnswer {
        ClusterAnswer { cluster_id, node_id, peer, founder, ..ClusterAnswer::default() }
    }

    fn empty(id: u64, founder: Option<u64>) -> ClusterAnswer {
        answer(id, format!("p{id}"), None, founder)
    }

    fn said(answers: &[(&str, Result<ClusterAnswer, &str>)]) -> Vec<Said> {
        let said = |(address, answer): &(&str, Result<ClusterAnswer, &str>)| Said {
            address: (*address).to_owned(),
            answer: answer.clone().map_err(str::to_owned),
        };
        answers.iter().map(said).collect()
    }

    #[track_caller]
    fn check(answers: &[(&str, Result<ClusterAnswer, &str>)], founder: Option<u64>, expected: &str) {
        match next((2, "p2"), &said(answers)) {
            Next::Wait { founder: named, why } => assert_eq!((named, why.contains(expected)), (founder, true), "{why}"),
            other => assert_eq!(format!("{other:?}"), expected),
        }
    }

    #[test]
    fn the_lowest_id_founds_once_all_others_name_it() {
        let me = ("b", Ok(empty(2, None)));
        check(&[me.clone(), ("c", Ok(empty(3, Some(2))))], None, "Found");
        check(&[me.clone(), ("c", Ok(empty(3, None)))], Some(2), "until c has heard from all");
        check(&[me.clone(), ("c", Ok(empty(3, Some(1))))], Some(2), "c wants node 1 to create it");
        check(&[me.clone(), ("a", Ok(empty(1, Some(1))))], Some(1), "node 1 at a to create the cluster");
        check(std::slice::from_ref(&me), None, "list all nodes there");
    }

    #[test]
    fn nobody_is_named_before_all_have_answered_as_nodes_of_their_own() {
        let me = ("b", Ok(empty(2, None)));
        check(&[me.clone(), ("c", Err("refused"))], None, "c, which doesn't answer (refused)");
        check(&[me.clone(), ("also-b", Ok(empty(2, None)))], None, "b and also-b are the same node");
        let twin = ClusterAnswer { peer: "elsewhere".to_owned(), ..empty(2, None) };
        check(&[me.clone(), ("c", Ok(twin))], None, "b and c both have the id 2");
        check(&[("a", Ok(empty(1, None))), ("c", Ok(empty(3, None)))], None, "this one included");
    }

    #[test]
    fn a_cluster_that_is_there_is_joined_whoever_else_is_silent() {
        let member = answer(3, "p3".to_owned(), Some("x".to_owned()), None);
        check(&[("b", Ok(empty(2, None))), ("a", Err("refused")), ("c", Ok(member))], None, "Join");
    }

    #[test]
    fn one_node_alone_restores() {
        let why = |answers: &[(&str, Result<ClusterAnswer, &str>)]| why_not_restored((2, "p2"), &said(answers));
        let me = ("b", Ok(empty(2, Some(2))));
        assert_eq!(why(&[me.clone(), ("a", Ok(empty(1, Some(1)))), ("c", Ok(empty(3, None)))]), None);
        assert!(why(&[me.clone(), ("c", Ok(empty(3, Some(3))))]).unwrap().contains("give --restore to one node only"));
        let member = answer(3, "p3".to_owned(), Some("x".to_owned()), None);
        assert!(why(&[me, ("c", Ok(member))]).unwrap().contains("c belongs to cluster x already"));
    }

    /// An empty node, or one that has founded or joined a cluster.
    #[derive(Clone, Default)]
    struct Played {
        id: u64,
        list: Vec<usize>,
        founder: Option<u64>,
        /// Where it belongs, by the founder's place and life.
        cluster: Option<(usize, u64)>,
        life: u64,
    }

    /// Plays one start of nodes whose lists differ, of which some lose their data; gives the clusters that grant locks.
    fn play(dice: &mut impl FnMut(usize) -> usize) -> usize {
        let count = 3 + dice(3);
        let full: Vec<usize> = (0..count).collect();
        let mut nodes: Vec<Played> = (0..count)
            .map(|place| {
                let mut list = full.clone();
                if dice(2) == 0 {
                    list.remove(dice(count));
                }
                Played { id: 1 + 7 * u64::try_from(place).unwrap(), list, ..Played::default() }
            })
            .collect();
        let mut founded: BTreeMap<(usize, u64), usize> = BTreeMap::new();
        for _ in 0..60 * count {
            let place = dice(count);
            if dice(40) == 0 {
                // It loses its data, and comes back under an id of its own.
                let id = 1 + u64::try_from(dice(60)).unwrap() * 10 + u64::try_from(place).unwrap();
                nodes[place] =
                    Played { id, life: nodes[place].life + 1, list: nodes[place].list.clone(), ..Played::default() };
                continue;
            }
            if nodes[place].cluster.is_some() {
                continue;
            }
            let all: Vec<Said> = nodes[place]
                .list
                .iter()
                .map(|at| {
                    let node = &nodes[*at];
                    let cluster = node.cluster.map(|(founder, _)| founder.to_string());
                    let answer = answer(node.id, at.to_string(), cluster, node.founder);
                    Said { address: at.to_string(), answer: Ok(answer) }
                })
                .collect();
            match next((nodes[place].id, &place.to_string()), &all) {
                Next::Found => {
                    let cluster = (place, nodes[place].life);
                    founded.insert(cluster, all.len());
                    nodes[place].cluster = Some(cluster);
                }
                Next::Join => {
                    let member = nodes[place].list.iter().find_map(|at| nodes[*at].cluster);
                    // Whoever founded it has to be there still.
                    nodes[place].cluster = member.filter(|(founder, life)| nodes[*founder].life == *life);
                }
                Next::Wait { founder, .. } => nodes[place].founder = founder,
            }
        }
        let votes = |cluster| nodes.iter().filter(|node| node.cluster == Some(cluster)).count();
        founded.into_iter().filter(|(cluster, founders)| 2 * votes(*cluster) > *founders).count()
    }

    #[test]
    fn lists_that_differ_and_nodes_that_are_wiped_never_make_two_clusters_that_grant() {
        let mut state = 0x2545_f491_4f6c_dd1d_u64;
        let mut dice = |sides: usize| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            usize::try_from(state >> 33).unwrap() % sides
        };
        let mut made = 0;
        for game in 0..20_000 {
            let clusters = play(&mut dice);
            assert!(clusters <= 1, "game {game}: {clusters} clusters");
            made += clusters;
        }
        assert!(made > 2_000, "only {made} games made a cluster");
    }
}
