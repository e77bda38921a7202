//! The verdict on a response. Only a node's own, whole answer decides a call.

use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use lockstead_api::{ACQUIRE_PATH, ErrorBody, ErrorCode, JWT_PREFIX, KEY_PREFIX};
use serde::de::DeserializeOwned;

use crate::retry::failures::Failure;
use crate::transport::body::object;
use crate::transport::exchange::{ANSWER_GRACE, Call, Response};

/// The most characters that a message quotes from a response that is not a node's.
const EXCERPT_CHARS_MAX: usize = 120;

/// The reason why a response does not decide its call; `None` if it does. `cluster` is the cluster id that the client
/// knows, if any.
pub(crate) fn failure_in(response: &Response, call: &Call, cluster: Option<&str>) -> Option<Failure> {
    let has_header = response.cluster.is_some();
    if response.status == StatusCode::OK {
        // A proxy that drops the header from all responses is no reason to refuse them.
        let is_usable = (has_header || cluster.is_none()) && (call.check)(&response.body);
        return (!is_usable).then(|| from_non_node(response));
    }
    let Some(ErrorBody { error, .. }) = object(&response.body) else { return Some(from_non_node(response)) };
    let is_node = has_header || error.code.http_status() == response.status.as_u16() && needs_no_header(error.code);
    if !is_node || !(response.status.is_client_error() || response.status.is_server_error()) {
        return Some(from_non_node(response));
    }
    if response.status.is_client_error() && response.status != StatusCode::REQUEST_TIMEOUT {
        return None;
    }
    let why = format!("{} ({})", error.message.replace(char::is_control, " "), error.code);
    Some(match error.code {
        // Only acquires pause: a holder can't afford to.
        ErrorCode::Overloaded if call.path == ACQUIRE_PATH => {
            Failure::Overloaded(why, Duration::from_millis(error.retry_after_ms.unwrap_or(0)).min(ANSWER_GRACE))
        }
        ErrorCode::NoLeader | ErrorCode::CatchingUp | ErrorCode::Overloaded => Failure::NoQuorum(why),
        ErrorCode::RequestTimeout => Failure::NotSent(why),
        _ => Failure::Unknown(why),
    })
}

/// Whether the body is a JSON object of type `T`.
pub(crate) fn is_json<T: DeserializeOwned>(body: &Bytes) -> bool {
    object::<T>(body).is_some()
}

/// No gateway makes these codes up. The last two come without the header from a node that has not joined a cluster yet.
fn needs_no_header(code: ErrorCode) -> bool {
    use ErrorCode::{AlreadyDone, CatchingUp, Done, Held, NoLeader, NotHeld, NotHolder, OtherUse};
    matches!(code, Held | Done | AlreadyDone | NotHolder | OtherUse | NotHeld | NoLeader | CatchingUp)
}

fn from_non_node(response: &Response) -> Failure {
    let status = response.status.as_u16();
    let why = match excerpt(&response.body) {
        text if text.is_empty() => format!("HTTP {status}, which is not a node's answer"),
        text => format!("HTTP {status}, which is not a node's answer: {text}"),
    };
    // A proxy says these when it is in front of the right nodes, and they are down or busy.
    if matches!(status, 408 | 429 | 500..) { Failure::Unknown(why) } else { Failure::NotANode(why) }
}

/// The start of a body on one line. Tokens, request ids and keys are left out: a proxy may echo the request, or pass on
/// a part of a grant.
fn excerpt(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(&body[..body.len().min(4 * EXCERPT_CHARS_MAX)]);
    if ["token", "request_id", KEY_PREFIX, JWT_PREFIX].iter().any(|secret| text.contains(secret)) {
        return String::new();
    }
    let words: Vec<_> = text.split(|letter: char| !letter.is_ascii_graphic()).filter(|word| !word.is_empty()).collect();
    words.join(" ").chars().take(EXCERPT_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_is_short_and_plain_and_has_no_secrets() {
        assert_eq!(excerpt(b"<h1>Bad\r\n\x1b[2J gateway\0</h1>"), "<h1>Bad [2J gateway </h1>");
        assert_eq!(excerpt(&[b'x'; 10_000]).len(), EXCERPT_CHARS_MAX);
        assert_eq!(excerpt(br#"{"name":"l","token":"0001"#), "");
    }
}
