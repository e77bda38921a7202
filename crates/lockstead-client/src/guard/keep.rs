//! Keeping a lock after its work is done: the check before the work, and the last renewal after it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use lockstead_api::ErrorCode;
use lockstead_core::units::in_words;

use crate::protocol::error::{CallError, Refusal};
use crate::protocol::outcome::RenewOutcome;
use crate::protocol::request::{Claim, Renew, Wait, unsigned_ms};
use crate::renewer::renew::renew_by;
use crate::retry::json::of_a_read;
use crate::retry::nodes::Nodes;
use crate::retry::retry_loop::Copies;

/// A lock can't be held for less.
pub(crate) const KEEP_MIN: Duration = Duration::from_millis(100);

/// The longest keep that the cluster has allowed a client, in milliseconds.
#[derive(Debug, Default)]
pub(crate) struct LongestKeep(AtomicU64);

impl LongestKeep {
    /// Checks that the cluster keeps locks for `length`. No lock has the token that is sent, so nothing changes. It
    /// outlasts as much trouble as the acquire with this `wait` would.
    pub(crate) async fn check(&self, nodes: &Nodes, name: &str, length: Duration, wait: Wait) -> Result<(), CallError> {
        let longest_ms = &self.0;
        if length < KEEP_MIN || unsigned_ms(length) <= longest_ms.load(Ordering::Relaxed) {
            return Ok(());
        }
        let claim = Claim::Token("0".repeat(32).into());
        let request = Renew { name: name.to_owned(), claim, ttl: Some(length), done: true };
        match renew_by(nodes.retry_loop_for(Copies::Many, wait.length()), &request).await {
            Ok(_) => {
                longest_ms.fetch_max(unsigned_ms(length), Ordering::Relaxed);
                Ok(())
            }
            Err(CallError::BadRequest(refusal)) if refusal.code() == ErrorCode::InvalidTtl => {
                Err(too_long(refusal, length))
            }
            // The acquire is refused too, and says better why.
            Err(CallError::BadRequest(_)) => Ok(()),
            Err(error) => Err(of_a_read(error)),
        }
    }
}

/// Sends the last renewal by `renew`, for what is `left` of `length`. If the cluster refuses that, the lock is kept for
/// as long as it allows, because the other hosts would else repeat the work at once. The refusal is still the result.
pub(crate) async fn keep<F: Future<Output = Result<RenewOutcome, CallError>>>(
    length: Duration,
    left: Duration,
    renew: impl Fn(Duration) -> F,
) -> Result<RenewOutcome, CallError> {
    match renew(left).await {
        Err(CallError::BadRequest(refusal)) if refusal.code() == ErrorCode::InvalidTtl => {
            if let Some(longest) = longest_ttl(&refusal) {
                let _refused_in_any_case = renew(longest).await;
            }
            Err(too_long(refusal, length))
        }
        outcome => outcome,
    }
}

fn longest_ttl(refusal: &Refusal) -> Option<Duration> {
    refusal.body.error.max.map(Duration::from_millis)
}

fn too_long(mut refusal: Refusal, length: Duration) -> CallError {
    let limit = longest_ttl(&refusal).map(|ttl| format!(": its longest ttl is {}", in_words(unsigned_ms(ttl))));
    refusal.body.error.message = format!(
        "this cluster does not keep locks for {}{}. To allow more, start the nodes with a higher --ttl-max-ms. After a \
         restore, nothing is granted for as long",
        in_words(unsigned_ms(length)),
        limit.unwrap_or_default()
    );
    CallError::BadRequest(refusal)
}
