//! The search for separate clusters at the addresses in `--join`. A client that has these addresses can get the same lock
//! from each cluster.
//!
//! A node only reports what it finds, and goes on serving. It can't know which cluster is the right one, and all nodes
//! find out at once. So if they stopped, one reused address would stop a cluster that works.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use futures::future::join_all;
use lockstead_client::Client;
use lockstead_core::ClusterId;
use lockstead_raft::Replica;
use tokio::time::{Instant, sleep};
use tracing::{error, info};

use super::config::ServeOptions;
use super::{ASK_TIME_MAX, Addresses};

/// The pause between two searches doubles up to the longest. It is short at first, because nodes often start together.
const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_LONGEST: Duration = Duration::from_secs(10);
/// The error is logged again after this time, so that it is among the recent lines.
const REPEAT_AFTER: Duration = Duration::from_mins(10);

const ADVICE: &str = "Clients that use both can get the same lock twice. Stop the nodes of the cluster that should not \
    exist, or correct --join. See \"Separate clusters\" in the runbooks";

/// Searches again and again, and reports in the log and through the replica.
pub(super) async fn watch(replica: &Replica, options: &ServeOptions, own: &Addresses) -> ! {
    let endpoints = options.join_endpoints();
    let Some(mine) = replica.cluster_id().filter(|_| !endpoints.is_empty()) else { pending().await };
    let (mut pause, mut logged_at) = (PAUSE_FIRST, Instant::now());
    loop {
        let found = search(&own.client(&endpoints), mine).await;
        let has_changed = found != replica.other_clusters();
        if found.is_empty() && has_changed {
            info!("no other cluster answers at the addresses in --join any more");
        } else if !found.is_empty() && (has_changed || logged_at.elapsed() >= REPEAT_AFTER) {
            let others: Vec<_> = found.iter().map(|(address, id)| format!("{address} to cluster {id}")).collect();
            let others = others.join(", and ");
            error!("--join has separate clusters: this node belongs to cluster {mine}, but {others}. {ADVICE}");
            logged_at = Instant::now();
        }
        replica.note_other_clusters(found);
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_LONGEST);
    }
}

/// The endpoints that belong to another cluster than `mine`. An empty node belongs to none.
async fn search(client: &Client, mine: ClusterId) -> BTreeMap<String, ClusterId> {
    let asking = client.endpoints().iter().map(async |endpoint| {
        let id: ClusterId = client.cluster_at(endpoint, ASK_TIME_MAX).await.ok()?.outcome.cluster_id?.parse().ok()?;
        (id != mine).then(|| (endpoint.authority().to_owned(), id))
    });
    join_all(asking).await.into_iter().flatten().collect()
}
