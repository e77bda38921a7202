//! The lines of `status` about what will break next.

use std::collections::BTreeMap;

use lockstead_client::Reply;
use lockstead_client::api::ClusterAnswer;
use serde::Deserialize;

use crate::output::escaped;

/// The part of a view that nodes of earlier releases don't send.
#[derive(Default, Deserialize)]
struct View {
    warnings: Vec<Warning>,
}

#[derive(Deserialize)]
struct Warning {
    node: Option<u64>,
    message: String,
}

/// Each node's warnings about itself, and those about the cluster from the first view that has any.
pub(super) fn lines<'a>(views: impl Iterator<Item = &'a Reply<ClusterAnswer>>) -> Vec<String> {
    let mut lines: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for view in views {
        let View { mut warnings } = serde_json::from_slice(&view.body).unwrap_or_default();
        warnings.retain(|warning| !lines.contains_key(&warning.node));
        for Warning { node, message } in warnings {
            let whose = node.map(|id| format!("node {id}: ")).unwrap_or_default();
            lines.entry(node).or_default().push(escaped(&format!("WARNING: {whose}{message}.")));
        }
    }
    lines.into_values().flatten().collect()
}
