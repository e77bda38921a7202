//! The cancel after an acquire is sent here. It ends all that the acquire may have left at the nodes: copies without a
//! definite answer, a place in the queue, and grants that nobody will use.

use std::time::Duration;

use lockstead_api::{AcquireRequest, CANCEL_PATH, CancelRequest};
use lockstead_core::Fence;
use serde::de::IgnoredAny;

use crate::protocol::error::CallError;
use crate::retry::json::{plan, post};
use crate::retry::nodes::Nodes;
use crate::retry::send::Plan;
use crate::transport::batch_reply::Kind;
use crate::transport::exchange::ANSWER_GRACE;

const CLEAN_UP_TIME_MIN: Duration = Duration::from_millis(500);

pub(crate) struct CleanupCancel {
    /// The acquire, without a wait. The client has chosen its request id.
    pub(crate) body: AcquireRequest,
    /// The fence of the grant that the caller gets.
    pub(crate) kept: Option<Fence>,
}

/// How long a caller waits for its cancel, since its program may be about to exit.
pub(crate) fn clean_up_time(Nodes { router, .. }: &Nodes) -> Duration {
    let round_trip = router.endpoints().iter().map(|endpoint| router.round_trip(endpoint)).max();
    (CLEAN_UP_TIME_MIN + round_trip.unwrap_or_default() * 4).min(ANSWER_GRACE)
}

impl CleanupCancel {
    /// Sends the cancel. A node's refusal ends it too, because a repeat would only be refused again.
    pub(crate) async fn send(&self, nodes: &Nodes) -> Result<(), CallError> {
        let call = post::<IgnoredAny>(CANCEL_PATH, &CancelRequest::of(&self.body, self.kept.map(|fence| fence.0)));
        // It must reach a second node while the caller still waits.
        let mut tries = nodes.retry_loop().with_silence(clean_up_time(nodes) / 2);
        tries.until_decided(|_| Plan { kind: Some(Kind::Cancel), ..plan(&call) }).await.map(drop)
    }
}
