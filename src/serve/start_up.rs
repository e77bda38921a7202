//! The end of a node's start, as systemd learns it. `systemctl start` and `restart` return then.
//!
//! A member's start ends when it is ready, so a rolling restart takes down one node at a time. But an operator who starts
//! a stopped cluster starts the next node only after this one. So the start also ends if this node can't get ready
//! without others: it is new and waits for them, or no quorum runs.

use std::future::pending;
use std::sync::Once;
use std::time::Duration;

use futures::future::join_all;
use lockstead_client::api::{ClusterAnswer, MemberRole};
use lockstead_client::{Client, Endpoint};
use lockstead_raft::{Replica, Tls, has_node};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::config::ServeOptions;
use super::{ASK_TIME_MAX, Addresses, client};
use crate::output::Reader;
use crate::system::ServiceManager;

const POLL: Duration = Duration::from_millis(500);
/// How long a member waits before it concludes that no quorum runs. A leader calls it within this time, even if this
/// node can't reach the others' client ports.
const ALONE_AFTER: Duration = Duration::from_secs(3);
/// How long a quorum that runs may take to elect a leader. After that, it needs a node that has not been started yet.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a new node may take to get its vote before its start ends anyway.
const ENTER_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) fn ready() {
    tell("READY=1\n", "running");
}

/// The process stays, so `systemctl status` would show nothing wrong.
pub(super) fn data_is_lost() {
    tell("", "ITS DATA IS LOST, and it takes no part in its cluster: see the log");
}

/// Ends the start of a node that is not a member yet. If the nodes that it needs are there, it first gets time to enter,
/// so that a new cluster works when the start of its last node returns.
pub(super) async fn while_entering(options: &ServeOptions, own: &Addresses) -> ! {
    if ServiceManager::from_env().is_none() {
        pending::<!>().await;
    }
    let views = views(&own.client(&options.join_endpoints())).await;
    let can_found = options.may_create_cluster() && views.len() == options.join.len();
    if can_found || views.iter().any(|view| view.leader.is_some()) {
        sleep(ENTER_TIME_MAX).await;
    }
    tell("READY=1\n", "waiting to create or join a cluster: see the log");
    pending().await
}

/// Ends the start of a node whose name does not resolve, unless its cluster runs without it.
pub(super) async fn while_waiting_for_dns(options: &ServeOptions) -> ! {
    const STATUS: &str = "waiting for DNS: see the log";
    if ServiceManager::from_env().is_some() {
        sleep(ALONE_AFTER).await;
        tell("", STATUS);
        if has_node(&options.data_dir) {
            let tls = options.tls_dir.as_deref().and_then(|dir| Tls::open(dir).ok());
            let others = client(tls.as_ref(), &options.join_endpoints());
            while views(&others).await.iter().any(|view| view.leader.is_some()) {
                sleep(POLL).await;
            }
        }
        tell("READY=1\n", STATUS);
    }
    pending().await
}

/// Says why a member is not ready, and ends its start if it needs nodes that don't run.
pub(super) async fn while_not_ready(replica: &Replica, own: &Addresses) -> ! {
    if ServiceManager::from_env().is_none() {
        pending::<!>().await;
    }
    let (mut leader_seen, mut last, mut has_ended) = (Instant::now(), None, false);
    loop {
        let why = replica.readiness().err().map(|why| format!("not ready yet: {why}"));
        if let Some(status) = why.as_ref().filter(|_| why != last) {
            tell("", status);
        }
        last = why;
        if !has_ended {
            match others(replica, own).await {
                Others::HaveLeader => leader_seen = Instant::now(),
                Others::MayElect => has_ended = leader_seen.elapsed() >= ELECTION_TIME_MAX,
                Others::TooFew => has_ended = leader_seen.elapsed() >= ALONE_AFTER,
            }
            if has_ended {
                info!("no quorum runs, so systemd does not wait for this node any longer: start the other nodes");
                tell("READY=1\n", last.as_deref().unwrap_or("running"));
            }
        }
        sleep(POLL).await;
    }
}

/// The state of the other voters, as a member that has just started sees it.
enum Others {
    HaveLeader,
    /// Together with this node, those that answer are a quorum.
    MayElect,
    TooFew,
}

async fn others(replica: &Replica, own: &Addresses) -> Others {
    let view = replica.view();
    let voters: Vec<_> = view.members.iter().filter(|member| member.role != MemberRole::Learner).collect();
    let others = voters.iter().filter(|voter| voter.id != view.node_id);
    let endpoints = others.filter_map(|voter| voter.api.parse::<Endpoint>().ok());
    let endpoints: Vec<_> = endpoints.map(|other| if own.tls.is_some() { other.over_tls() } else { other }).collect();
    let mut views = views(&own.client(&endpoints)).await;
    views.retain(|other| other.cluster_id == view.cluster_id);
    let runs = |id| id == view.node_id || views.iter().any(|other| other.node_id == id);
    if replica.leader().is_some() || views.iter().any(|other| other.leader.is_some()) {
        Others::HaveLeader
    } else if 2 * voters.iter().filter(|voter| runs(voter.id)).count() > voters.len() {
        Others::MayElect
    } else {
        Others::TooFew
    }
}

/// The views of the client's endpoints that answer.
async fn views(client: &Client) -> Vec<ClusterAnswer> {
    let answers = join_all(client.endpoints().iter().map(|endpoint| client.cluster_at(endpoint, ASK_TIME_MAX))).await;
    answers.into_iter().filter_map(|answer| Some(answer.ok()?.outcome)).collect()
}

/// Sends these lines, and the status that `systemctl status` shows.
fn tell(lines: &str, status: &str) {
    static WARNED: Once = Once::new();
    let status = Reader::Script.escaped(status);
    if let Some(Err(error)) =
        ServiceManager::from_env().map(|manager| manager.send(&format!("{lines}STATUS={status}\n")))
    {
        WARNED.call_once(|| warn!(%error, "can't write to NOTIFY_SOCKET, so systemd may go on waiting for this node"));
    }
}
