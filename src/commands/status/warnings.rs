//! The lines of `status` about what will break next.

use std::collections::BTreeMap;
use std::path::Path;

use lockstead_client::api::{ClusterAnswer, Warning};
use lockstead_raft::{certificates_in, wall_time};
use lockstead_server::near_expiry;

use crate::output::escaped;

/// Each node's warnings about itself, and those about the cluster from the first view that has any.
pub(super) fn lines<'a>(views: impl Iterator<Item = &'a ClusterAnswer>) -> Vec<String> {
    let mut lines: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for view in views {
        let new: Vec<_> = view.warnings.iter().filter(|warning| !lines.contains_key(&warning.node)).collect();
        for Warning { node, message, .. } in new {
            let whose = node.map_or_default(|id| format!("node {id}: "));
            lines.entry(*node).or_default().push(escaped(&format!("WARNING: {whose}{message}.")));
        }
    }
    lines.into_values().flatten().collect()
}

/// The warning about the administrator's certificate, which no node knows.
pub(super) fn of_certificate(file: &Path) -> Option<String> {
    // A pipe can't be read a second time.
    let certificates = file.is_file().then(|| certificates_in(file))?.ok()?;
    let own = certificates.first()?;
    let lifetime_ms = own.not_before_unix_s.saturating_mul(1_000)..own.not_after_unix_s.saturating_mul(1_000);
    let expiry = near_expiry(lifetime_ms, wall_time().0)?;
    let advice = "See \"Certificates that expire\" in the runbooks";
    Some(escaped(&format!("WARNING: your certificate {} {expiry}. {advice}.", file.display())))
}
