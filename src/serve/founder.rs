//! The rules by which empty nodes agree on the founder of their cluster.
//!
//! Each node looks at all addresses of its own list. Once all of them have answered as empty nodes, it names a founder.
//! That node founds the cluster once all others in its list name it, and they join it.
//!
//! - If all nodes have `--bootstrap` and the whole list, each names the lowest id.
//! - If only one has `--bootstrap`, it names itself, and the others name it. Its list may lack its own address.
//!
//! Invariant: founders never make two clusters that both grant locks, even if some lists lack a node. (Lists without a
//! common node do make two.) A node names one founder at a time, a founder needs all others in its list to name it, and
//! its cluster grants nothing until more than half of them vote.

use lockstead_client::Client;
use lockstead_client::api::ClusterAnswer;

use super::ASK_TIME_MAX;

/// The response from one address in `--join`.
pub(super) struct Response {
    pub(super) address: String,
    /// The node's view, or why it did not answer.
    pub(super) answer: Result<ClusterAnswer, String>,
}

/// The next step of a node that was started with `--bootstrap`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Found {
        /// The size of the new cluster, this node included.
        founders: usize,
    },
    /// There is a cluster already.
    Join,
    Wait {
        /// The founder that this node names while it waits.
        founder: Option<u64>,
        why: String,
    },
}

pub(super) async fn ask_all(client: &Client) -> Vec<Response> {
    let asking = client.endpoints().iter().map(async |endpoint| {
        let answer = client.cluster_at(endpoint, ASK_TIME_MAX).await;
        let answer = answer.map(|reply| reply.outcome).map_err(|error| error.to_string());
        Response { address: endpoint.authority().to_owned(), answer }
    });
    futures::future::join_all(asking).await
}

pub(super) fn silent(response: &Response) -> Option<String> {
    response.answer.as_ref().err().map(|why| {
        format!(
            "waiting for {}, which doesn't answer ({why}). Check that this node runs, and that --join has the right address",
            response.address
        )
    })
}

pub(super) fn next((id, peer): (u64, &str), all: &[Response]) -> Next {
    let others: Vec<(&str, &ClusterAnswer)> =
        all.iter().filter_map(|response| Some((response.address.as_str(), response.answer.as_ref().ok()?))).collect();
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
        return next_if_unlisted(id, &others);
    }
    let founder = others.iter().min_by_key(|(_, other)| other.node_id);
    let Some((address, founder)) = founder.filter(|_| others.len() > 1) else {
        // If each node listed only itself, as with one name that resolves locally, each would found its own cluster.
        let why = "--join names only this node: list all nodes there, the same on each machine. A cluster of one node \
                   needs no --join";
        return Next::Wait { founder: None, why: why.to_owned() };
    };
    // This node waits for the lowest id, unless that node names this one, which shows that it has no --bootstrap.
    if founder.node_id != id && founder.founder != Some(id) {
        let why = format!("waiting for node {} at {address} to create the cluster", founder.node_id);
        return Next::Wait { founder: Some(founder.node_id), why };
    }
    found_if_all_agree(id, &others)
}

/// The next step if `--join` lists only other nodes, and all of them are empty.
fn next_if_unlisted(id: u64, others: &[(&str, &ClusterAnswer)]) -> Next {
    let why = if let Some((address, _)) = others.iter().find(|(_, other)| other.node_id == id) {
        format!("this node and {address} both have the id {id}: give each its own --node-id, or none")
    } else if let Some((address, _)) = others.iter().find(|(_, other)| other.founder == Some(other.node_id)) {
        format!("{address} has --bootstrap too, so --join has to name all nodes of the new cluster, this one included")
    } else {
        return found_if_all_agree(id, others);
    };
    Next::Wait { founder: None, why }
}

fn found_if_all_agree(id: u64, listed: &[(&str, &ClusterAnswer)]) -> Next {
    let mut others = listed.iter().filter(|(_, other)| other.node_id != id);
    let founders = others.clone().count() + 1;
    let undecided = others.find(|(_, other)| other.founder != Some(id));
    let Some((address, other)) = undecided else { return Next::Found { founders } };
    let why = match other.founder {
        None => format!(
            "waiting until {address} has heard from all other nodes. Its --join has to name this node, and only nodes that \
             it reaches: see its log"
        ),
        Some(named) => format!("{address} wants node {named} to create it: does its --join name the same nodes?"),
    };
    Next::Wait { founder: Some(id), why }
}

