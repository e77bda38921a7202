//! From outcomes and errors to HTTP: the only place that does so.

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use lockstead_api::{
    AcquireAnswer, BreakAnswer, BrokenHold, ErrorBody, ErrorCode, Granted, KeyAnswer, LockState, MemberError, Refusal,
    ReleaseAnswer, RenewAnswer,
};
use lockstead_core::{Denied, Outcome, Target, Unshown};
use lockstead_raft::{NotReady, Reply, SubmitError};
use serde::Serialize;

pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// What a call is answered.
pub(crate) type Answer = Result<Response, Refused>;

/// An error as its client reads it, with the status of its code.
pub(crate) struct Refused(Refusal);

impl From<ErrorBody> for Refused {
    fn from(body: ErrorBody) -> Self {
        Self(body.into())
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self(refusal)
    }
}

/// The outcome of the request was not found out.
impl From<SubmitError> for Refused {
    fn from(reason: SubmitError) -> Self {
        let (code, retry_after_ms) = match reason {
            SubmitError::NoLeader => (ErrorCode::NoLeader, 500),
            SubmitError::OutcomeUnknown => (ErrorCode::OutcomeUnknown, 500),
            SubmitError::CatchingUp | SubmitError::Founding => (ErrorCode::CatchingUp, 1_000),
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

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let error = &self.0.body.error;
        let status = StatusCode::from_u16(self.0.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let retry_after = error.retry_after_ms.map(|ms| [(RETRY_AFTER, ms.div_ceil(1_000).max(1))]);
        // RFC 9110, 15.5.2 demands it, and some HTTP clients fail at a 401 without it.
        let challenge =
            (status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, r#"Bearer realm="lockstead""#)]);
        (retry_after, challenge, json(status, &self.0)).into_response()
    }
}

/// The answer to a request about the lock or the key `name` that was decided. `names` are those of an acquire of
/// several locks.
pub(crate) fn decided(name: &str, names: Vec<String>, Reply { outcome, waited_ms }: Reply) -> Answer {
    let refused = match outcome {
        // A hold that may be over by now is nothing to be told of as held.
        Outcome::Granted(grant) if grant.left_ms == 0 => return Err(SubmitError::OutcomeUnknown.into()),
        Outcome::Renewed(renewal) if renewal.left_ms == 0 => return Err(SubmitError::OutcomeUnknown.into()),
        Outcome::Granted(grant) => return Ok(ok(&Granted::new(AcquireAnswer::new(name, &grant, waited_ms), names))),
        Outcome::Renewed(renewal) => return Ok(ok(&RenewAnswer::new(name, &renewal))),
        Outcome::Released => return Ok(ok(&ReleaseAnswer { name: name.to_owned() })),
        Outcome::Got(view) => return Ok(ok(&LockState::new(name, &view, Unshown::default()))),
        Outcome::GotPart(view, unshown) => return Ok(ok(&LockState::new(name, &view, unshown))),
        Outcome::Broken(broken) => return Ok(ok(&BrokenHold::new(BreakAnswer::new(name, &broken), &[]))),
        Outcome::BrokenSeveral(broken, locks) => {
            return Ok(ok(&BrokenHold::new(BreakAnswer::new(name, &broken), &locks)));
        }
        Outcome::GaveBack => return Ok(ok(&serde_json::Map::new())),
        Outcome::KeyChanged => return Ok(ok(&KeyAnswer { key: name.to_owned() })),
        Outcome::KeyRefused(refusal) => ErrorBody::key_refused(refusal),
        Outcome::Denied(denied) => ErrorBody::denied(denied, Target::Lock(name)),
        Outcome::DeniedFurther { verb, lock: Some(lock) } => {
            ErrorBody::denied(Denied::Lacks(verb), Target::Lock(lock.name()))
        }
        Outcome::DeniedFurther { verb, lock: None } => {
            let message =
                format!("this hold has several locks, and the key does not allow {:?} for all", verb.as_str());
            ErrorBody::new(ErrorCode::Forbidden, message)
        }
        Outcome::Held(held) => return Err(Refusal::held(name, &held).into()),
        Outcome::NeedsUpgrade => return Err(Refusal::needs_upgrade().into()),
        Outcome::NotHeld => ErrorBody::new(ErrorCode::NotHeld, "nobody holds the lock"),
        Outcome::NotHolder => not_holder(),
        Outcome::LimitExceeded { what, limit, current } => ErrorBody::limit_exceeded(what, limit, current),
        Outcome::RequestIdReused => request_id_reused(),
    };
    Err(refused.into())
}

fn not_holder() -> ErrorBody {
    ErrorBody::new(ErrorCode::NotHolder, "the lock is not held with this token, owner or fence (any more)")
}

fn request_id_reused() -> ErrorBody {
    let message = "this request_id was used before with another owner or other terms: use a new one for each request";
    let mut body = ErrorBody::new(ErrorCode::RequestIdReused, message);
    body.error.field = Some("request_id".to_owned());
    body
}

/// 200 with a body.
pub(crate) fn ok(answer: &impl Serialize) -> Response {
    json(StatusCode::OK, answer)
}

/// A body of JSON. The types of the API have text keys only, so that writing them cannot fail.
pub(crate) fn json(status: StatusCode, body: &impl Serialize) -> Response {
    let mut bytes = Vec::with_capacity(256);
    let written = serde_json::to_writer(&mut bytes, body);
    debug_assert!(written.is_ok(), "{written:?}");
    (status, [(CONTENT_TYPE, JSON)], Body::from(bytes)).into_response()
}

/// Why a node is not ready in one word, as programs read it.
pub(crate) fn reason(not_ready: &NotReady) -> &'static str {
    match not_ready {
        NotReady::NotJoined => "not_joined",
        NotReady::NotVoter => "not_voter",
        NotReady::Doubted(_) => "doubted",
        NotReady::CatchingUp => "catching_up",
        NotReady::Founding => "founding",
        NotReady::NoLeader => "no_leader",
        NotReady::Unproven => "unproven",
        NotReady::CertificateExpired { .. } => "certificate_expired",
    }
}
