//! The error of a request, whatever its protocol is.

use lockstead_api::{ErrorBody, ErrorCode, MemberError, Refusal};
use lockstead_raft::SubmitError;

/// An error of the API. It wraps [`Refusal`], so that this crate can implement conversions for it. The box
/// keeps results small, of which a batch moves hundreds.
pub(crate) struct Refused(Box<Refusal>);

impl From<ErrorBody> for Refused {
    fn from(body: ErrorBody) -> Self {
        Self(Box::new(body.into()))
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self(Box::new(refusal))
    }
}

impl From<Refused> for Refusal {
    fn from(refused: Refused) -> Self {
        *refused.0
    }
}

/// The error for a request that got no outcome from the leader.
impl From<SubmitError> for Refused {
    fn from(reason: SubmitError) -> Self {
        let (code, retry_after_ms) = match reason {
            SubmitError::NoLeader => (ErrorCode::NoLeader, 500),
            SubmitError::OutcomeUnknown => (ErrorCode::OutcomeUnknown, 500),
            SubmitError::CatchingUp | SubmitError::Founding | SubmitError::BelowFloor => (ErrorCode::CatchingUp, 1_000),
        };
        ErrorBody::new(code, reason.to_string()).retry_after_ms(retry_after_ms).into()
    }
}

impl From<MemberError> for Refused {
    fn from(error: MemberError) -> Self {
        match error {
            MemberError::Refused(refusal) => ErrorBody::from(&refusal).into(),
            MemberError::NoLeader => SubmitError::NoLeader.into(),
            MemberError::OutcomeUnknown => SubmitError::OutcomeUnknown.into(),
        }
    }
}
