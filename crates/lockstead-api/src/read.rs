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
use crate::fault::Fault;
use crate::members::ADDRESS;
use crate::notes::PAUSE_MS_MAX;
use crate::{
    DELAY_MS_MAX, KEY_MS_MAX, NAMES_WAIT_MS_MAX, NODE_ID_MAX, OVERDUE_AFTER_MS_MAX, QUEUED_MS_MAX, WAIT_MS_MAX,
};

const SEND_THE_TOKEN: &str = "send the grant's token, the string in the field `token` of the acquire's response";

/// Reads a body, and has `check` make of it what the server works with. An empty body counts as `{}`, and `null` as a
/// missing field. `ttl_ms_max` is the longest TTL that the server grants.
///
/// # Errors
/// What is wrong, as the body of a 400.
pub fn parse<B: DeserializeOwned, T>(
    body: &[u8],
    ttl_ms_max: u64,
    check: impl FnOnce(B) -> Result<T, Fault>,
) -> Result<T, ErrorBody> {
    let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
    // To serde an array would do as well.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(not_json("it does not begin with {"));
    }
    let read = serde_json::from_slice(body).map_err(|error| explain::<B>(body, &error, ttl_ms_max))?;
    check(read).map_err(|fault| refuse(fault, ttl_ms_max))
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

fn refuse(fault: Fault, ttl_ms_max: u64) -> ErrorBody {
    let invalid = |field, allowed: &str| ErrorBody::field(ErrorCode::InvalidField, field, allowed);
    match fault {
        Fault::Field(field) => wrong(field, ttl_ms_max),
        Fault::Conflict { field, other } => invalid(field, &format!("given without {other}")),
        Fault::NamesTooLarge(field) => {
            let mut body =
                ErrorBody::field(ErrorCode::TooLarge, field, format!("at most {NAMES_BYTES_MAX} bytes together"));
            body.error.limit = Some(NAMES_BYTES_MAX as u64);
            body
        }
        Fault::NoName => missing("name", ttl_ms_max),
        Fault::NoSchedule => invalid("schedule", "given if zone or at is"),
        Fault::NoScopes => invalid("allow", "at least one scope. To take all scopes away, use `lockstead key revoke`"),
        Fault::LongWaitForNames => {
            let note = " (milliseconds) for several locks at once";
            ErrorBody::integer(ErrorCode::InvalidWait, "wait_ms", 0..=NAMES_WAIT_MS_MAX, note)
        }
        Fault::WaitInBatch => ErrorBody::field(ErrorCode::InvalidWait, "wait_ms", "0 in a batch"),
        Fault::UnlessDoneOfSharedLock => invalid("unless_done", "false for a shared lock or a semaphore"),
        Fault::ScheduleWithOtherTerms => {
            invalid("schedule", "given only for one exclusive lock, and without owner and unless_done")
        }
        Fault::SequenceOfManyNames => invalid("sequence", &format!("given with at most {SEQUENCE_NAMES_MAX} names")),
        Fault::ExitCodeOfSuccess => invalid("exit_code", r#"given only with the result "failed""#),
        Fault::ContinuedWithoutId => invalid("continued", "true only with a request_id"),
        Fault::TtlWithoutStep => ErrorBody::field(ErrorCode::InvalidTtl, "ttl_ms", "given only with begin or renew"),
        Fault::UseNumberWithoutRelease => invalid("use_number", "given only with release"),
        Fault::SeveralStepChanges => {
            ErrorBody::new(ErrorCode::InvalidField, "give at most one of begin, renew, end and release")
        }
    }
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
    const MS: &str = " (milliseconds)";
    let integer = |code, range, note: &str| ErrorBody::integer(code, field, range, note);
    match field {
        "ttl_ms" => {
            let note = format!(", or 0 or less for the default of {}{MS}", Ttl::DEFAULT.as_ms());
            integer(ErrorCode::InvalidTtl, Ttl::MIN_MS..=ttl_ms_max, &note)
        }
        "wait_ms" => integer(ErrorCode::InvalidWait, 0..=WAIT_MS_MAX, MS),
        "queued_ms" => integer(ErrorCode::InvalidQueued, 0..=QUEUED_MS_MAX, MS),
        "delay_ms" => integer(ErrorCode::InvalidField, 0..=DELAY_MS_MAX, MS),
        "overdue_after_ms" => integer(ErrorCode::InvalidField, 0..=OVERDUE_AFTER_MS_MAX, MS),
        "for_ms" => integer(ErrorCode::InvalidField, 1..=PAUSE_MS_MAX, MS),
        "expires_in_ms" => integer(ErrorCode::InvalidField, 1..=KEY_MS_MAX, MS),
        "overlap_ms" => integer(ErrorCode::InvalidField, 0..=KEY_MS_MAX, MS),
        "limit" => integer(ErrorCode::InvalidField, 1..=LIMIT_MAX.into(), ", and given if permits is"),
        "exit_code" => integer(ErrorCode::InvalidField, 0..=255, ""),
        "fence" | "except_fence" | "release" => integer(ErrorCode::InvalidField, 1..=FENCE_MAX.0, ""),
        "sequence" | "use_number" => integer(ErrorCode::InvalidField, 0..=FENCE_MAX.0, ""),
        "id" | "to" => integer(ErrorCode::InvalidField, 1..=NODE_ID_MAX, ""),
        _ => wrong_without_range(field),
    }
}

fn wrong_without_range(field: &str) -> ErrorBody {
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
        "operations" => (ErrorCode::InvalidField, OPERATIONS.to_owned()),
        "schedule" => (ErrorCode::InvalidField, format!("a cron expression of {}", CronExpression::ALLOWED)),
        "zone" => (ErrorCode::InvalidField, "the IANA name of a time zone, such as Europe/Berlin".to_owned()),
        "at" => (ErrorCode::InvalidField, "a time in RFC 3339, from 1970 on".to_owned()),
        "result" => (ErrorCode::InvalidField, r#""done", "failed" or "timed_out""#.to_owned()),
        "zone_rule" => (ErrorCode::InvalidField, "a POSIX time zone rule, such as JST-9".to_owned()),
        "permits" => (ErrorCode::InvalidField, "an integer from 1 to limit".to_owned()),
        "token" => (ErrorCode::InvalidToken, "a string; only a renewal can have an owner instead".to_owned()),
        "owner" => (ErrorCode::InvalidOwner, OwnerName::ALLOWED.to_owned()),
        "request_id" => (ErrorCode::InvalidRequestId, RequestId::ALLOWED.to_owned()),
        "metadata" => (ErrorCode::InvalidMetadata, Metadata::ALLOWED.to_owned()),
        "begin" | "renew" | "end" => (ErrorCode::InvalidField, "a step ID: 32 random lower-case hex digits".to_owned()),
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
        "locks_max" | "revision" => (ErrorCode::InvalidField, "an integer from 1".to_owned()),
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
