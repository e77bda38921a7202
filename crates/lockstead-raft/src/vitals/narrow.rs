//! Probes for links that lose large packets, as with a wrong MTU.
//!
//! Heartbeats and polls are small, so such a link would look well until a large entry or request is stuck on it. Each
//! probe has a connection of its own, because a lost packet holds up all that follows it.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use futures::future::join_all;
use lockstead_core::NodeId;
use tokio::time::{Instant, sleep_until};

use crate::consensus::members;
use crate::host::millis;
use crate::node::Node;
use crate::peer::lock;

const PROBE_EVERY: Duration = Duration::from_secs(1);

/// The members whose last probe failed, each with the time from the first to the last of the failures in a row.
#[derive(Default)]
pub(super) struct NarrowLinks(Mutex<BTreeMap<NodeId, (Instant, Duration)>>);

impl NarrowLinks {
    /// How long the link to each of those members has been narrow, in milliseconds.
    pub(super) fn lasted_ms(&self) -> BTreeMap<NodeId, u64> {
        lock(&self.0).iter().map(|(id, (_, lasted))| (*id, millis(*lasted))).collect()
    }

    /// Probes all other members until the future is dropped.
    pub(super) async fn keep_probing(&self, node: &Node) {
        loop {
            let (began, (_, others)) = (Instant::now(), members(&node.raft));
            lock(&self.0).retain(|id, _| others.iter().any(|(other, _)| other == id));
            let probes = others.iter().map(async |(id, member)| {
                let is_narrow = node.dialer.loses_large_packets(*id, member).await;
                let mut links = lock(&self.0);
                let since = links.remove(id).map_or(began, |(since, _)| since);
                links.extend(is_narrow.then(|| (*id, (since, since.elapsed()))));
            });
            join_all(probes).await;
            sleep_until(began + PROBE_EVERY).await;
        }
    }
}
