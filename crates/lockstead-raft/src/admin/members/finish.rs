//! The completion of a membership change that a former leader left half done.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep};

use super::Members;
use super::change::CHANGE_TIME_MAX;
use super::plan::Plan;
use crate::cluster::consensus::voters_in_force;

/// The pause before the next attempt to finish a joint membership.
const FINISH_AGAIN: Duration = Duration::from_millis(500);

impl Members {
    /// Finishes a joint membership whenever this node leads and no change of its own is under way.
    ///
    /// A voter that was being removed stays as a learner. It is removed when the caller repeats its request.
    pub(crate) async fn finish_joint_changes(self: Arc<Self>) {
        let metrics = self.node.raft.server_metrics();
        let mut roles = self.node.roles.clone();
        loop {
            let left_behind = {
                let metrics = metrics.borrow_watched();
                metrics.state.is_leader() && metrics.membership_config.get_joint_config().len() > 1
            };
            if left_behind && self.turn.try_lock().is_ok() {
                self.finish_alone().await;
            }
            tokio::select! {
                change = roles.next() => if change.is_none() { return },
                () = sleep(FINISH_AGAIN), if left_behind => {}
            }
        }
    }

    /// Plans the second step of a change, if a former leader left a joint membership behind.
    pub(super) fn unfinished_change(&self) -> Option<Plan> {
        match &voters_in_force(&self.node.raft)[..] {
            [_, .., coming] => Some(Plan::finishing(coming.clone())),
            _ => None,
        }
    }

    async fn finish_alone(&self) {
        let ends = Instant::now() + CHANGE_TIME_MAX;
        // A joint membership must be committed before the second step, and the leadership check ensures that.
        if self.check_leadership(ends).await.is_ok()
            && let Err(answer) = self.in_turn_with(ends, || Ok(None)).await
        {
            tracing::info!(?answer, "a change of the members that the last leader had begun is left for later");
        }
    }
}
