//! Holders that have come through another protocol: Terraform, and Redis clients.
//!
//! They are recognised by the labels that the node gives them. Any client can set these labels, so they prove nothing.

use serde::Deserialize;

use super::labels::{Labels, USER, label};
use crate::output::{escaped, quoted};

/// The label with the lock info of a Terraform run, as JSON.
pub(super) const TERRAFORM: &str = "lockstead.terraform";
/// The label that stands for the value of a Redis key.
const REDIS: &str = "lockstead.redis";
/// The label with the name that a Redis client has given itself.
const CLIENT: &str = "client";

/// The fields of Terraform's lock info that people look for.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct LockInfo {
    #[serde(rename = "ID")]
    id: String,
    operation: String,
    version: String,
    who: String,
    info: String,
}

/// The kind of client, as in `Terraform`.
pub(super) fn kind(labels: &Labels) -> Option<&'static str> {
    let kinds = [(REDIS, "a Redis client"), (TERRAFORM, "Terraform")];
    kinds.into_iter().find_map(|(key, kind)| labels.contains_key(key).then_some(kind))
}

/// The kind of client with its user or its name, as in `Terraform as builder`.
pub(super) fn named_kind(labels: &Labels) -> Option<String> {
    let kind = kind(labels)?;
    let name = if labels.contains_key(REDIS) {
        labels.get(CLIENT).map(|name| format!(" {}", quoted(name)))
    } else {
        label(labels, USER).map(|user| format!(" as {user}"))
    };
    Some(format!("{kind}{}", name.unwrap_or_default()))
}

/// Whether a label is one that the node keeps for a protocol, and not for people.
pub(super) fn is_internal(key: &str) -> bool {
    key == TERRAFORM || key.starts_with(REDIS)
}

/// Describes a Terraform run, as in `apply, version 1.11.5, lock ID 3f1c…`. `terraform force-unlock` needs that ID.
pub(super) fn terraform_run(labels: &Labels) -> Option<String> {
    let LockInfo { id, operation, version, who, info } = serde_json::from_str(labels.get(TERRAFORM)?).ok()?;
    let operation = operation.strip_prefix("OperationType").unwrap_or(&operation).to_lowercase();
    // A node copies `Who` into the labels, unless the lock info leaves no room for that.
    let who = if labels.contains_key(USER) { String::new() } else { who };
    let parts = [("", operation), ("by ", who), ("version ", version), ("lock ID ", id), ("info: ", info)];
    let parts =
        parts.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| format!("{name}{}", escaped(value)));
    Some(parts.collect::<Vec<_>>().join(", "))
}
