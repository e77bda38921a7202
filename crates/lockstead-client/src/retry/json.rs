//! The requests of the HTTP API, and the reading of the responses that have decided them.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use lockstead_api::{ErrorBody, ErrorCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::platform::endpoint::Endpoint;
use crate::protocol::error::{CallError, Refusal};
use crate::protocol::outcome::Reply;
use crate::retry::retry_loop::Decided;
use crate::retry::send::{Plan, Queueing};
use crate::retry::verdict::is_json;
use crate::transport::exchange::{Call, Response};

/// Every byte but the unreserved characters of RFC 3986, section 2.3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The answer in a 200. Any other status is a refusal.
pub(crate) fn reply_of<T: DeserializeOwned>(decided: Decided) -> Result<Reply<T>, CallError> {
    match decided.response.status {
        StatusCode::OK => Ok(Reply { outcome: read(&decided)?, body: decided.response.body }),
        _ => Err(refused(&decided)),
    }
}

pub(crate) fn not_holder<T>(decided: &Decided, outcome: T) -> Result<T, CallError> {
    with_code(decided, ErrorCode::NotHolder, outcome)
}

/// The outcome if the answer carries this code; else it is a refusal of another kind.
pub(crate) fn with_code<T>(decided: &Decided, code: ErrorCode, outcome: T) -> Result<T, CallError> {
    if read::<ErrorBody>(decided)?.error.code == code { Ok(outcome) } else { Err(refused(decided)) }
}

pub(crate) fn refused(decided: &Decided) -> CallError {
    refusal(&decided.endpoint, &decided.response)
}

pub(crate) fn refusal(endpoint: &Endpoint, response: &Response) -> CallError {
    let (status, raw) = (response.status.as_u16(), response.body.clone());
    match serde_json::from_slice(&raw) {
        Ok(body) => CallError::BadRequest(Refusal { status, body, raw }),
        Err(_) => not_understood(endpoint, format!("HTTP {status} without an error in JSON")),
    }
}

pub(crate) fn read<T: DeserializeOwned>(decided: &Decided) -> Result<T, CallError> {
    serde_json::from_slice(&decided.response.body).map_err(|error| not_understood(&decided.endpoint, error.to_string()))
}

pub(crate) fn not_understood(endpoint: &Endpoint, why: String) -> CallError {
    CallError::NotUnderstood { endpoint: endpoint.to_string(), why }
}

/// A read changes nothing, so there is no outcome to be unknown. It gets [`CallError::NoQuorum`], which says that
/// nothing was changed. So that error's message must not claim that the leader is missing.
pub(crate) fn of_a_read(error: CallError) -> CallError {
    match error {
        CallError::OutcomeUnknown { last, .. } => CallError::NoQuorum { last },
        other => other,
    }
}

pub(crate) fn plan(call: &Call) -> Plan {
    Plan { call: call.clone(), wait: Duration::ZERO, kind: None, queueing: Queueing::No }
}

/// Asks for an answer of type `T`.
pub(crate) fn get<T: DeserializeOwned>(path: String) -> Call {
    Call {
        method: Method::GET,
        path: path.into(),
        body: Bytes::new(),
        if_match: None,
        holds: None,
        check: is_json::<T>,
    }
}

pub(crate) fn post<T: DeserializeOwned>(path: &'static str, body: &impl Serialize) -> Call {
    let body = serde_json::to_vec(body).unwrap_or_default();
    Call {
        method: Method::POST,
        path: path.into(),
        body: body.into(),
        if_match: None,
        holds: None,
        check: is_json::<T>,
    }
}

/// Escapes a value for a query.
pub(crate) fn percent_encoded(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}
