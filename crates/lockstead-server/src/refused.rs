//! The error of a request, whatever its protocol is.

use lockstead_api::{ErrorBody, ErrorCode, MemberError};
use lockstead_raft::SubmitError;

/// An error of the API. It wraps [`ErrorBody`], so that this crate can implement conversions for it.
pub(crate) struct Refused(ErrorBody);

impl From<ErrorBody> for Refused {
    fn from(body: ErrorBody) -> Self {
        Self(body)
    }
}

impl From<Refused> for ErrorBody {
    fn from(refused: Refused) -> Self {
        refused.0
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
