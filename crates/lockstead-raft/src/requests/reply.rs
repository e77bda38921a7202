//! The reply to a request about a lock.

use lockstead_core::Outcome;

use crate::error::SubmitError;

/// The leader's decision on a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The outcome. The `left_ms` of a grant or a renewal is the time that is left now. That of other holds is the time
    /// that was left at the decision.
    pub outcome: Outcome,
    /// The time that the request spent in nodes before the decision, in milliseconds.
    pub waited_ms: u64,
}

impl Reply {
    /// Lowers the time that is left of the caller's own hold: `age` turns the old `left_ms` into the new one. If nothing
    /// is left, the caller can't use the hold, and the outcome counts as unknown.
    ///
    /// Other holds stay as they were at the decision. Only the leader knows how far lease time has advanced since.
    pub(super) fn aged(mut self, age: impl FnOnce(u64) -> u64) -> Result<Self, SubmitError> {
        let left_ms = match &mut self.outcome {
            Outcome::Granted(grant) => &mut grant.left_ms,
            Outcome::Renewed(renewal) => &mut renewal.left_ms,
            Outcome::Held(_)
            | Outcome::Got(_)
            | Outcome::LimitExceeded { .. }
            | Outcome::RequestIdReused
            | Outcome::Released
            | Outcome::NotHolder
            | Outcome::NotHeld
            | Outcome::GaveBack
            | Outcome::Broken(_)
            | Outcome::Denied(_)
            | Outcome::NeedsUpgrade
            | Outcome::DeniedFurther { .. }
            | Outcome::BrokenSeveral(..)
            | Outcome::GotPart(..)
            | Outcome::JobChanged
            | Outcome::JobRefused(_)
            | Outcome::Swapped
            | Outcome::Seen(_)
            | Outcome::OtherKey
            | Outcome::KeyChanged
            | Outcome::KeyRefused(_) => return Ok(self),
        };
        *left_ms = age(*left_ms);
        if *left_ms == 0 { Err(SubmitError::OutcomeUnknown) } else { Ok(self) }
    }
}
