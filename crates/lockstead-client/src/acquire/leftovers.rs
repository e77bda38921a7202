//! The leftovers of an acquire: copies without a definite answer, a place in the queue, and grants that nobody will use.
//!
//! A cancel removes them all. An older cluster refuses it. There the client finds the grants and releases them, unless
//! they have an owner: another program with that owner may be counting on them already.

use std::time::Duration;

use futures::future::join_all;
use hyper::StatusCode;
use lockstead_api::{ACQUIRE_PATH, AcquireAnswer, AcquireRequest, CANCEL_PATH, CancelRequest};
use lockstead_core::Fence;
use serde::de::IgnoredAny;

use crate::http::batch_reply::{BatchReply, Kind, LateAnswers};
use crate::http::exchange::{ANSWER_GRACE, Response};
use crate::tokens::release::release_unused;
use crate::tries::json::{plan, post};
use crate::tries::nodes::Nodes;
use crate::tries::series::Tries;
use crate::tries::transport::Plan;
use crate::types::error::CallError;

const CLEAN_UP_TIME_MIN: Duration = Duration::from_millis(500);
/// How often a search is sent if each leaves a copy of its own, which may get the lock.
const SEARCHES_MAX: usize = 3;

pub(crate) struct Leftovers {
    /// The acquire, without a wait. The client has chosen its request id.
    pub(crate) body: AcquireRequest,
    /// The fence of the grant that the caller gets.
    pub(crate) kept: Option<Fence>,
    pub(crate) grants: Vec<AcquireAnswer>,
    pub(crate) late: LateAnswers,
}

/// How long a caller waits for the removal of its leftovers, since its program may be about to exit.
pub(crate) fn clean_up_time(Nodes { router, .. }: &Nodes) -> Duration {
    let round_trip = router.endpoints().iter().map(|endpoint| router.round_trip(endpoint)).max();
    (CLEAN_UP_TIME_MIN + round_trip.unwrap_or_default() * 4).min(ANSWER_GRACE)
}

/// Tries that reach a second node while the caller still waits.
fn hurried_tries(nodes: &Nodes) -> Tries<'_> {
    nodes.tries().with_silence(clean_up_time(nodes) / 2)
}

impl Leftovers {
    pub(crate) async fn remove(&mut self, nodes: &Nodes) -> Result<(), CallError> {
        let call = post::<IgnoredAny>(CANCEL_PATH, &CancelRequest::of(&self.body, self.kept.map(|fence| fence.0)));
        let decided = hurried_tries(nodes).until_decided(|_| Plan { kind: Some(Kind::Cancel), ..plan(&call) }).await?;
        if decided.response.status == StatusCode::OK || self.body.owner.is_some() {
            return Ok(());
        }
        let searched = if self.kept.is_none() { self.search(nodes).await } else { Ok(()) };
        self.release_grants(nodes).await;
        searched
    }

    /// Finds a grant whose answer is missing: the same request again gets that grant.
    async fn search(&mut self, nodes: &Nodes) -> Result<(), CallError> {
        let (call, mut tries) = (post::<AcquireAnswer>(ACQUIRE_PATH, &self.body), hurried_tries(nodes));
        for _ in 0..SEARCHES_MAX {
            let kind = Kind::Acquire(self.late.clone());
            let decided = tries.until_decided(|_| Plan { kind: Some(kind.clone()), ..plan(&call) }).await?;
            self.grants.extend(decided.others.iter().chain([&decided.response]).filter_map(grant_in));
            if decided.response.status == StatusCode::OK || !decided.left_copy {
                break;
            }
        }
        Ok(())
    }

    /// Releases the grants that are known, and those that batches still bring. A try in a batch can't be taken back by
    /// closing its connection.
    async fn release_grants(&mut self, nodes: &Nodes) {
        let kept = self.kept;
        let release = |grant: AcquireAnswer| async move {
            if Some(grant.fence) != kept {
                release_unused(nodes, &grant.name, grant.token.into()).await;
            }
        };
        self.grants.dedup_by_key(|grant| grant.fence);
        let late = self.late.take().into_iter().map(|reply| async move {
            if let Ok(BatchReply::Response(response)) = reply.await
                && let Some(grant) = grant_in(&response)
            {
                release(grant).await;
            }
        });
        tokio::join!(join_all(self.grants.drain(..).map(release)), join_all(late));
    }
}

pub(crate) fn grant_in(response: &Response) -> Option<AcquireAnswer> {
    serde_json::from_slice(&response.body).ok()
}
