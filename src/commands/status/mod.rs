//! `lockstead status`.

mod overload;
mod terminal;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use futures::future::{join_all, select_ok};
use lockstead_client::api::{ClusterAnswer, MemberBody, MemberRole, MemberVitals, UnhealthyMember};
use lockstead_client::{CallError, Client, Endpoint, Reply};
use lockstead_core::units::in_words;
use serde::Deserialize;

use crate::options::{ApiArgs, client};
use crate::output::{Addresses, Exit, Failure, Screen, Tone, addresses_in, escaped, table};
use crate::runtime::{block_on, print, print_refusal, until_signal};

pub(crate) const AFTER_HELP: &str = "\
Exit codes: 0 the cluster has a healthy leader and a quorum; 69 it doesn't, or nobody answers.
With --ready: 0 the node is ready; 69 it isn't, or doesn't answer.

Examples:
  lockstead status
  lockstead status --endpoints http://10.0.0.1:7401,http://10.0.0.2:7401
  lockstead status --ready --timeout 2s";

const WITHOUT_A_MAJORITY: &str = "
Start the missing nodes on their own data. If that data is lost for good, see
  lockstead recover --help
";

/// How long a node may take to send its view of the cluster. It answers without asking other nodes.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

// Above these, `status` warns. They are the thresholds of deploy/prometheus/alerts.yml.
const ROUND_TRIP_US_MAX: u64 = 200_000;
const SYNC_US_MAX: u64 = 300_000;
const SKEW_MS_MAX: u64 = 5_000;

/// A column of a table of members: its heading and its cells.
type Column = (&'static str, fn(&MemberBody, &NewRoles) -> String);

/// The roles that only a newer node knows, by node id. Whether such a member votes is not known here.
type NewRoles = BTreeMap<u64, String>;

const NODE: Column = ("node", |member, _| member.id.to_string());
const ROLE: Column = ("role", role);
const ANSWERS: Column = ("answers", |member, _| answers(member));
const LAG: Column = ("lag", |member, _| member.lag.map_or_else(|| "?".to_owned(), |lag| lag.to_string()));
const API: Column = ("api", |member, _| escaped(&member.api));
const PEER: Column = ("peer", |member, _| escaped(&member.peer));
const VERSION: Column = ("version", |member, _| escaped(&member.version));

#[derive(Args, Clone, Debug)]
pub(crate) struct StatusArgs {
    /// Check only whether one node is ready. This is a health check for containers: give the node in --endpoints.
    #[arg(long)]
    ready: bool,
    #[command(flatten)]
    api: ApiArgs,
}

/// Shows the cluster, or with `--ready` whether one node is ready.
pub(crate) fn run(args: &StatusArgs) -> Result<Exit, Failure> {
    if args.ready {
        return block_on(check_ready(&args.api));
    }
    show(&args.api, terminal::status, |views| {
        let description = description(&views.best.outcome, &views.new_roles, &views.unhealthy);
        let overloads: String = views.overloads().iter().flat_map(|line| ["\n\n", line]).collect();
        format!("{description}{}{overloads}{}", measurements(&views.vitals), views.others())
    })
}

/// Shows the members alone.
pub(super) fn list_members(api: &ApiArgs) -> Result<Exit, Failure> {
    show(api, terminal::members, |views| members(&views.best.outcome, &views.new_roles))
}

fn show(
    api: &ApiArgs,
    for_a_terminal: fn(Screen, &Views) -> String,
    for_a_pipe: fn(&Views) -> String,
) -> Result<Exit, Failure> {
    block_on(async {
        let views = until_signal(Views::ask(api)).await?;
        match Screen::of_stdout() {
            _ if api.json => print(&views.best.body).await?,
            Some(screen) => print(for_a_terminal(screen, &views).as_bytes()).await?,
            None => print(for_a_pipe(&views).as_bytes()).await?,
        }
        Ok(if views.can_grant() { Exit::Done } else { Exit::Unavailable })
    })
}

/// The members' addresses, for the output of another command. There are none unless stdout is a terminal, and a node
/// answers soon.
pub(super) async fn addresses_for_a_terminal(client: &Client) -> Addresses {
    if Screen::of_stdout().is_none() || client.endpoints().is_empty() {
        return Addresses::new();
    }
    let asking = client.endpoints().iter().map(|endpoint| Box::pin(client.cluster_at(endpoint, ANSWER_TIME_MAX)));
    select_ok(asking).await.map(|(reply, _)| addresses_in(&reply.outcome)).unwrap_or_default()
}

async fn check_ready(api: &ApiArgs) -> Result<Exit, Failure> {
    let [endpoint] = &api.nodes.endpoints[..] else {
        return Err(Failure::usage(
            "--ready checks one node: add its address, as in --endpoints http://127.0.0.1:7401",
        ));
    };
    let reply = until_signal(client(&api.nodes)?.unready_at(endpoint, api.nodes.timeout)).await?;
    if api.json {
        print(&reply.body).await?;
    }
    match reply.outcome {
        Some(why) => Err(Failure::new(Exit::Unavailable, format!("not ready: {why}"))),
        None if api.json => Ok(Exit::Done),
        None => print(b"ready").await.map(|()| Exit::Done),
    }
}

/// The nodes' views of their cluster.
struct Views {
    /// The leader's view if it is available, because only the leader knows the lag of the other members.
    best: Reply<ClusterAnswer>,
    /// The measurements of the node that sent `best`.
    vitals: Vec<MemberVitals>,
    unhealthy: Vec<UnhealthyMember>,
    new_roles: NewRoles,
    /// The response of each endpoint.
    all: Vec<(Endpoint, Result<Reply<ClusterAnswer>, CallError>)>,
}

/// The part of a view that nodes of earlier releases don't send.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Measured {
    vitals: Vec<MemberVitals>,
    unhealthy: Vec<UnhealthyMember>,
}

