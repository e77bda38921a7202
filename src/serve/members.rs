//! The comparison of `--join` with the membership, which can change while the options stay the same.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use futures::future::{join, join_all};
use lockstead_client::api::ClusterAnswer;
use lockstead_client::{Client, Endpoint};
use lockstead_raft::Replica;
use tokio::net::lookup_host;
use tokio::time::sleep;
use tracing::warn;

use super::config::ServeOptions;
use super::own_name::HostNames;
use super::{ASK_TIME_MAX, Addresses, other_clusters};
use crate::output::logging::STDERR;

const POLL: Duration = Duration::from_secs(1);

/// Keeps comparing `--join` with the cluster: it should have all members, and no node of another cluster.
pub(super) async fn follow(replica: &Replica, options: &ServeOptions, own: &Addresses) -> ! {
    match join(follow_addresses(replica, options, own), other_clusters::watch(replica, options, own)).await {}
}

/// Follows the members' addresses. After each change, stores the host names, and warns of members that `--join` lacks.
async fn follow_addresses(replica: &Replica, options: &ServeOptions, own: &Addresses) -> ! {
    let mut last = Vec::new();
    loop {
        let view = replica.view();
        let addresses: Vec<_> = view.members.iter().map(|member| member.api.clone()).collect();
        if addresses != last {
            remember(replica, &view, options, own);
            check_join(&view, options, own).await;
            last = addresses;
        }
        sleep(POLL).await;
    }
}

/// Stores the name that this node found in `--join`, once the membership confirms it.
fn remember(replica: &Replica, view: &ClusterAnswer, options: &ServeOptions, own: &Addresses) {
    let me = view.members.iter().find(|member| member.id == view.node_id);
    if own.is_from_join
        && me.is_some_and(|me| me.api == own.api && me.peer == own.peer)
        && let Some(names) = HostNames::of(view, &options.join)
        // This runs on the main thread, so the disk holds up no worker.
        && !replica.has_lost_data()
        && let Err(error) = names.write(&options.data_dir)
    {
        warn!(%error, "this node can't store its name, so its next start relies on DNS");
    }
}

/// A directory of an earlier release has no [`HostNames`]. If DNS has given such a member the name of another, this
/// stores the right one and runs the program again in this process: an open node can't change its addresses.
pub(super) fn start_over_if_mistaken(replica: &Replica, options: &ServeOptions, own: &Addresses) {
    let view = replica.view();
    let mut others = view.members.iter().filter(|member| member.id != view.node_id);
    if own.is_from_join
        && others.any(|other| other.api == own.api || other.peer == own.peer)
        && HostNames::read(&options.data_dir).is_none()
        && HostNames::of(&view, &options.join).is_some_and(|names| names.write(&options.data_dir).is_ok())
    {
        warn!("{} resolves to this host, but is another member: starting over", own.api);
        start_over();
    }
}

/// Runs the program again in this process. Returns only if that fails.
pub(super) fn start_over() {
    STDERR.flush();
    // For the data this is the same as a kill, which is safe at any time.
    let exec = |program| Command::new(program).args(std::env::args_os().skip(1)).exec();
    let (Ok(error) | Err(error)) = std::env::current_exe().map(exec);
    warn!(%error, "can't start over: restart this node");
}

async fn check_join(view: &ClusterAnswer, options: &ServeOptions, own: &Addresses) {
    let risk = match (options.may_create_cluster(), options.join.is_empty()) {
        (true, _) => "create a second cluster, unless a node in --join still belongs to this one",
        (false, false) => "not find the cluster",
        (false, true) => return,
    };
    let others = view.members.iter().filter(|member| member.id != view.node_id);
    let mut missing = unlisted(others.map(|member| member.api.as_str()).collect(), &options.join).await;
    if !missing.is_empty() && !options.join.is_empty() {
        // An address in the list may be a proxy in front of a member.
        let reached = ids_at(&own.client(&options.join_endpoints()), view).await;
        missing.retain(|api| !view.members.iter().any(|member| member.api == *api && reached.contains(&member.id)));
    }
    if !missing.is_empty() {
        let missing = missing.join(",");
        warn!("--join misses other members: add {missing}. If this node loses its data, it may {risk}");
    }
}

/// The members of this cluster that answer at the client's endpoints.
async fn ids_at(client: &Client, view: &ClusterAnswer) -> Vec<u64> {
    let answers = join_all(client.endpoints().iter().map(|endpoint| client.cluster_at(endpoint, ASK_TIME_MAX))).await;
    let nodes = answers.into_iter().filter_map(|answer| Some(answer.ok()?.outcome));
    nodes.filter(|node| node.cluster_id == view.cluster_id).map(|node| node.node_id).collect()
}

/// The addresses that `join` has neither as they are written, nor under another name.
async fn unlisted<'a>(mut addresses: Vec<&'a str>, join: &[Endpoint]) -> Vec<&'a str> {
    addresses.retain(|address| !join.iter().any(|listed| listed.authority().eq_ignore_ascii_case(address)));
    if addresses.is_empty() {
        return addresses;
    }
    let listed = join_all(join.iter().map(|listed| resolve(listed.authority()))).await.concat();
    let mut missing = Vec::new();
    for address in addresses {
        if !resolve(address).await.iter().any(|resolved| listed.contains(resolved)) {
            missing.push(address);
        }
    }
    missing
}

async fn resolve(address: &str) -> Vec<SocketAddr> {
    lookup_host(address).await.map_or_default(Iterator::collect)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_member_that_is_listed_under_another_name_is_not_missed() {
        let join = ["127.0.0.1:1", "localhost:2"].map(|address| address.parse().unwrap());
        assert_eq!(unlisted(vec!["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"], &join).await, ["127.0.0.1:3"]);
    }
}
