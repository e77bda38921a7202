//! Refusals for a standard `EventSource`, which stops for good at any status but 200 (HTML, section 9.2.3).
//!
//! So it gets a refusal that will pass as a stream with only the event `end`, and connects again. The client libraries
//! need the status instead, to go to the next node at once. Only an `EventSource` asks to bypass caches, as that
//! standard requires.

use axum::body::{Body, to_bytes};
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, Method, Request, StatusCode};
use axum::response::Response;
use lockstead_api::WATCH_PATH;

pub(in crate::http) const EVENT_STREAM: &str = "text/event-stream";

/// Whether a request is the watch of a standard `EventSource`.
pub(in crate::http) fn is_event_source<B>(request: &Request<B>) -> bool {
    let has = |name, wanted: &str| {
        let values = request.headers().get_all(name).iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split([',', ';'])).any(|word| word.trim().eq_ignore_ascii_case(wanted))
    };
    request.uri().path() == WATCH_PATH
        && request.method() == Method::GET
        && has(ACCEPT, EVENT_STREAM)
        && (has(CACHE_CONTROL, "no-cache") || has(CACHE_CONTROL, "no-store"))
}

/// Turns a 503 into a stream that ends at once. Any other response stays as it is.
pub(in crate::http) async fn outage_as_stream(response: Response) -> Response {
    if response.status() != StatusCode::SERVICE_UNAVAILABLE {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let error = to_bytes(body, usize::MAX).await.unwrap_or_default();
    head.status = StatusCode::OK;
    head.headers.remove(RETRY_AFTER);
    head.headers.remove(CONTENT_LENGTH);
    head.headers.insert(CONTENT_TYPE, HeaderValue::from_static(EVENT_STREAM));
    head.headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Response::from_parts(head, Body::from([b"retry: 1000\nevent: end\ndata: ", &error[..], b"\n\n"].concat()))
}
