//! HTTP responses for outcomes and errors. This is the only place that turns a [`Refused`] into HTTP.

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use lockstead_api::ErrorBody;
use lockstead_core::OutcomeView;
use lockstead_raft::Reply;
use serde::Serialize;

use crate::outcome::{RequestEcho, body_of, encoded};
use crate::refused::Refused;

pub(super) const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The result of a handler.
pub(super) type HttpResult = Result<Response, Refused>;

/// The status and the body of an error.
pub(super) fn error_parts(refusal: &ErrorBody) -> (StatusCode, Vec<u8>) {
    (StatusCode::from_u16(refusal.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), encoded(refusal))
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let refusal = ErrorBody::from(self);
        let (status, body) = error_parts(&refusal);
        let retry_after = refusal.error.retry_after_ms.map(|ms| [(RETRY_AFTER, ms.div_ceil(1_000).max(1))]);
        // RFC 9110, section 15.5.2 requires this header, and some HTTP clients fail on a 401 without it.
        let challenge =
            (status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, r#"Bearer realm="lockstead""#)]);
        (retry_after, challenge, json_bytes(status, body)).into_response()
    }
}

/// The response to a request that the leader has decided.
pub(super) fn decided(echo: RequestEcho, Reply { outcome, waited_ms }: Reply) -> HttpResult {
    Ok(json_bytes(StatusCode::OK, body_of(echo, outcome.view(), waited_ms)?))
}

/// The usual response to an outcome that a route has no response of its own for.
pub(super) fn usual(echo: RequestEcho, outcome: OutcomeView<'_>) -> HttpResult {
    Ok(json_bytes(StatusCode::OK, body_of(echo, outcome, 0)?))
}

/// A 200 response with a JSON body.
pub(super) fn ok(body: &impl Serialize) -> Response {
    json(StatusCode::OK, body)
}

/// A response with a JSON body.
pub(super) fn json(status: StatusCode, body: &impl Serialize) -> Response {
    json_bytes(status, encoded(body))
}

/// A response with a body that is JSON already.
pub(super) fn json_bytes(status: StatusCode, body: Vec<u8>) -> Response {
    (status, [(CONTENT_TYPE, JSON)], Body::from(body)).into_response()
}
