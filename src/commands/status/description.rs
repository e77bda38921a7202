//! The cluster in words, as a pipe gets it.

use lockstead_client::api::{ClusterAnswer, MemberBody, UnhealthyMember};
use lockstead_core::units::in_words;

use super::endpoints::Endpoints;
use super::health::{health, voters_surely_missing};
use super::members::{ANSWERS, API, LAG, NODE, NewRoles, PEER, ROLE, VERSION, member_table};
use crate::output::{escaped, table};

const WITHOUT_A_MAJORITY: &str = "
Start the missing nodes on their own data. If that data is lost for good, see
  lockstead recover --help
";

pub(super) fn description(
    cluster: &ClusterAnswer,
    new_roles: &NewRoles,
    unhealthy: &[UnhealthyMember],
    endpoints: &Endpoints,
) -> String {
    let Some(cluster_id) = &cluster.cluster_id else { return no_cluster(cluster) };
    let facts = facts_of(cluster, cluster_id, health(cluster, new_roles, unhealthy, endpoints));
    let facts = table(&facts.map(|(name, fact)| [name.to_owned(), fact]));
    let members = member_table(cluster, new_roles, [NODE, ROLE, ANSWERS, LAG, API, VERSION]);
    let separate = endpoints.separate_clusters(cluster).map_or_default(|text| format!("\n{text}\n"));
    format!("{facts}\n{separate}{}{}\n{members}", causes(cluster, unhealthy), advice(cluster, cluster_id, new_roles))
}

pub(super) fn members(cluster: &ClusterAnswer, new_roles: &NewRoles) -> String {
    let Some(membership) = cluster.membership else { return no_cluster(cluster) };
    let table = member_table(cluster, new_roles, [NODE, ROLE, ANSWERS, API, PEER]);
    format!("membership {membership}, leader {}\n\n{table}", leader(cluster))
}

pub(super) fn facts_of(cluster: &ClusterAnswer, cluster_id: &str, health: String) -> [(&'static str, String); 8] {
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
pub(super) fn advice(cluster: &ClusterAnswer, cluster_id: &str, new_roles: &NewRoles) -> String {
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
pub(super) fn cause(
    cluster: &ClusterAnswer,
    UnhealthyMember { id, reason, message, .. }: &UnhealthyMember,
) -> Option<String> {
    let member = cluster.members.iter().find(|member| member.id == *id)?;
    let message = cluster.members.iter().fold(message.clone(), |message, MemberBody { id, peer, .. }| {
        message.replace(&format!("node {id} ({peer})"), &format!("node {id} (peer address {peer})"))
    });
    let is_between_peers = matches!(reason.as_str(), "link" | "refused");
    let address = if is_between_peers { format!("peer address {}", member.peer) } else { member.api.clone() };
    Some(escaped(&format!("node {id} ({address}): {message}")))
}

fn locks(cluster: &ClusterAnswer) -> String {
    let held = cluster.live_records.saturating_sub(cluster.cooldowns);
    let cooldowns = match cluster.cooldowns {
        0 => String::new(),
        some => format!(", {some} not free yet"),
    };
    let waits = match (cluster.waiting, cluster.longest_wait_ms) {
        // The longest wait leaves standbys out.
        (Some(waiting @ 1..), Some(0)) => format!(", {waiting} waiting, only standbys"),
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

pub(super) fn no_cluster(cluster: &ClusterAnswer) -> String {
    format!("node {} belongs to no cluster yet", cluster.node_id)
}

pub(super) fn leader(cluster: &ClusterAnswer) -> String {
    cluster.leader.map_or_else(|| "none known".to_owned(), |id| format!("node {id}"))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::status::example::two_nodes;
    use lockstead_client::api::MemberRole;

    #[test]
    fn sizes_have_units() {
        let sizes = [0, 10_239, 10_240, 64 << 20, u64::MAX].map(bytes);
        assert_eq!(sizes, ["0 B", "10239 B", "10 KiB", "64 MiB", "16777215 TiB"]);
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
        assert_eq!(description(&cluster, &NewRoles::new(), &[], &Endpoints::default()), expected);
        cluster.members[1].role = MemberRole::Learner;
        assert_eq!(
            health(&cluster, &NewRoles::new(), &[], &Endpoints::default()),
            "node 2 DOES NOT ANSWER, no more can be lost"
        );
        cluster.hold_off_ms = 86_399_000;
        let held_off = description(&cluster, &NewRoles::new(), &[], &Endpoints::default());
        assert!(held_off.contains("NO LOCKS ARE GRANTED for another 23 h 59 min\n"), "{held_off}");
        assert!(held_off.contains("\n  lockstead hold-off end --confirm c\n\nnode"), "{held_off}");
        cluster.leader = None;
        assert!(description(&cluster, &NewRoles::new(), &[], &Endpoints::default()).contains("NO LEADER"));
        assert!(members(&cluster, &NewRoles::new()).starts_with("membership 3-7, leader none known\n"));
    }

    #[test]
    fn a_member_that_is_not_healthy_is_shown_with_its_address_and_the_cause() {
        let mut cluster = two_nodes();
        cluster.members[1].role = MemberRole::Learner;
        let refused = [UnhealthyMember::new(2, "refused".to_owned(), "another\x1b cluster".to_owned())];
        let shown = description(&cluster, &NewRoles::new(), &refused, &Endpoints::default());
        assert!(shown.contains("health      node 2 IS NOT HEALTHY, no more can be lost\n"), "{shown}");
        assert!(shown.contains("\n\nnode 2 (peer address h2:2): another") && !shown.contains('\x1b'), "{shown}");
        let stuck = [UnhealthyMember::new(1, "no_commit".to_owned(), String::new())];
        assert!(
            health(&cluster, &NewRoles::new(), &stuck, &Endpoints::default()).starts_with("THE LEADER IS NOT HEALTHY")
        );
    }

    #[test]
    fn the_cause_of_a_broken_link_has_only_peer_addresses() {
        let link = UnhealthyMember::new(2, "link".to_owned(), "it can't call node 1 (h1:2)".to_owned());
        let expected = "node 2 (peer address h2:2): it can't call node 1 (peer address h1:2)";
        assert_eq!(cause(&two_nodes(), &link).unwrap(), expected);
    }
}
