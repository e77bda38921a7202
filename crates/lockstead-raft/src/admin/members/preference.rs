//! The task that hands leadership to a voter with a higher `--leader-priority`, when the elector says so.

use std::sync::Arc;
use std::time::Duration;

use lockstead_core::units::in_words;
use tokio::time::Instant;

use super::Members;
use super::change::CHANGE_TIME_MAX;
use crate::cluster::driver::can_take_over;
use crate::cluster::elector::Candidate;
use crate::host::millis;

const LOOK_EVERY: Duration = Duration::from_millis(600);

impl Members {
    /// Runs until the future is dropped.
    pub(crate) async fn keep_preferring(self: Arc<Self>) {
        loop {
            self.node.beat.next(LOOK_EVERY).await;
            let needs_review = self.node.decide(|elector, input| elector.preference.needs_review(input));
            if !needs_review || self.node.is_being_founded() {
                continue;
            }
            let verdict = self.node.verdict();
            let review = self.node.decide(|elector, input| elector.preference.review(input, &verdict));
            for id in review.begun {
                let name = self.node.named(id);
                let length = in_words(millis(review.probation));
                tracing::info!("{name} has a higher --leader-priority, and will lead if it is healthy for {length}");
            }
            if let Some(successor) = review.successor
                && can_take_over(&self.node, successor.id, &verdict).await
            {
                self.hand_over_to_preferred(successor).await;
            }
        }
    }

    async fn hand_over_to_preferred(&self, successor: Candidate) {
        let verdict = self.node.verdict();
        if self.node.decide(|elector, input| elector.preference.confirm(input, &verdict, successor)) {
            let answer = self.hand_over_to(Some(successor.id), Instant::now() + CHANGE_TIME_MAX).await;
            tracing::debug!(?answer, "the handover to a preferred voter has ended");
        }
    }
}
