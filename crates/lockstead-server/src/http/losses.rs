//! The reason behind a `not_holder`, from this node's history.

use std::time::Duration;

use lockstead_api::{ErrorBody, ErrorCode, PastHold};
use lockstead_core::Caller;
use lockstead_core::events::Ending;
use lockstead_core::units::in_words;

use super::state::Shared;
use crate::claim::Claim;
use crate::node::Locks;

/// How long a node that has not applied the end of the hold yet may take to catch up.
const CATCH_UP_TIME_MAX: Duration = Duration::from_millis(250);

impl<N: Locks> Shared<N> {
    /// As [`Shared::why_not_holder_now`], once this node has applied what the leader has decided by.
    pub(super) async fn why_not_holder(&self, by: &Caller, claim: &Claim) -> Option<ErrorBody> {
        let is_behind = self.node.read_now(|table| {
            let oldest = table.holders(&claim.lock).into_iter().flat_map(|it| it.by_fence().take(100));
            oldest.filter(|hold| hold.cooldown.is_none()).any(|hold| claim.names(hold, table.keys().of_caller(by)))
        });
        if is_behind.ok()? {
            self.node.catch_up(Duration::ZERO, CATCH_UP_TIME_MAX).await.ok()?;
        }
        self.why_not_holder_now(by, claim)
    }

    /// The `not_holder` that says how the hold ended. `None` if this node doesn't know, or has searched too often.
    pub(super) fn why_not_holder_now(&self, by: &Caller, claim: &Claim) -> Option<ErrorBody> {
        if claim.has_malformed_token() {
            let message = "this is not a lock token, so nothing was changed: send the grant's token, which has 32 \
                           lower-case hex digits, and not its fence";
            return Some(ErrorBody::new(ErrorCode::NotHolder, message));
        }
        if !self.gate.may_search_history() {
            return None;
        }
        let past = self.node.with_feed(|table, feed| {
            feed.last_end(&claim.lock, |past| claim.names(&past.hold, table.keys().of_caller(by)))
        });
        let past = past.ok()??;
        let ended = PastHold::new(claim.lock.name(), &past, &self.readable_by(by));
        let PastHold { ended_at, reason, broken_by, .. } = &ended;
        let message = match past.ending {
            Ending::Expired => {
                let ttl = in_words(past.hold.ttl.as_ms());
                format!("the lock expired at {ended_at}: it was not renewed within its TTL of {ttl}")
            }
            Ending::Broken => {
                let key = broken_by.as_ref().map_or_default(|key| format!(" with the key {key}"));
                format!("the lock was broken at {ended_at}{key}: {:?}", reason.as_deref().unwrap_or_default())
            }
            Ending::Released => format!("the lock was released already, at {ended_at}"),
            Ending::GivenBack => {
                format!("the lock was given back at {ended_at}, because its acquire was cancelled or cut off")
            }
            Ending::Done | Ending::CooldownOver => {
                format!("the work was done at {ended_at}, and the lock is kept no longer")
            }
        };
        let mut refusal = ErrorBody::new(ErrorCode::NotHolder, message);
        refusal.error.ended = Some(Box::new(ended));
        Some(refusal)
    }
}
