//! The table of members.

use std::collections::BTreeMap;

use lockstead_client::api::{ClusterAnswer, MemberBody, MemberRole};
use lockstead_core::units::in_words;

use crate::output::{escaped, table};

/// A column of a table of members: its heading and its cells.
pub(super) type Column = (&'static str, fn(&MemberBody, &NewRoles) -> String);

/// The roles that only a newer node knows, by node id. Whether such a member votes is not known here.
pub(super) type NewRoles = BTreeMap<u64, String>;

pub(super) const NODE: Column = ("node", |member, _| member.id.to_string());
pub(super) const ROLE: Column = ("role", role);
pub(super) const ANSWERS: Column = ("answers", |member, _| answers(member));
pub(super) const LAG: Column = ("lag", |member, _| member.lag.map_or_else(|| "?".to_owned(), |lag| lag.to_string()));
pub(super) const API: Column = ("api", |member, _| escaped(&member.api));
pub(super) const PEER: Column = ("peer", |member, _| escaped(&member.peer));
pub(super) const VERSION: Column = ("version", |member, _| escaped(&member.version));

pub(super) fn new_roles(body: &[u8]) -> NewRoles {
    let json: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let members = json["members"].as_array().into_iter().flatten();
    let roles = members.filter_map(|member| Some((member["id"].as_u64()?, escaped(member["role"].as_str()?))));
    roles.filter(|(_, role)| !matches!(role.as_str(), "leader" | "follower" | "learner")).collect()
}

pub(super) fn member_table<const N: usize>(
    cluster: &ClusterAnswer,
    new_roles: &NewRoles,
    columns: [Column; N],
) -> String {
    let headings = columns.map(|(heading, _)| heading.to_owned());
    let rows = cluster.members.iter().map(|member| columns.map(|(_, cell)| cell(member, new_roles)));
    table(&std::iter::once(headings).chain(rows).collect::<Vec<_>>())
}

pub(super) fn role(member: &MemberBody, new_roles: &NewRoles) -> String {
    if let Some(role) = new_roles.get(&member.id) {
        return role.clone();
    }
    match member.role {
        MemberRole::Leader => "leader".to_owned(),
        MemberRole::Follower => "follower".to_owned(),
        _ => "learner".to_owned(),
    }
}

pub(super) fn answers(member: &MemberBody) -> String {
    match (member.reachable, member.last_contact_ms) {
        (Some(true), _) => "yes".to_owned(),
        (Some(false), Some(ms)) => format!("not for {}", in_words(ms)),
        (Some(false), None) => "no".to_owned(),
        (None, _) => "?".to_owned(),
    }
}
