//! From outcomes and errors to HTTP: the only place that does so.

use axum::body::Body;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use lockstead_api::Refusal;
use lockstead_raft::Reply;
use serde::Serialize;

use crate::outcome::{RequestEcho, body_of, encoded};
use crate::refused::Refused;

pub(super) const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// What a call is answered.
pub(super) type HttpResult = Result<Response, Refused>;

/// The status and the body of an error.
pub(super) fn error_parts(refusal: &Refusal) -> (StatusCode, Vec<u8>) {
    (StatusCode::from_u16(refusal.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), encoded(refusal))
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let refusal = Refusal::from(self);
        let (status, body) = error_parts(&refusal);
        let retry_after = refusal.body.error.retry_after_ms.map(|ms| [(RETRY_AFTER, ms.div_ceil(1_000).max(1))]);
        // RFC 9110, 15.5.2 demands it, and some HTTP clients fail at a 401 without it.
        let challenge =
            (status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, r#"Bearer realm="lockstead""#)]);
        (retry_after, challenge, json_bytes(status, body)).into_response()
    }
}

/// The answer to a request that was decided.
pub(super) fn decided(echo: RequestEcho, reply: Reply) -> HttpResult {
    Ok(json_bytes(StatusCode::OK, body_of(echo, reply)?))
}

/// 200 with a body.
pub(super) fn ok(body: &impl Serialize) -> Response {
    json(StatusCode::OK, body)
}

/// A response with a body of JSON.
pub(super) fn json(status: StatusCode, body: &impl Serialize) -> Response {
    json_bytes(status, encoded(body))
}

/// A response with a body that is JSON already.
pub(super) fn json_bytes(status: StatusCode, body: Vec<u8>) -> Response {
    (status, [(CONTENT_TYPE, JSON)], Body::from(body)).into_response()
}