impl Views {
    /// Asks all endpoints at once. If none answers, tries them in turn until `--timeout` is over.
    async fn ask(api: &ApiArgs) -> Result<Self, Failure> {
        let (client, time_max) = (client(&api.nodes)?, api.nodes.timeout.min(ANSWER_TIME_MAX));
        let asking = client.endpoints().iter().map(|endpoint| client.cluster_at(endpoint, time_max));
        let all: Vec<_> = client.endpoints().iter().cloned().zip(join_all(asking).await).collect();
        let answers = all.iter().filter_map(|(_, response)| response.as_ref().ok());
        let best = match answers.max_by_key(|reply| rank(&reply.outcome)) {
            Some(reply) => reply.clone(),
            None => client.cluster().await.map_err(|error| print_refusal(error, api))?,
        };
        let mut best = of_the_leader(&client, &best.outcome, time_max).await.unwrap_or(best);
        let Measured { vitals, mut unhealthy } = serde_json::from_slice(&best.body).unwrap_or_default();
        let replies = all.iter().filter_map(|(_, response)| response.as_ref().ok());
        for own in
            replies.filter(|reply| reply.outcome.cluster_id == best.outcome.cluster_id).filter_map(own_disk_trouble)
        {
            unhealthy.retain(|member| member.id != own.id);
            unhealthy.push(own);
        }
        unhealthy.sort_by_key(|member| member.id);
        adopt_leaders_verdict(&mut best.outcome, &vitals);
        Ok(Self { new_roles: new_roles(&best.body), best, vitals, unhealthy, all })
    }

    /// Whether the cluster has a healthy leader and a quorum.
    fn can_grant(&self) -> bool {
        let cluster = &self.best.outcome;
        let is_led = cluster.leader.is_some() && !has_unhealthy_leader(cluster, &self.unhealthy);
        is_led && voters_surely_missing(cluster, &self.new_roles) == 0 && cluster.founders == 0
    }

    fn overloads(&self) -> Vec<String> {
        overload::lines(self.all.iter().filter_map(|(_, response)| response.as_ref().ok()).chain([&self.best]))
    }

