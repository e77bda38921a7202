//! The cluster on a terminal: its health and the causes of trouble first, and unhealthy members at the top of the table.

use lockstead_client::api::{MemberBody, MemberVitals};

use super::description::{advice, cause, facts_of, leader, no_cluster};
use super::health::health;
use super::members::{answers, role};
use super::views::Views;
use super::vitals::measured;
use crate::output::{Cell, Column, Screen, Tone, addresses_in, escaped, facts, listing, with_addresses};

/// The whole output of `status`.
pub(super) fn status(screen: Screen, views: &Views) -> String {
    let cluster = &views.best.outcome;
    let addresses = addresses_in(cluster);
    let prose = |tone, text: &str| screen.wrap(&screen.paint(tone, &with_addresses(text.trim(), &addresses)));
    let others = prose(Tone::Warning, &views.others());
    let Some(cluster_id) = &cluster.cluster_id else {
        return paragraphs([prose(Tone::Trouble, &no_cluster(cluster)), others]);
    };
    let health = health(cluster, &views.new_roles, &views.unhealthy, &views.endpoints);
    let mut rows = facts_of(cluster, cluster_id, screen.paint(tone_of_cluster(views), &health));
    rows.sort_by_key(|(name, _)| *name != "health");
    let causes = views.unhealthy.iter().filter_map(|member| cause(cluster, member)).chain(views.overloads());
    let causes = views.endpoints.separate_clusters(cluster).into_iter().chain(causes);
    let causes: Vec<_> = causes.map(|cause| screen.wrap(&screen.paint(Tone::Trouble, &cause))).collect();
    let columns = [
        Column::essential("node"),
        Column::essential("role"),
        Column::essential("answers"),
        Column::optional("lag", 2),
        Column::optional("api", 3),
        Column::optional("version", 1),
    ];
    let members = member_rows(views, |member, [node, role, answers]| {
        let lag = member.lag.map_or_else(|| "?".to_owned(), |lag| lag.to_string());
        [node, role, answers, lag.into(), escaped(&member.api).into(), escaped(&member.version).into()]
    });
    paragraphs([
        facts(screen, rows.map(|(name, fact)| (name, with_addresses(&fact, &addresses)))),
        causes.join("\n"),
        views.warnings().iter().map(|warning| prose(Tone::Warning, warning)).collect::<Vec<_>>().join("\n"),
        prose(Tone::Plain, &advice(cluster, cluster_id, &views.new_roles)),
        listing(screen, columns, &members),
        measurements(screen, &views.best.outcome.vitals),
        others,
    ])
}

/// The output of `member list`.
pub(super) fn members(screen: Screen, views: &Views) -> String {
    let cluster = &views.best.outcome;
    let Some(membership) = cluster.membership else { return screen.wrap(&no_cluster(cluster)) };
    let head = with_addresses(&format!("membership {membership}, leader {}", leader(cluster)), &addresses_in(cluster));
    let columns = [
        Column::essential("node"),
        Column::essential("role"),
        Column::essential("answers"),
        Column::optional("api", 2),
        Column::optional("peer", 1),
    ];
    let rows = member_rows(views, |member, [node, role, answers]| {
        [node, role, answers, escaped(&member.api).into(), escaped(&member.peer).into()]
    });
    paragraphs([screen.wrap(&head), listing(screen, columns, &rows)])
}

/// One row for each member, those with trouble first. `row` gets the cells for the id, the role and `answers`.
fn member_rows<const N: usize>(views: &Views, row: impl Fn(&MemberBody, [Cell; 3]) -> [Cell; N]) -> Vec<[Cell; N]> {
    let mut members: Vec<_> = views.best.outcome.members.iter().map(|it| (tone_of_member(views, it), it)).collect();
    members.sort_by_key(|(tone, _)| *tone);
    let rows = members.into_iter().map(|(tone, member)| {
        let answers = match member.reachable {
            Some(true) if tone == Tone::Trouble => "yes, unhealthy".to_owned(),
            _ => answers(member),
        };
        row(
            member,
            [Cell::new(tone, member.id.to_string()), role(member, &views.new_roles).into(), Cell::new(tone, answers)],
        )
    });
    rows.collect()
}

fn tone_of_member(views: &Views, member: &MemberBody) -> Tone {
    let is_unhealthy = member.reachable == Some(false) || views.unhealthy.iter().any(|it| it.id == member.id);
    if is_unhealthy { Tone::Trouble } else { Tone::Plain }
}

fn tone_of_cluster(views: &Views) -> Tone {
    let cluster = &views.best.outcome;
    if !views.is_sound() || cluster.hold_off_ms > 0 {
        return Tone::Trouble;
    }
    let is_healthy = cluster.members.iter().all(|member| tone_of_member(views, member) == Tone::Plain);
    if is_healthy && views.overloads().is_empty() && views.endpoints.trouble().is_none() {
        Tone::Plain
    } else {
        Tone::Warning
    }
}

fn measurements(screen: Screen, vitals: &[MemberVitals]) -> String {
    if vitals.is_empty() {
        return String::new();
    }
    let rows: Vec<_> = vitals.iter().map(|member| measured(member).map(|(tone, text)| Cell::new(tone, text))).collect();
    listing(screen, ["node", "round trip", "sync", "clock skew"].map(Column::essential), &rows)
}

fn paragraphs<const N: usize>(parts: [String; N]) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n\n")
}
