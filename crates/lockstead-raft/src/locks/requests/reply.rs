//! The reply to a request about a lock.

use lockstead_core::Outcome;
use lockstead_core::lease_clock::drift_of_wait_ms;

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
    /// Turns the leader's reply into that of the node which forwarded the request. The request had waited there for
    /// `waited_here_ms` before it was sent, and the reply came `passed_ms` after that.
    pub(super) fn forwarded(self, waited_here_ms: u64, passed_ms: u64) -> Result<Self, SubmitError> {
        let at_leader_ms = self.waited_ms;
        // The leader has not lengthened the hold for the wait here, so that wait is reported shorter.
        let waited_ms = waited_here_ms - drift_of_wait_ms(waited_here_ms) + at_leader_ms;
        // The leader decided no earlier than its wait after the call was sent. So the hold lasts at least that wait plus
        // `left_ms` from the sending, however slow the network was. If this node's clock is slower than the leader's,
        // more than `left_ms` may seem to be left, which is not so.
        Self { waited_ms, ..self }.aged(|left_ms| (at_leader_ms + left_ms).saturating_sub(passed_ms).min(left_ms))
    }

    /// Lowers the time that is left of the caller's own hold: `age` turns the old `left_ms` into the new one. If nothing
    /// is left, the caller can't use the hold, and the outcome counts as unknown.
    ///
    /// Other holds stay as they were at the decision. Only the leader knows how far lease time has advanced since.
    pub(super) fn aged(mut self, age: impl FnOnce(u64) -> u64) -> Result<Self, SubmitError> {
        let left_ms = match &mut self.outcome {
            Outcome::Renewed(renewal) => Some(&mut renewal.left_ms),
            other => other.grant_mut().map(|grant| &mut grant.left_ms),
        };
        let Some(left_ms) = left_ms else { return Ok(self) };
        *left_ms = age(*left_ms);
        if *left_ms == 0 { Err(SubmitError::OutcomeUnknown) } else { Ok(self) }
    }
}

#[cfg(test)]
mod tests {
    use lockstead_core::{Fence, Renewal, Ttl};

    use super::*;

    fn reply(waited_ms: u64, left_ms: u64) -> Reply {
        Reply { outcome: Outcome::Renewed(Renewal { fence: Fence(1), ttl: Ttl::DEFAULT, left_ms }), waited_ms }
    }

    #[test]
    fn a_forwarded_reply_loses_its_time_on_the_way_and_gains_none_from_a_drifting_clock() {
        assert_eq!(reply(10_000, 500).forwarded(0, 10_040), Ok(reply(10_000, 460)));
        assert_eq!(reply(10_000, 500).forwarded(0, 10_500), Err(SubmitError::OutcomeUnknown));
        assert_eq!(reply(10_000, 500).forwarded(0, 9_910), Ok(reply(10_000, 500)), "this node's clock is slow");
        assert_eq!(reply(0, 500).forwarded(10_000, 0), Ok(reply(9_910, 500)), "this node's clock may be fast");
    }
}