    /// One line for each endpoint that has a different view, or that does not answer.
    fn others(&self) -> String {
        let lines = self.all.iter().filter_map(|(endpoint, response)| match response {
            Ok(reply) => difference(&self.best.outcome, &reply.outcome),
            Err(CallError::Unreachable { last }) => Some(format!("no answer from {}", escaped(last))),
            Err(error) => Some(format!("no answer from {endpoint}: {}", escaped(&error.to_string()))),
        });
        let lines: Vec<_> = lines.collect();
        if lines.is_empty() { String::new() } else { format!("\n\n{}", lines.join("\n")) }
    }
}

/// Only a node itself knows that its data is lost. For the others it is silent.
fn own_disk_trouble(reply: &Reply<ClusterAnswer>) -> Option<UnhealthyMember> {
    let Measured { unhealthy, .. } = serde_json::from_slice(&reply.body).ok()?;
    unhealthy.into_iter().find(|member| member.id == reply.outcome.node_id && member.reason == "disk")
}

fn new_roles(body: &[u8]) -> NewRoles {
    let json: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let members = json["members"].as_array().into_iter().flatten();
    let roles = members.filter_map(|member| Some((member["id"].as_u64()?, escaped(member["role"].as_str()?))));
    roles.filter(|(_, role)| !matches!(role.as_str(), "leader" | "follower" | "learner")).collect()
}

