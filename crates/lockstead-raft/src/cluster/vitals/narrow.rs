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

use crate::cluster::consensus::members;
use crate::cluster::node::Node;
use crate::host::millis;
use crate::transport::peer::lock;

const PROBE_EVERY: Duration = Duration::from_secs(1);

/// The members whose probes fail, each with the time that the failures in a row took. Only a success clears a member, so
/// a restart does not.
#[derive(Default)]
pub(super) struct NarrowLinks(Mutex<BTreeMap<NodeId, Duration>>);

impl NarrowLinks {
    /// How long the link to each of those members has been narrow, in milliseconds.
    pub(super) fn lasted_ms(&self) -> BTreeMap<NodeId, u64> {
        lock(&self.0).iter().map(|(id, lasted)| (*id, millis(*lasted))).collect()
    }

    /// Probes all other members until the future is dropped.
    pub(super) async fn keep_probing(&self, node: &Node) {
        loop {
            let (began, (_, others)) = (Instant::now(), members(&node.raft));
            lock(&self.0).retain(|id, _| others.iter().any(|(other, _)| other == id));
            let probes =
                others.iter().map(async |(id, member)| match node.dialer.loses_large_packets(*id, member).await {
                    Some(true) => {
                        // One failure is never enough, however long it took: this process may have been paused.
                        let took = began.elapsed().clamp(PROBE_EVERY, node.timing.answer());
                        *lock(&self.0).entry(*id).or_default() += took;
                    }
                    Some(false) => {
                        lock(&self.0).remove(id);
                        node.contacts.note_connection(*id);
                    }
                    None => {}
                });
            join_all(probes).await;
            sleep_until(began + PROBE_EVERY).await;
        }
    }
}
