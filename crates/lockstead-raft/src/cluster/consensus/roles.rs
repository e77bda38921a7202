//! News of changes to the vote, the leader, this node's role and the membership.
//!
//! openraft's server metrics have those, but also the time of the leader's last call. So on a follower they change with
//! each append, which would wake every forwarded waiter. A task that waits for long therefore waits here, and then reads
//! openraft's metrics.

use openraft::async_runtime::WatchReceiver as _;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;

use crate::types::ServerMetricsWatch;

/// A subscription to that news. Each clone is woken once at first, and then for each change.
#[derive(Clone)]
pub(crate) struct RoleChanges(watch::Receiver<()>);

impl RoleChanges {
    /// Returns a subscription, and the task that feeds it. The task ends with openraft.
    pub(crate) fn of(mut metrics: ServerMetricsWatch) -> (Self, impl Future<Output = ()>) {
        let (news, subscription) = watch::channel(());
        let feed = async move {
            let mut known = None;
            loop {
                let now = Some(RaftServerMetrics { last_leader_contact: None, ..metrics.borrow_watched().clone() });
                if now != known {
                    known = now;
                    news.send_replace(());
                }
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        (Self(subscription), feed)
    }

    /// Waits for a change since the last call. Returns `None` once openraft has stopped. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<()> {
        self.0.changed().await.ok()
    }
}
