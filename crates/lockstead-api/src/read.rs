//! Reads the body of a request: serde finds its fields, a check looks at each, and one list says what each may be.

use lockstead_core::keys::{SCOPES_BYTES_MAX, SCOPES_MAX};
use lockstead_core::name::CronExpression;
use lockstead_core::notes::SEQUENCE_NAMES_MAX;
use lockstead_core::terms::{LIMIT_MAX, NAMES_BYTES_MAX, NAMES_MAX};
use lockstead_core::units::FENCE_MAX;
use lockstead_core::{BreakReason, KeyName, LockName, Metadata, OwnerName, RequestId, Scope, Ttl};
use serde::de::DeserializeOwned;
use serde_path_to_error::Segment;

use crate::batch::OPERATIONS;
use crate::error::{ErrorBody, ErrorCode};
use crate::members::ADDRESS;
use crate::notes::PAUSE_MS_MAX;
use crate::{
    DELAY_MS_MAX, KEY_MS_MAX, NAMES_WAIT_MS_MAX, NODE_ID_MAX, OVERDUE_AFTER_MS_MAX, QUEUED_MS_MAX, WAIT_MS_MAX,
};

const SEND_THE_TOKEN: &str = "send the grant's token, the string in the field `token` of the acquire's response";

/// Reads a body, and has `check` make of it what the server works with; `check` names the field that is wrong, if one
/// is. An empty body counts as `{}`, `null` as a missing field. `ttl_ms_max` is the longest TTL that the server grants.
///
/// # Errors
/// What is wrong, as the body of a 400.
pub fn parse<B: DeserializeOwned, T>(
    body: &[u8],
    ttl_ms_max: u64,
    check: impl FnOnce(B) -> Result<T, &'static str>,
) -> Result<T, ErrorBody> {
    let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
    // To serde an array would do as well.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(not_json("it does not begin with {"));
    }
    let read = serde_json::from_slice(body).map_err(|error| explain::<B>(body, &error, ttl_ms_max))?;
    check(read).map_err(|fault| broken_rule(fault).unwrap_or_else(|| wrong(fault, ttl_ms_max)))
}

fn not_json(why: &str) -> ErrorBody {
    ErrorBody::new(ErrorCode::InvalidJson, format!("the body must be one JSON object: {why}"))
}

/// Finds the field that an error is about, by reading the body once more. What serde says of fields is told apart by its
/// wording, which tests hold.
fn explain<B: DeserializeOwned>(body: &[u8], error: &serde_json::Error, ttl_ms_max: u64) -> ErrorBody {
    let text = error.to_string();
    if !error.is_data() {
        return not_json(&text);
    }
    let tracked: Result<B, _> = serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_slice(body));
    let field = tracked.err().and_then(|error| match error.path().iter().next() {
        Some(Segment::Map { key }) => Some(key.clone()),
        _ => None,
    });
    match (text.split_once(" field `"), field) {
        (Some(("missing", rest)), _) => missing(rest.split('`').next().unwrap_or_default(), ttl_ms_max),
        (Some(("unknown", _)), Some(field)) => unknown_field(&field, &text),
        (_, Some(field)) => wrong(&field, ttl_ms_max),
        (_, None) => not_json(&text),
    }
}

fn missing(field: &str, ttl_ms_max: u64) -> ErrorBody {
    let mut body = wrong(field, ttl_ms_max);
    if field == "token" {
        body.error.message = format!("token is required: {SEND_THE_TOKEN}");
    } else {
        body.error.message.push_str(" (required)");
    }
    body
}

