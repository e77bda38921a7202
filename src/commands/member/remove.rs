//! `lockstead member remove`: members by id or by address.
//!
//! An address is resolved to an id once, before the first change. So a retry never removes the node that has taken the
//! place of the one that was meant. Nor does a second run of the command: the cluster knows which members are
//! successors, and an address does not stand for a successor that answers.

use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use futures::future::join_all;
use lockstead_client::api::{ClusterAnswer, MemberBody, MemberChange, MemberRequest, MemberRole};
use lockstead_client::{Client, Endpoint};
use lockstead_core::ClusterId;
use tokio::time::{Instant, sleep};

use super::{ChangeArgs, apply_change};
use crate::options::{client, member_address, node_id};
use crate::output::{Exit, Failure, addresses_in, say, with_addresses};
use crate::runtime::{block_on, until_signal};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
const SURE_SILENCE: Duration = Duration::from_secs(30);
const ASK_AGAIN: Duration = Duration::from_millis(250);

#[derive(Args, Clone, Debug)]
pub(crate) struct RemoveArgs {
    /// The node's id, client address or peer address. `member list` shows them. Several nodes are removed one after the
    /// other: those that are down first, and the leader last.
    #[arg(value_name = "ID|HOST:PORT", value_parser = parse, required = true)]
    members: Vec<MemberRef>,
    /// Skip an address that no member has. Also skip an address that a running member has taken over from a removed
    /// member. Without this option, both cases are errors.
    #[arg(long)]
    missing_ok: bool,
    /// Remove a successor by its address too. A successor is a running member that has taken over the address of a
    /// removed member. By default you must name a successor by its id, so that repeating a removal can't remove the
    /// replacement node.
    #[arg(long, env = "LOCKSTEAD_SUCCESSOR_OK", hide_env_values = true, value_parser = BoolishValueParser::new())]
    successor_ok: bool,
    #[command(flatten)]
    common: ChangeArgs,
}

#[derive(Clone, Debug)]
enum MemberRef {
    Id(u64),
    Address(Endpoint),
}

/// A node's view of the cluster.
struct View {
    cluster: ClusterAnswer,
    /// How long the command had seen a leader when it asked for this view. Before that, nobody listened to the members.
    asked_after: Duration,
}

impl View {
    fn member_at(&self, address: &Endpoint) -> Option<&MemberBody> {
        let is_it = |known: &String| known.eq_ignore_ascii_case(address.authority());
        self.cluster.members.iter().find(|member| is_it(&member.api) || is_it(&member.peer))
    }

    /// The successor at this address, unless it is lost too.
    fn successor_at(&self, address: &Endpoint) -> Option<&MemberBody> {
        let member = self.member_at(address).filter(|member| self.cluster.successors.contains(&member.id))?;
        let answers_leader = self.cluster.vitals.iter().any(|it| it.id == member.id && it.answers_leader == Some(true));
        // A new leader calls a member unreachable until it has answered a heartbeat, even if it answers probes.
        let silence = member.last_contact_ms.map_or(self.asked_after, Duration::from_millis);
        // A node that has just started or was stalled may not have listened, so the command watches a short silence itself.
        let silence = if silence < SURE_SILENCE { silence.min(self.asked_after) } else { silence };
        let may_still_answer = silence < ANSWER_TIME_MAX;
        (answers_leader || may_still_answer || member.reachable != Some(false)).then_some(member)
    }

    /// Whether a successor at one of the addresses has not answered while the command watched, so it may have just died.
    /// A node that has yet to apply its membership, as after a start, does not even know who is a successor.
    fn is_unsure_of(&self, members: &[MemberRef]) -> bool {
        let has_address = members.iter().any(|named| matches!(named, MemberRef::Address(_)));
        if has_address && self.cluster.membership.is_some_and(|membership| self.cluster.applied < membership.index) {
            return true;
        }
        let mut successors = members.iter().filter_map(|named| match named {
            MemberRef::Id(_) => None,
            MemberRef::Address(address) => self.successor_at(address),
        });
        successors.any(|member| member.last_contact_ms.is_none_or(|ms| Duration::from_millis(ms) > self.asked_after))
    }
}

fn parse(text: &str) -> Result<MemberRef, String> {
    if text.contains(':') {
        return member_address(text).map(MemberRef::Address);
    }
    node_id::parse(text).map(MemberRef::Id).map_err(|why| format!("{why}, or HOST:PORT"))
}

