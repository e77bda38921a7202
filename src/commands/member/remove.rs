//! `lockstead member remove`: members by id or by address.
//!
//! An address is resolved to an id once, before the first change. So a retry never removes the node that has taken the
//! place of the one that was meant.

use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use lockstead_client::api::{ClusterAnswer, MemberChange, MemberRequest, MemberRole};
use lockstead_client::{Client, Endpoint};
use lockstead_core::ClusterId;
use tokio::time::{Instant, sleep};

use super::{ChangeArgs, apply_change};
use crate::options::{client, member_address, node_id};
use crate::output::{Exit, Failure, say};
use crate::runtime::{block_on, until_signal};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
const ASK_AGAIN: Duration = Duration::from_millis(250);

#[derive(Args, Clone, Debug)]
pub(crate) struct RemoveArgs {
    /// The node's id, or its address for clients or for peers, as `member list` shows it. Several are removed one after
    /// the other: those that are down first, and the leader last.
    #[arg(value_name = "ID|HOST:PORT", value_parser = parse, required = true)]
    members: Vec<MemberRef>,
    /// Skip an address that no member has. Without this it is an error.
    #[arg(long)]
    missing_ok: bool,
    #[command(flatten)]
    common: ChangeArgs,
}

#[derive(Clone, Debug)]
enum MemberRef {
    Id(u64),
    Address(Endpoint),
}

fn parse(text: &str) -> Result<MemberRef, String> {
    if text.contains(':') {
        return member_address(text).map(MemberRef::Address);
    }
    node_id::parse(text).map(MemberRef::Id).map_err(|why| format!("{why}, or HOST:PORT"))
}

pub(super) fn run(RemoveArgs { members, missing_ok, common }: RemoveArgs) -> Result<Exit, Failure> {
    let ChangeArgs { if_membership: mut if_match, force, api } = common;
    block_on(async move {
        let client = client(&api.nodes)?;
        let ids = if let [MemberRef::Id(id)] = members[..] {
            vec![id]
        } else {
            let cluster = until_signal(newest_view(&client, api.nodes.timeout)).await?;
            let (ids, missing) = resolve(&members, &cluster);
            for address in missing {
                let why = format!("no member has the address {address}");
                if !missing_ok {
                    return Err(Failure::usage(format!("{why}, so nothing was removed: see `lockstead member list`")));
                }
                say(&why);
            }
            check_rest(&ids, &cluster, force)?;
            ids
        };
        for id in ids {
            let request = MemberRequest { change: MemberChange::Remove { id }, if_match, wait_ms: 0, force };
            let membership = apply_change(&client, &request, format!("node {id} is removed"), &api).await?;
            if_match = if_match.map(|_| membership);
        }
        Ok(Exit::Done)
    })
}

/// The view with the newest membership among the nodes that reach a leader. A node that is cut off could miss a member.
async fn newest_view(client: &Client, timeout: Duration) -> Result<ClusterAnswer, Failure> {
    let begun = Instant::now();
    // This reports an unreachable cluster or a refused key in the usual way.
    client.cluster().await?;
    loop {
        let answers = join_all(client.endpoints().iter().map(|node| client.cluster_at(node, ANSWER_TIME_MAX))).await;
        let led = answers.into_iter().flatten().map(|reply| reply.outcome).filter(|view| view.leader.is_some());
        if let Some(newest) = led.max_by_key(|view| view.membership.map(|id| (id.term, id.index))) {
            return Ok(newest);
        }
        if begun.elapsed() >= timeout {
            return Err(Failure::new(Exit::Unavailable, "no node reaches a leader, so nothing was removed"));
        }
        sleep(ASK_AGAIN).await;
    }
}

/// Refuses a list that the leader would refuse halfway, because the first removals can't be undone.
fn check_rest(ids: &[u64], cluster: &ClusterAnswer, force: Option<ClusterId>) -> Result<(), Failure> {
    if ids.len() < 2 {
        return Ok(());
    }
    let voters = cluster.members.iter().filter(|member| member.role != MemberRole::Learner);
    let rest: Vec<_> = voters.filter(|member| !ids.contains(&member.id)).collect();
    let silent: Vec<_> = rest.iter().filter(|member| member.reachable == Some(false)).map(|member| member.id).collect();
    if rest.is_empty() {
        return Err(Failure::usage("no voter would be left, so nothing was removed"));
    }
    if 2 * silent.len() >= rest.len() && force.is_none() {
        let why = format!("of the {} voters that would be left, {silent:?} don't answer", rest.len());
        return Err(Failure::new(Exit::Busy, format!("{why}, so nothing was removed (would_lose_quorum)")));
    }
    Ok(())
}

/// The ids in the order of their removal, and the addresses that no member has.
fn resolve<'a>(members: &'a [MemberRef], cluster: &ClusterAnswer) -> (Vec<u64>, Vec<&'a str>) {
    let (mut ids, mut missing) = (Vec::new(), Vec::new());
    for named in members {
        match named {
            MemberRef::Id(id) => ids.push(*id),
            MemberRef::Address(address) => {
                let is_it = |known: &String| known.eq_ignore_ascii_case(address.authority());
                match cluster.members.iter().find(|member| is_it(&member.api) || is_it(&member.peer)) {
                    Some(member) => ids.push(member.id),
                    None => missing.push(address.authority()),
                }
            }
        }
    }
    // An unknown id sorts first, so that the command fails before it has removed anything.
    let answers = |id| cluster.members.iter().find(|member| member.id == id).map(|it| it.reachable != Some(false));
    ids.sort_unstable_by_key(|id| (answers(*id), cluster.leader == Some(*id), *id));
    ids.dedup();
    (ids, missing)
}
