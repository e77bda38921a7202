//! The line that says that a node serves.

use std::io;
use std::time::Duration;

use lockstead_client::api::MemberRole;
use lockstead_raft::{NotReady, Replica};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::Addresses;
use crate::output::LineQueue;

const POLL: Duration = Duration::from_millis(20);
/// The reason why a node is not ready is logged only after this time, so that a normal election causes no line.
const SAY_AFTER: Duration = Duration::from_secs(1);

/// Prints one line on stdout once the node is ready, as a voter or as the learner that it is to stay.
pub(super) async fn say_when_ready(replica: &Replica, addresses: &Addresses) {
    let (begun, mut last) = (Instant::now(), None);
    let part = loop {
        match replica.readiness() {
            Ok(()) => break "voter",
            Err(NotReady::NotVoter) if is_learner(replica) => break "learner",
            Err(reason) if begun.elapsed() >= SAY_AFTER && last.as_ref() != Some(&reason) => {
                info!("not ready yet: {reason}");
                last = Some(reason);
            }
            Err(_) => {}
        }
        sleep(POLL).await;
    };
    let Addresses { api, peer, .. } = addresses;
    let scheme = if replica.has_tls() { "https" } else { "http" };
    let line = format!("ready: node {} ({part}) serves {scheme}://{api}, peers on {peer}\n", replica.id());
    LineQueue::to(io::stdout()).put(line.into_bytes());
    if !replica.has_tls() && replica.with_keys(|keys| keys.iter().any(|key| !key.is_revoked())) {
        warn!("this cluster has keys but doesn't check them, because it runs without --tls-dir");
    }
}

/// Whether this node is a learner. A node that joins as a voter gets here only after its promotion, so a learner here
/// was meant to be one, or was restarted as one.
fn is_learner(replica: &Replica) -> bool {
    let view = replica.view();
    view.members.iter().any(|member| member.id == view.node_id && member.role == MemberRole::Learner)
}
