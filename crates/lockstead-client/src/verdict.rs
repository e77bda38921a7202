//! The verdict on a response. Only a node's own, whole answer decides a call.

use bytes::Bytes;
use hyper::StatusCode;
use lockstead_api::{ErrorBody, ErrorCode, NewerCode, Refusal};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::exchange::{Call, Said};
use crate::failures::Trouble;

/// The most characters of a stranger's text in a message.
const EXCERPT_CHARS_MAX: usize = 120;

/// What is wrong with a response that decides nothing. `cluster` is the one that the client has heard of, if any.
pub(crate) fn trouble_in(said: &Said, call: &Call, cluster: Option<&str>) -> Option<Trouble> {
    let has_header = said.cluster.is_some();
    if said.status == StatusCode::OK {
        // A proxy that drops the header from all responses is no reason to refuse them.
        let is_usable = (has_header || cluster.is_none()) && (call.check)(&said.body);
        return (!is_usable).then(|| of_a_stranger(said));
    }
    let Some(ErrorBody { error }) = object(&said.body) else { return Some(of_a_stranger(said)) };
    let is_done = || object::<Refusal>(&said.body).is_some_and(|it| it.newer_code == Some(NewerCode::AlreadyDone));
    let is_node = has_header
        || said.status == StatusCode::CONFLICT && is_done()
        || error.code.http_status() == said.status.as_u16() && needs_no_header(error.code);
    if !is_node || !(said.status.is_client_error() || said.status.is_server_error()) {
        return Some(of_a_stranger(said));
    }
    if said.status.is_client_error() && said.status != StatusCode::REQUEST_TIMEOUT {
        return None;
    }
    let why = format!("{} ({})", error.message.replace(char::is_control, " "), error.code);
    Some(match error.code {
        ErrorCode::NoLeader | ErrorCode::CatchingUp | ErrorCode::Overloaded => Trouble::NoQuorum(why),
        ErrorCode::RequestTimeout => Trouble::NotSent(why),
        _ => Trouble::Unknown(why),
    })
}

/// Whether the body is a JSON object of type `T`.
pub(crate) fn is_json<T: DeserializeOwned>(body: &Bytes) -> bool {
    object::<T>(body).is_some()
}

/// serde alone would read a struct from an array, too.
pub(crate) fn object<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Option<T> {
    body.trim_ascii_start().starts_with(b"{").then(|| serde_json::from_slice(body).ok())?
}

/// No gateway makes these codes up. The last two come without the header from a node that has not joined a cluster yet.
fn needs_no_header(code: ErrorCode) -> bool {
    use ErrorCode::{CatchingUp, Done, Held, NoLeader, NotHeld, NotHolder};
    matches!(code, Held | Done | NotHolder | NotHeld | NoLeader | CatchingUp)
}

fn of_a_stranger(said: &Said) -> Trouble {
    let status = said.status.as_u16();
    let why = match excerpt(&said.body) {
        text if text.is_empty() => format!("HTTP {status}, which is not a node's answer"),
        text => format!("HTTP {status}, which is not a node's answer: {text}"),
    };
    // A proxy says these when it is in front of the right nodes, and they are down or busy.
    if matches!(status, 408 | 429 | 500..) { Trouble::Unknown(why) } else { Trouble::Stranger(why) }
}

/// The start of a body on one line. Tokens, request ids and keys are left out: a proxy may echo the request, or pass on
/// a part of a grant.
fn excerpt(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(&body[..body.len().min(4 * EXCERPT_CHARS_MAX)]);
    if ["token", "request_id", lockstead_api::KEY_PREFIX].iter().any(|secret| text.contains(secret)) {
        return String::new();
    }
    let words: Vec<_> = text.split(|letter: char| !letter.is_ascii_graphic()).filter(|word| !word.is_empty()).collect();
    words.join(" ").chars().take(EXCERPT_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strangers_text_is_short_and_plain_and_has_no_secrets() {
        assert_eq!(excerpt(b"<h1>Bad\r\n\x1b[2J gateway\0</h1>"), "<h1>Bad [2J gateway </h1>");
        assert_eq!(excerpt(&[b'x'; 10_000]).len(), EXCERPT_CHARS_MAX);
        assert_eq!(excerpt(br#"{"name":"l","token":"0001"#), "");
    }
}