/// The founder that a node without `--bootstrap` names: the only node in its list that wants a new cluster. Such a node
/// names itself, or this node if that has the lowest id.
pub(super) fn named_by_joiner(id: u64, all: &[Response]) -> Option<u64> {
    let empty = all.iter().map(|response| response.answer.as_ref().ok().filter(|other| other.cluster_id.is_none()));
    let mut willing: Vec<_> = empty.collect::<Option<_>>()?;
    willing.retain(|other| other.founder.is_some_and(|named| named == other.node_id || named == id));
    let first = willing.first()?;
    willing.iter().all(|other| other.peer == first.peer).then_some(first.node_id).filter(|named| *named != id)
}

pub(super) fn why_not_restored((id, peer): (u64, &str), all: &[Response]) -> Option<String> {
    let others = all.iter().filter_map(|response| Some((response.address.as_str(), response.answer.as_ref().ok()?)));
    let others: Vec<_> = others.filter(|(_, other)| (other.node_id, other.peer.as_str()) != (id, peer)).collect();
    let lowest = others.iter().map(|(_, other)| other.node_id).chain([id]).min();
    others.into_iter().find_map(|(address, other)| match &other.cluster_id {
        Some(cluster) => Some(format!("{address} belongs to cluster {cluster} already")),
        // A node that names itself is about to restore, unless it has the lowest id: then it may only have --bootstrap.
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
        let mut view = ClusterAnswer::default();
        view.node_id = node_id;
        view.peer = peer;
        view.cluster_id = cluster_id;
        view.founder = founder;
        view
    }

    fn empty(id: u64, founder: Option<u64>) -> ClusterAnswer {
        answer(id, format!("p{id}"), None, founder)
    }

    fn responses(answers: &[(&str, Result<ClusterAnswer, &str>)]) -> Vec<Response> {
        let response = |(address, answer): &(&str, Result<ClusterAnswer, &str>)| Response {
            address: (*address).to_owned(),
            answer: answer.clone().map_err(str::to_owned),
        };
        answers.iter().map(response).collect()
    }

    #[track_caller]
    fn check(answers: &[(&str, Result<ClusterAnswer, &str>)], founder: Option<u64>, expected: &str) {
        match next((2, "p2"), &responses(answers)) {
            Next::Wait { founder: named, why } => assert_eq!((named, why.contains(expected)), (founder, true), "{why}"),
            other => assert_eq!(format!("{other:?}"), expected),
        }
    }

    #[test]
    fn the_lowest_id_founds_once_all_others_name_it() {
        let me = ("b", Ok(empty(2, None)));
        check(&[me.clone(), ("c", Ok(empty(3, Some(2))))], None, "Found { founders: 2 }");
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
        let twin = answer(2, "elsewhere".to_owned(), None, None);
        check(&[me.clone(), ("c", Ok(twin))], None, "b and c both have the id 2");
    }

    #[test]
    fn the_only_node_with_bootstrap_founds_whatever_its_id_and_whether_or_not_it_is_listed() {
        let (a, c) = (("a", Ok(empty(1, Some(2)))), ("c", Ok(empty(3, Some(2)))));
        check(&[a.clone(), c.clone()], None, "Found { founders: 3 }");
        check(&[a.clone(), ("b", Ok(empty(2, None))), c], None, "Found { founders: 3 }");
        check(&[a.clone(), ("c", Ok(empty(3, None)))], Some(2), "until c has heard from all");
        check(&[a, ("c", Ok(empty(3, Some(3))))], None, "c has --bootstrap too");
        let twin = answer(2, "elsewhere".to_owned(), None, None);
        check(&[("c", Ok(twin))], None, "this node and c both have the id 2");
    }

    #[test]
    fn a_joiner_names_a_founder_only_if_there_can_be_no_other() {
        let named = |other| named_by_joiner(2, &responses(&[("c", Ok(empty(3, Some(3)))), ("a", other)]));
        assert_eq!(named(Ok(empty(1, None))), Some(3));
        assert_eq!(named(Ok(empty(1, Some(1)))), None);
        assert_eq!(named(Err("refused")), None);
        assert_eq!(named(Ok(answer(1, "p1".to_owned(), Some("x".to_owned()), None))), None);
        assert_eq!(named_by_joiner(2, &responses(&[("c", Ok(empty(3, Some(2))))])), Some(3));
    }

    #[test]
    fn a_cluster_that_is_there_is_joined_whoever_else_is_silent() {
        let member = answer(3, "p3".to_owned(), Some("x".to_owned()), None);
        check(&[("b", Ok(empty(2, None))), ("a", Err("refused")), ("c", Ok(member))], None, "Join");
    }

    #[test]
    fn one_node_alone_restores() {
        let why = |answers: &[(&str, Result<ClusterAnswer, &str>)]| why_not_restored((2, "p2"), &responses(answers));
        let me = ("b", Ok(empty(2, Some(2))));
        assert_eq!(why(&[me.clone(), ("a", Ok(empty(1, Some(1)))), ("c", Ok(empty(3, None)))]), None);
        assert!(why(&[me.clone(), ("c", Ok(empty(3, Some(3))))]).unwrap().contains("give --restore to one node only"));
        let member = answer(3, "p3".to_owned(), Some("x".to_owned()), None);
        assert!(why(&[me, ("c", Ok(member))]).unwrap().contains("c belongs to cluster x already"));
    }

    /// An empty node, or one that has founded or joined a cluster.
    #[derive(Clone, Default)]
    struct ModelNode {
        id: u64,
        list: Vec<usize>,
        founder: Option<u64>,
        /// The node's cluster, identified by the founder's index and life.
        cluster: Option<(usize, u64)>,
        life: u64,
    }

    /// Simulates one start of nodes whose lists differ, and of which some lose their data. Returns the number of
    /// clusters that grant locks.
    fn play(random: &mut impl FnMut(usize) -> usize) -> usize {
        let count = 3 + random(3);
        // In half of the games, most nodes have no --bootstrap.
        let is_mixed = random(2) == 0;
        let is_joiner: Vec<bool> = (0..count).map(|_| is_mixed && random(3) > 0).collect();
        let full: Vec<usize> = (0..count).collect();
        let mut nodes: Vec<ModelNode> = (0..count)
            .map(|index| {
                let mut list = full.clone();
                if random(2) == 0 {
                    list.remove(random(count));
                }
                ModelNode { id: 1 + 7 * u64::try_from(index).unwrap(), list, ..ModelNode::default() }
            })
            .collect();
        let mut founded: BTreeMap<(usize, u64), usize> = BTreeMap::new();
        for _ in 0..60 * count {
            let index = random(count);
            if random(40) == 0 {
                // It loses its data, and comes back under an id of its own.
                let id = 1 + u64::try_from(random(60)).unwrap() * 10 + u64::try_from(index).unwrap();
                nodes[index] = ModelNode {
                    id,
                    life: nodes[index].life + 1,
                    list: nodes[index].list.clone(),
                    ..ModelNode::default()
                };
                continue;
            }
            if nodes[index].cluster.is_some() {
                continue;
            }
            let all: Vec<Response> = nodes[index]
                .list
                .iter()
                .map(|at| {
                    let node = &nodes[*at];
                    let cluster = node.cluster.map(|(founder, _)| founder.to_string());
                    let answer = answer(node.id, at.to_string(), cluster, node.founder);
                    Response { address: at.to_string(), answer: Ok(answer) }
                })
                .collect();
            match next((nodes[index].id, &index.to_string()), &all) {
                Next::Found { .. } | Next::Wait { .. } if is_joiner[index] => {
                    nodes[index].founder = named_by_joiner(nodes[index].id, &all);
                }
                Next::Found { founders } => {
                    let cluster = (index, nodes[index].life);
                    founded.insert(cluster, founders);
                    nodes[index].cluster = Some(cluster);
                }
                Next::Join => {
                    let member = nodes[index].list.iter().find_map(|at| nodes[*at].cluster);
                    // Whoever founded it has to be there still.
                    nodes[index].cluster = member.filter(|(founder, life)| nodes[*founder].life == *life);
                }
                Next::Wait { founder, .. } => nodes[index].founder = founder,
            }
        }
        let votes = |cluster| nodes.iter().filter(|node| node.cluster == Some(cluster)).count();
        founded.into_iter().filter(|(cluster, founders)| 2 * votes(*cluster) > *founders).count()
    }

    /// Plays 5,000 games, and returns how many of them made a cluster.
    fn play_many(seed: u64) -> usize {
        let mut state = 0x2545_f491_4f6c_dd1d_u64.wrapping_mul(seed);
        let mut random = |sides: usize| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            usize::try_from(state >> 33).unwrap() % sides
        };
        let mut made = 0;
        for game in 0..5_000 {
            let clusters = play(&mut random);
            assert!(clusters <= 1, "seed {seed}, game {game}: {clusters} clusters");
            made += clusters;
        }
        made
    }

    #[test]
    fn lists_that_differ_and_nodes_that_are_wiped_never_make_two_clusters_that_grant() {
        // This takes far longer than the other unit tests together, so it uses several cores.
        let threads = [1, 2, 3, 4].map(|seed| std::thread::spawn(move || play_many(seed)));
        let made: usize = threads.into_iter().map(|thread| thread.join().unwrap()).sum();
        assert!(made > 2_000, "only {made} games made a cluster");
    }
}