/// Marks the members as reachable or not as the leader sees them. The cluster's health depends on that, even if the
/// view came from a follower.
fn adopt_leaders_verdict(cluster: &mut ClusterAnswer, vitals: &[MemberVitals]) {
    for member in &mut cluster.members {
        let answers = vitals.iter().find(|vitals| vitals.id == member.id).and_then(|vitals| vitals.answers_leader);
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
    client.cluster_at(&leader_endpoint(seen, client.endpoints())?, time_max).await.ok()
}

/// The endpoint of a follower's leader. A member's address has no scheme, so it gets that of the `given` endpoints.
fn leader_endpoint(seen: &ClusterAnswer, given: &[Endpoint]) -> Option<Endpoint> {
    let leader = seen.leader.filter(|leader| *leader != seen.node_id)?;
    let endpoint: Endpoint = seen.members.iter().find(|member| member.id == leader)?.api.parse().ok()?;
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

fn description(cluster: &ClusterAnswer, new_roles: &NewRoles, unhealthy: &[UnhealthyMember]) -> String {
    let Some(cluster_id) = &cluster.cluster_id else { return no_cluster(cluster) };
    let facts = facts_of(cluster, cluster_id, health(cluster, new_roles, unhealthy));
    let facts = table(&facts.map(|(name, fact)| [name.to_owned(), fact]));
    let members = member_table(cluster, new_roles, [NODE, ROLE, ANSWERS, LAG, API, VERSION]);
    format!("{facts}\n{}{}\n{members}", causes(cluster, unhealthy), advice(cluster, cluster_id, new_roles))
}

fn facts_of(cluster: &ClusterAnswer, cluster_id: &str, health: String) -> [(&'static str, String); 8] {
    let snapshot = cluster.snapshot.map_or_else(
        || "none".to_owned(),
        |snapshot| format!("of the log up to {} ({})", snapshot.index, bytes(snapshot.bytes)),
    );
    let tail = format!("{} entries ({})", cluster.tail.entries, bytes(cluster.tail.bytes));
    [
        ("cluster", format!("{}, as node {} sees it", escaped(cluster_id), cluster.node_id)),
        ("leader", format!("{}, term {}", leader(cluster), cluster.term)),
        ("membership", cluster.membership.map_or_else(|| "none known".to_owned(), |membership| membership.to_string())),
        ("health", health),
        ("locks", locks(cluster)),
        ("log", format!("applied {} of {}, {tail} kept", cluster.applied, cluster.last_log)),
        ("snapshot", snapshot),
        ("disk", bytes(cluster.disk_bytes)),
    ]
}

/// What to do without a quorum or after a restore. Each paragraph follows an empty line.
fn advice(cluster: &ClusterAnswer, cluster_id: &str, new_roles: &NewRoles) -> String {
    let recover = if voters_surely_missing(cluster, new_roles) > 0 { WITHOUT_A_MAJORITY } else { "" };
    let hold_off = if cluster.hold_off_ms > 0 { after_a_restore(cluster_id) } else { String::new() };
    format!("{recover}{hold_off}")
}

/// One line for each member that is not healthy, after an empty one.
fn causes(cluster: &ClusterAnswer, unhealthy: &[UnhealthyMember]) -> String {
    let lines: Vec<_> = unhealthy.iter().filter_map(|member| cause(cluster, member)).collect();
    if lines.is_empty() { String::new() } else { format!("\n{}\n", lines.join("\n")) }
}

/// Why a member is not healthy. The node's message names other members by their peer addresses. So if the trouble is
/// between peers, the line has only such addresses, and says so.
fn cause(cluster: &ClusterAnswer, UnhealthyMember { id, reason, message, .. }: &UnhealthyMember) -> Option<String> {
    let member = cluster.members.iter().find(|member| member.id == *id)?;
    let message = cluster.members.iter().fold(message.clone(), |message, MemberBody { id, peer, .. }| {
        message.replace(&format!("node {id} ({peer})"), &format!("node {id} (peer address {peer})"))
    });
    let is_between_peers = matches!(reason.as_str(), "link" | "refused");
    let address = if is_between_peers { format!("peer address {}", member.peer) } else { member.api.clone() };
    Some(escaped(&format!("node {id} ({address}): {message}")))
}

fn has_unhealthy_leader(cluster: &ClusterAnswer, unhealthy: &[UnhealthyMember]) -> bool {
    unhealthy.iter().any(|member| Some(member.id) == cluster.leader)
}

/// The table of round trips, sync times and clock skews.
fn measurements(vitals: &[MemberVitals]) -> String {
    if vitals.is_empty() {
        return String::new();
    }
    let headings = ["node", "round trip", "sync", "clock skew"].map(str::to_owned);
    let rows = vitals.iter().map(|member| measured(member).map(|(_, text)| text));
    format!("\n\n{}", table(&std::iter::once(headings).chain(rows).collect::<Vec<_>>()))
}

/// A member's id, round trip, sync time and clock skew.
fn measured(member: &MemberVitals) -> [(Tone, String); 4] {
    let time = |us: u64, us_max| {
        let text = format!("{}.{} ms", us / 1_000, us % 1_000 / 100);
        if us > us_max { (Tone::Warning, text + " (SLOW)") } else { (Tone::Plain, text) }
    };
    let skew = |ms: i64| match ms.unsigned_abs() {
        0..=SKEW_MS_MAX => (Tone::Plain, format!("{ms:+} ms")),
        length_ms => (Tone::Warning, format!("{} {}", in_words(length_ms), if ms < 0 { "BEHIND" } else { "AHEAD" })),
    };
    let round_trip = member.round_trip_us.map(|us| time(us, ROUND_TRIP_US_MAX));
    let sync = member.sync_us.map(|us| time(us, SYNC_US_MAX));
    let cells = [Some((Tone::Plain, member.id.to_string())), round_trip, sync, member.clock_skew_ms.map(skew)];
    cells.map(|cell| cell.unwrap_or_else(|| (Tone::Plain, "?".to_owned())))
}

fn locks(cluster: &ClusterAnswer) -> String {
    let held = cluster.live_records.saturating_sub(cluster.cooldowns);
    let cooldowns = match cluster.cooldowns {
        0 => String::new(),
        some => format!(", {some} not free yet"),
    };
    let waits = match (cluster.waiting, cluster.longest_wait_ms) {
        (Some(waiting @ 1..), Some(longest_ms)) => {
            format!(", {waiting} waiting, the first for {}", in_words(longest_ms))
        }
        (Some(waiting), _) => format!(", {waiting} waiting"),
        (None, _) => String::new(),
    };
    format!("{held} held{cooldowns}{waits}")
}

/// Explains the hold-off, and how to end it.
fn after_a_restore(cluster_id: &str) -> String {
    format!(
        "
The cluster was restored, and old holders may still be running. If they are
all dead, run
  lockstead hold-off end --confirm {}
",
        escaped(cluster_id)
    )
}

fn members(cluster: &ClusterAnswer, new_roles: &NewRoles) -> String {
    let Some(membership) = cluster.membership else { return no_cluster(cluster) };
    let table = member_table(cluster, new_roles, [NODE, ROLE, ANSWERS, API, PEER]);
    format!("membership {membership}, leader {}\n\n{table}", leader(cluster))
}

fn no_cluster(cluster: &ClusterAnswer) -> String {
    format!("node {} belongs to no cluster yet", cluster.node_id)
}

fn leader(cluster: &ClusterAnswer) -> String {
    cluster.leader.map_or_else(|| "none known".to_owned(), |id| format!("node {id}"))
}

/// The one line that an operator looks for first.
fn health(cluster: &ClusterAnswer, new_roles: &NewRoles, unhealthy: &[UnhealthyMember]) -> String {
    let ailing: Vec<_> = unhealthy.iter().filter(|member| member.reason != "silent").map(|member| member.id).collect();
    let silent: Vec<_> = silent(cluster).into_iter().filter(|id| !ailing.contains(id)).collect();
    let troubles = [(silent, "DOES NOT ANSWER", "DO NOT ANSWER"), (ailing, "IS NOT HEALTHY", "ARE NOT HEALTHY")];
    let troubles = troubles.iter().filter(|(ids, ..)| !ids.is_empty());
    let troubles: Vec<_> = troubles
        .map(|(ids, one, more)| format!("{} {}", nodes(ids), if ids.len() == 1 { one } else { more }))
        .collect();
    let may_go = match cluster.failures_tolerated {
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

/// Members that do not answer the node whose view this is.
fn silent(cluster: &ClusterAnswer) -> BTreeSet<u64> {
    cluster.members.iter().filter(|member| member.reachable == Some(false)).map(|member| member.id).collect()
}

/// How many more voters have to answer for a majority.
pub(super) fn voters_missing(cluster: &ClusterAnswer) -> usize {
    let voters: Vec<_> = cluster.members.iter().filter(|member| member.role != MemberRole::Learner).collect();
    let answering = voters.iter().filter(|voter| voter.reachable != Some(false)).count();
    if voters.is_empty() { 0 } else { (voters.len() / 2 + 1).saturating_sub(answering) }
}

/// As [`voters_missing`], but 0 if it is not known who votes.
fn voters_surely_missing(cluster: &ClusterAnswer, new_roles: &NewRoles) -> usize {
    if new_roles.is_empty() { voters_missing(cluster) } else { 0 }
}

fn nodes(ids: &[u64]) -> String {
    let ids: Vec<_> = ids.iter().map(u64::to_string).collect();
    match ids.split_last() {
        Some((last, [])) => format!("node {last}"),
        Some((last, others)) => format!("nodes {} and {last}", others.join(", ")),
        None => "no node".to_owned(),
    }
}

/// A size in the smallest unit in which its number is below 10,240.
fn bytes(bytes: u64) -> String {
    let (mut rest, mut units) = (bytes, ["KiB", "MiB", "GiB", "TiB"].iter());
    let mut unit = "B";
    while rest >= 10_240 {
        let Some(next) = units.next() else { break };
        (rest, unit) = (rest / 1_024, next);
    }
    format!("{rest} {unit}")
}

fn member_table<const N: usize>(cluster: &ClusterAnswer, new_roles: &NewRoles, columns: [Column; N]) -> String {
    let headings = columns.map(|(heading, _)| heading.to_owned());
    let rows = cluster.members.iter().map(|member| columns.map(|(_, cell)| cell(member, new_roles)));
    table(&std::iter::once(headings).chain(rows).collect::<Vec<_>>())
}

fn role(member: &MemberBody, new_roles: &NewRoles) -> String {
    if let Some(role) = new_roles.get(&member.id) {
        return role.clone();
    }
    match member.role {
        MemberRole::Leader => "leader".to_owned(),
        MemberRole::Follower => "follower".to_owned(),
        MemberRole::Learner => "learner".to_owned(),
    }
}

fn answers(member: &MemberBody) -> String {
    match (member.reachable, member.last_contact_ms) {
        (Some(true), _) => "yes".to_owned(),
        (Some(false), Some(ms)) => format!("not for {}", in_words(ms)),
        (Some(false), None) => "no".to_owned(),
        (None, _) => "?".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units() {
        let sizes = [0, 10_239, 10_240, 64 << 20, u64::MAX].map(bytes);
        assert_eq!(sizes, ["0 B", "10239 B", "10 KiB", "64 MiB", "16777215 TiB"]);
    }

    /// As node 1 sees it: it leads, and node 2 has not answered for a minute.
    fn two_nodes() -> ClusterAnswer {
        serde_json::from_str(
            r#"{"cluster_id":"c","node_id":1,"peer":"h1:2","leader":1,"term":3,"last_log":9,
            "committed":9,"applied":9,"lease_ms":61000,"failures_tolerated":0,"snapshot":null,
            "tail":{"entries":9,"bytes":900},"live_records":3,"cooldowns":1,"waiting":5,
            "longest_wait_ms":250123,"hold_off_ms":0,"founders":0,"disk_bytes":20480,"membership":"3-7","members":[
            {"id":1,"role":"leader","api":"h1:1","peer":"h1:2","incarnation":"i","version":"0.1.0","starts":1,"reachable":true,
             "last_contact_ms":0,"matched":9,"lag":0},
            {"id":2,"role":"follower","api":"h2:1","peer":"h2:2","incarnation":"i","version":"0.1.0","starts":1,"reachable":false,
             "last_contact_ms":61234,"matched":4,"lag":5}]}"#,
        )
        .unwrap()
    }

    #[test]
    fn the_state_of_a_cluster_is_read_at_a_glance() {
        let mut cluster = two_nodes();
        let expected = "\
cluster     c, as node 1 sees it
leader      node 1, term 3
membership  3-7
health      NO MAJORITY: no locks are granted until one more node is back
locks       2 held, 1 not free yet, 5 waiting, the first for 4 min 10 s
log         applied 9 of 9, 9 entries (900 B) kept
snapshot    none
disk        20 KiB

Start the missing nodes on their own data. If that data is lost for good, see
  lockstead recover --help

node  role      answers            lag  api   version
1     leader    yes                0    h1:1  0.1.0
2     follower  not for 1 min 1 s  5    h2:1  0.1.0";
        assert_eq!(description(&cluster, &NewRoles::new(), &[]), expected);
        cluster.members[1].role = MemberRole::Learner;
        assert_eq!(health(&cluster, &NewRoles::new(), &[]), "node 2 DOES NOT ANSWER, no more can be lost");
        cluster.hold_off_ms = 86_399_000;
        let held_off = description(&cluster, &NewRoles::new(), &[]);
        assert!(held_off.contains("NO LOCKS ARE GRANTED for another 23 h 59 min\n"), "{held_off}");
        assert!(held_off.contains("\n  lockstead hold-off end --confirm c\n\nnode"), "{held_off}");
        cluster.leader = None;
        assert!(description(&cluster, &NewRoles::new(), &[]).contains("NO LEADER"));
        assert!(members(&cluster, &NewRoles::new()).starts_with("membership 3-7, leader none known\n"));
    }

    #[test]
    fn a_member_that_is_not_healthy_is_shown_with_its_address_and_the_cause() {
        let mut cluster = two_nodes();
        cluster.members[1].role = MemberRole::Learner;
        let refused = [UnhealthyMember::new(2, "refused".to_owned(), "another\x1b cluster".to_owned())];
        let shown = description(&cluster, &NewRoles::new(), &refused);
        assert!(shown.contains("health      node 2 IS NOT HEALTHY, no more can be lost\n"), "{shown}");
        assert!(shown.contains("\n\nnode 2 (peer address h2:2): another") && !shown.contains('\x1b'), "{shown}");
        let stuck = [UnhealthyMember::new(1, "no_commit".to_owned(), String::new())];
        assert!(health(&cluster, &NewRoles::new(), &stuck).starts_with("THE LEADER IS NOT HEALTHY"));
    }

    #[test]
    fn the_cause_of_a_broken_link_has_only_peer_addresses() {
        let link = UnhealthyMember::new(2, "link".to_owned(), "it can't call node 1 (h1:2)".to_owned());
        let expected = "node 2 (peer address h2:2): it can't call node 1 (peer address h1:2)";
        assert_eq!(cause(&two_nodes(), &link).unwrap(), expected);
    }

    #[test]
    fn vitals_show_what_is_wrong_and_whom_the_leader_reaches() {
        let Measured { vitals, .. } = serde_json::from_str(
            r#"{"vitals":[{"id":1,"round_trip_us":0,"sync_us":300100,"clock_skew_ms":2},
            {"id":2,"answers_leader":true,"round_trip_us":250000,"sync_us":850,"clock_skew_ms":-61000},{"id":3}]}"#,
        )
        .unwrap();
        let expected = "

node  round trip       sync             clock skew
1     0.0 ms           300.1 ms (SLOW)  +2 ms
2     250.0 ms (SLOW)  0.8 ms           1 min 1 s BEHIND
3     ?                ?                ?";
        assert_eq!(measurements(&vitals), expected);
        assert_eq!(measurements(&[]), "");
        let mut cluster = two_nodes();
        adopt_leaders_verdict(&mut cluster, &vitals);
        assert_eq!(health(&cluster, &NewRoles::new(), &[]), "all nodes answer, no more can be lost");
    }

    #[test]
    fn the_leader_is_asked_over_tls_if_the_follower_was() {
        let seen = ClusterAnswer { node_id: 2, ..two_nodes() };
        for (given, expected) in [("https://h2:1", "https://h1:1"), ("h2:1", "http://h1:1")] {
            assert_eq!(leader_endpoint(&seen, &[given.parse().unwrap()]).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn a_majority_is_more_than_half_of_the_voters() {
        let mut cluster = two_nodes();
        let (there, gone) = (cluster.members[0].clone(), cluster.members[1].clone());
        let learner = MemberBody { role: MemberRole::Learner, ..gone.clone() };
        for (answering, silent, expected) in
            [(1, 0, 0), (1, 1, 1), (2, 1, 0), (1, 2, 1), (2, 2, 1), (3, 2, 0), (1, 4, 2)]
        {
            let voters = [vec![there.clone(); answering], vec![gone.clone(); silent], vec![learner.clone()]];
            cluster.members = voters.concat();
            assert_eq!(voters_missing(&cluster), expected, "{answering} answer, {silent} do not");
        }
    }

    #[test]
    fn a_node_that_sees_it_differently_says_how() {
        let best = two_nodes();
        assert_eq!(difference(&best, &best), None);
        let mut view = ClusterAnswer { node_id: 3, leader: None, ..two_nodes() };
        view.members[0].reachable = Some(false);
        assert_eq!(
            difference(&best, &view).unwrap(),
            "node 3 has not heard from a leader, and gets no answer from node 1"
        );
        let stranger = ClusterAnswer { node_id: 3, cluster_id: Some("d".into()), ..best.clone() };
        assert_eq!(difference(&best, &stranger).unwrap(), "node 3 at h1:2 belongs to cluster d");
        assert_eq!(nodes(&[2, 3, 4]), "nodes 2, 3 and 4");
    }
}