/// The error of a rule that depends on more than one field; `None` if `fault` names a field.
fn broken_rule(fault: &str) -> Option<ErrorBody> {
    if let Some((field @ ("any_of" | "sequence" | "no_locks_max"), other)) = fault.split_once(" with ") {
        return Some(ErrorBody::field(ErrorCode::InvalidField, field, format!("given without {other}")));
    }
    if let Some(field) = fault.strip_prefix("bytes of ") {
        let mut body =
            ErrorBody::field(ErrorCode::TooLarge, field, format!("at most {NAMES_BYTES_MAX} bytes together"));
        body.error.limit = Some(NAMES_BYTES_MAX as u64);
        return Some(body);
    }
    Some(match fault {
        "no name" => missing("name", 0),
        "wait_ms of names" => {
            let allowed = format!("an integer from 0 to {NAMES_WAIT_MS_MAX} (milliseconds) for several locks at once");
            ErrorBody::field(ErrorCode::InvalidWait, "wait_ms", allowed)
        }
        "unless_done of a shared lock" => {
            ErrorBody::field(ErrorCode::InvalidField, "unless_done", "false for a shared lock or a semaphore")
        }
        "schedule with other terms" => {
            let allowed = "given only for one exclusive lock, and without owner and unless_done";
            ErrorBody::field(ErrorCode::InvalidField, "schedule", allowed)
        }
        "sequence of many names" => ErrorBody::field(
            ErrorCode::InvalidField,
            "sequence",
            format!("given with at most {SEQUENCE_NAMES_MAX} names"),
        ),
        "wait_ms of a batch" => ErrorBody::field(ErrorCode::InvalidWait, "wait_ms", "0 in a batch"),
        "exit_code of a success" => {
            ErrorBody::field(ErrorCode::InvalidField, "exit_code", r#"given only with the result "failed""#)
        }
        "continued without an id" => {
            ErrorBody::field(ErrorCode::InvalidField, "continued", "true only with a request_id")
        }
        "ttl_ms without a step" => ErrorBody::field(ErrorCode::InvalidTtl, "ttl_ms", "given only with begin or renew"),
        "use_number without a release" => {
            ErrorBody::field(ErrorCode::InvalidField, "use_number", "given only with release")
        }
        "several changes of steps" => {
            ErrorBody::new(ErrorCode::InvalidField, "give at most one of begin, renew, end and release")
        }
        "no scopes" => {
            let allowed = "at least one scope. To take all scopes away, use `lockstead key revoke`";
            ErrorBody::field(ErrorCode::InvalidField, "allow", allowed)
        }
        "no schedule" => ErrorBody::field(ErrorCode::InvalidField, "schedule", "given if zone or at is"),
        _ => return None,
    })
}

fn unknown_field(field: &str, text: &str) -> ErrorBody {
    let mut body = ErrorBody::new(ErrorCode::InvalidField, format!("unknown field {field:?}"));
    let known = text.rsplit_once(", expected").map(|(_, names)| names.split('`').skip(1).step_by(2));
    body.error.allowed = known.map(|names| names.collect::<Vec<_>>().join(", "));
    if matches!(field, "owner" | "fence") && text.contains("`token`") {
        body.error.message = format!("unknown field {field:?}: {SEND_THE_TOKEN}");
    }
    body.error.field = Some(field.to_owned());
    body
}

/// The error of a field that is not what it may be.
fn wrong(field: &str, ttl_ms_max: u64) -> ErrorBody {
    let up_to = |max: u64| format!("an integer from 0 to {max} (milliseconds)");
    let (code, allowed) = match field {
        "name" => (ErrorCode::InvalidName, LockName::ALLOWED.to_owned()),
        "names" => {
            let allowed =
                format!("2 to {NAMES_MAX} different names, each {}, and given instead of name", LockName::ALLOWED);
            (ErrorCode::InvalidName, allowed)
        }
        "any_of" => (ErrorCode::InvalidName, format!("1 to {NAMES_MAX} different names, each {}", LockName::ALLOWED)),
        "mode" => {
            (ErrorCode::InvalidField, r#""exclusive" or "shared", and not given with permits or limit"#.to_owned())
        }
        "limit" => (ErrorCode::InvalidField, format!("an integer from 1 to {LIMIT_MAX}, and given if permits is")),
        "operations" => (ErrorCode::InvalidField, OPERATIONS.to_owned()),
        "schedule" => (ErrorCode::InvalidField, format!("a cron expression of {}", CronExpression::ALLOWED)),
        "zone" => (ErrorCode::InvalidField, "the IANA name of a time zone, such as Europe/Berlin".to_owned()),
        "at" => (ErrorCode::InvalidField, "a time in RFC 3339, from 1970 on".to_owned()),
        "result" => (ErrorCode::InvalidField, r#""done", "failed" or "timed_out""#.to_owned()),
        "exit_code" => (ErrorCode::InvalidField, "an integer from 0 to 255".to_owned()),
        "zone_rule" => (ErrorCode::InvalidField, "a POSIX time zone rule, such as JST-9".to_owned()),
        "overdue_after_ms" => (ErrorCode::InvalidField, up_to(OVERDUE_AFTER_MS_MAX)),
        "permits" => (ErrorCode::InvalidField, "an integer from 1 to limit".to_owned()),
        "token" => (ErrorCode::InvalidToken, "a string; only a renewal can have an owner instead".to_owned()),
        "owner" => (ErrorCode::InvalidOwner, OwnerName::ALLOWED.to_owned()),
        "request_id" => (ErrorCode::InvalidRequestId, RequestId::ALLOWED.to_owned()),
        "metadata" => (ErrorCode::InvalidMetadata, Metadata::ALLOWED.to_owned()),
        "ttl_ms" => {
            let (min, default) = (Ttl::MIN_MS, Ttl::DEFAULT.as_ms());
            let allowed = format!(
                "an integer from {min} to {ttl_ms_max}, or 0 or less for the default of {default} (milliseconds)"
            );
            (ErrorCode::InvalidTtl, allowed)
        }
        "wait_ms" => (ErrorCode::InvalidWait, up_to(WAIT_MS_MAX)),
        "queued_ms" => (ErrorCode::InvalidQueued, up_to(QUEUED_MS_MAX)),
        "delay_ms" => (ErrorCode::InvalidField, up_to(DELAY_MS_MAX)),
        "begin" | "renew" | "end" => (ErrorCode::InvalidField, "a step ID: 32 random lower-case hex digits".to_owned()),
        "fence" | "except_fence" | "release" => {
            (ErrorCode::InvalidField, format!("an integer from 1 to {}", FENCE_MAX.0))
        }
        "sequence" | "use_number" => (ErrorCode::InvalidField, format!("an integer from 0 to {}", FENCE_MAX.0)),
        "for_ms" => (ErrorCode::InvalidField, format!("an integer from 1 to {PAUSE_MS_MAX} (milliseconds)")),
        "reason" => (ErrorCode::InvalidField, format!("{}, and not blank", BreakReason::ALLOWED)),
        "holder_is_dead" | "done" | "unless_done" | "continued" | "new_use" | "no_locks_max" => {
            (ErrorCode::InvalidField, "true or false".to_owned())
        }
        "key" => {
            let allowed = format!("{}, but not {}", KeyName::ALLOWED, KeyName::admin().as_str());
            (ErrorCode::InvalidField, allowed)
        }
        "allow" => {
            let allowed =
                format!("1 to {SCOPES_MAX} scopes, at most {SCOPES_BYTES_MAX} bytes together, each {}", Scope::ALLOWED);
            (ErrorCode::InvalidField, allowed)
        }
        "sha256" => (ErrorCode::InvalidField, "the SHA-256 of the key's secret, 64 hex digits".to_owned()),
        "expires_in_ms" => (ErrorCode::InvalidField, format!("an integer from 1 to {KEY_MS_MAX} (milliseconds)")),
        "overlap_ms" => (ErrorCode::InvalidField, up_to(KEY_MS_MAX)),
        "locks_max" | "revision" => (ErrorCode::InvalidField, "an integer from 1".to_owned()),
        "id" | "to" => (ErrorCode::InvalidField, format!("an integer from 1 to {NODE_ID_MAX}")),
        "peer" | "api" => (ErrorCode::InvalidField, ADDRESS.to_owned()),
        "force" => (ErrorCode::InvalidField, "the id of the cluster, 32 hex digits".to_owned()),
        _ => (ErrorCode::InvalidField, "of another kind".to_owned()),
    };
    let mut body = ErrorBody::field(code, field, allowed);
    if field == "token" {
        body.error.message = format!("{SEND_THE_TOKEN}, and not its fence. A renewal takes either token or owner");
    }
    body
}

#[cfg(test)]
#[path = "read_tests.rs"]
pub(crate) mod tests;