pub(super) fn run(RemoveArgs { members, missing_ok, successor_ok, common }: RemoveArgs) -> Result<Exit, Failure> {
    let ChangeArgs { if_membership: mut if_match, force, api } = common;
    block_on(async move {
        let client = client(&api.nodes)?;
        let ids = if let [MemberRef::Id(id)] = members[..] {
            vec![id]
        } else {
            // With --if-membership, the caller has seen who is at each address, and a second run is refused anyway.
            let spares_successors = !successor_ok && if_match.is_none();
            let is_sure = |view: &View| !spares_successors || !view.is_unsure_of(&members);
            let mut view = until_signal(newest_view(&client, api.nodes.timeout, is_sure)).await?;
            if !spares_successors {
                view.cluster.successors.clear();
            }
            let (ids, skipped) = resolve(&members, &view);
            for why in skipped {
                if !missing_ok {
                    return Err(Failure::usage(format!("{why}, so nothing was removed: see `lockstead member list`")));
                }
                say(&why);
            }
            check_rest(&ids, &view.cluster, force)?;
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
/// Until the timeout, it asks again while the view is not `is_sure`.
async fn newest_view(client: &Client, timeout: Duration, is_sure: impl Fn(&View) -> bool) -> Result<View, Failure> {
    let begun = Instant::now();
    // This reports an unreachable cluster or a refused key in the usual way.
    client.cluster().await?;
    let mut led_since: Option<Instant> = None;
    loop {
        let asked_after = led_since.map_or(Duration::ZERO, |since| since.elapsed());
        let answers = join_all(client.endpoints().iter().map(|node| client.cluster_at(node, ANSWER_TIME_MAX))).await;
        let views: Vec<_> =
            answers.into_iter().flatten().map(|reply| View { cluster: reply.outcome, asked_after }).collect();
        let is_led = views.iter().any(|view| view.cluster.leader.is_some());
        led_since = is_led.then(|| led_since.unwrap_or_else(Instant::now));
        // A node that lags may not know all successors.
        let successors = views.iter().flat_map(|view| view.cluster.successors.clone()).collect();
        let rank = |View { cluster, .. }: &View| {
            (cluster.membership.map(|id| (id.term, id.index)), cluster.leader == Some(cluster.node_id))
        };
        if let Some(mut newest) = views.into_iter().filter(|view| view.cluster.leader.is_some()).max_by_key(rank) {
            newest.cluster.successors = successors;
            if is_sure(&newest) || begun.elapsed() >= timeout {
                return Ok(newest);
            }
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
        let silent: Vec<_> = silent.iter().map(|id| format!("node {id}")).collect();
        let silent = with_addresses(&silent.join(" or "), &addresses_in(cluster));
        let why = format!("{} voters would be left, and there is no answer from {silent}", rest.len());
        return Err(Failure::new(Exit::Busy, format!("{why}, so nothing was removed (would_lose_quorum)")));
    }
    Ok(())
}

/// The ids in the order of their removal, and the reason for each address that stands for no member.
fn resolve(members: &[MemberRef], view: &View) -> (Vec<u64>, Vec<String>) {
    let (mut ids, mut skipped, cluster) = (Vec::new(), Vec::new(), &view.cluster);
    for named in members {
        match named {
            MemberRef::Id(id) => ids.push(*id),
            MemberRef::Address(address) => {
                let at = address.authority();
                match (view.successor_at(address), view.member_at(address)) {
                    (Some(MemberBody { id, .. }), _) => skipped.push(format!(
                        "the member that had the address {at} is removed already, and its successor answers (to \
                         remove that one too, run `lockstead member remove {id}`)"
                    )),
                    (None, Some(member)) => ids.push(member.id),
                    (None, None) => skipped.push(format!("no member has the address {at}")),
                }
            }
        }
    }
    // An unknown id sorts first, so that the command fails before it has removed anything.
    let answers = |id| cluster.members.iter().find(|member| member.id == id).map(|it| it.reachable != Some(false));
    ids.sort_unstable_by_key(|id| (answers(*id), cluster.leader == Some(*id), *id));
    ids.dedup();
    (ids, skipped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_decides_nothing_about_an_address_before_its_membership_is_applied() {
        let is_unsure = |applied| {
            let mut cluster = ClusterAnswer::default();
            cluster.applied = applied;
            cluster.membership = "3-6".parse().ok();
            let view = View { cluster, asked_after: Duration::ZERO };
            view.is_unsure_of(&[parse("127.0.0.1:7401").unwrap()])
        };
        assert_eq!([5, 6].map(is_unsure), [true, false]);
    }

    #[test]
    fn a_successor_is_lost_only_after_a_long_silence_or_one_that_the_command_has_watched() {
        let is_spared = |(silence_ms, asked_after_ms): (u64, u64)| {
            let member = serde_json::json!({
                "id": 3, "role": "learner", "api": "a:1", "peer": "a:2", "incarnation": "", "version": "", "starts": 1,
                "reachable": false, "last_contact_ms": silence_ms,
            });
            let mut cluster = ClusterAnswer::default();
            cluster.members = vec![serde_json::from_value(member).unwrap()];
            cluster.successors = vec![3];
            let view = View { cluster, asked_after: Duration::from_millis(asked_after_ms) };
            view.successor_at(&member_address("a:1").unwrap()).is_some()
        };
        assert_eq!([(3_500, 0), (6_500, 3_000), (60_000, 0)].map(is_spared), [true, false, false]);
    }
}
