//! Errors: `{"error": {"code", "message", …}}`.

use std::fmt;
use std::ops::RangeInclusive;

use lockstead_core::keys::KEYS_MAX;
use lockstead_core::{Denied, HeldBy, HoldOff, KeyRefusal, Limited, Target};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::holders::Holders;
use crate::jobs::{PauseBody, RunBody};
use crate::locks::rfc3339;
use crate::membership::{MembershipId, ToGo};
use crate::notes::SequenceBody;
use crate::watch::PastHold;

const FORGET_JOBS: &str = "Delete unused ones with `lockstead job forget`";
const RESET_SEQUENCES: &str = "Delete unused ones with `lockstead sequence reset`";

macro_rules! error_codes {
    ($(#[doc = $about:literal] $code:ident = $text:literal, $status:literal;)*) => {
        /// What went wrong, for programs; each code has one HTTP status.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
        #[schemars(inline)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $(#[doc = $about] #[serde(rename = $text)] $code,)*
            /// A code that this version does not know; read from a newer server, never written.
            #[default]
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl ErrorCode {
            /// The code as it stands in the answer.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$code => $text,)*
                    Self::Unknown => "unknown",
                }
            }

            /// What it means, and what to do.
            #[must_use]
            pub fn about(self) -> &'static str {
                match self {
                    $(Self::$code => $about.trim_ascii_start(),)*
                    Self::Unknown => "",
                }
            }

            /// The HTTP status that it comes with.
            #[must_use]
            pub fn http_status(self) -> u16 {
                match self {
                    $(Self::$code => $status,)*
                    Self::Unknown => 500,
                }
            }
        }
    };
}

error_codes! {
    /// The body is not one JSON object, or names a field twice.
    InvalidJson = "invalid_json", 400;
    /// A field is unknown or invalid. `field` names it, and `allowed` its values. A fixed range has `min` and `max`.
    InvalidField = "invalid_field", 400;
    /// `name` is missing, not a string, empty or too long.
    InvalidName = "invalid_name", 400;
    /// `ttl_ms` is not an integer, or is outside the range from `min` to `max`.
    InvalidTtl = "invalid_ttl", 400;
    /// `wait_ms` is not an integer, or out of range.
    InvalidWait = "invalid_wait", 400;
    /// `token` is missing or not a string, or a renewal has both a token and an owner.
    InvalidToken = "invalid_token", 400;
    /// `owner` is not a string, empty or too long.
    InvalidOwner = "invalid_owner", 400;
    /// `request_id` is not a string, too short or too long.
    InvalidRequestId = "invalid_request_id", 400;
    /// `queued_ms` is not an integer, or out of range.
    InvalidQueued = "invalid_queued", 400;
    /// `metadata` is not an object of strings, or too large.
    InvalidMetadata = "invalid_metadata", 400;
    /// `consistency` is neither `linearizable` nor `stale`.
    InvalidConsistency = "invalid_consistency", 400;
    /// A watch can begin with at most 10,000 holds, of 16 MiB in all. Watch a longer prefix, or use `list`.
    InvalidPrefix = "invalid_prefix", 400;
    /// This `request_id` was already used with a different owner, locks, permits or limit. Use a new ID.
    RequestIdReused = "request_id_reused", 400;
    /// No key was sent, or it is unknown, has expired or was revoked. Send `authorization: Bearer lsk_…`.
    Unauthenticated = "unauthenticated", 401;
    /// The key does not allow this. `needed` says what it lacks.
    Forbidden = "forbidden", 403;
    /// A web page of another site sent the request, or the URL has a host name that the node doesn't accept.
    CrossSite = "cross_site", 403;
    /// Nobody holds the lock.
    NotHeld = "not_held", 404;
    /// There is no key of this name.
    UnknownKey = "unknown_key", 404;
    /// There is no scheduled job of this name.
    UnknownJob = "unknown_job", 404;
    /// No member has this id.
    UnknownNode = "unknown_node", 404;
    /// There is no such path.
    NotFound = "not_found", 404;
    /// The path takes other methods: see the header `allow`.
    MethodNotAllowed = "method_not_allowed", 405;
    /// The body did not arrive in time.
    RequestTimeout = "request_timeout", 408;
    /// Somebody else holds the lock, or waits for it. `holders` says who.
    Held = "held", 409;
    /// You sent `unless_done`, and the lock's holder has marked the work as finished.
    Done = "done", 409;
    /// The lock is not held with this token, owner or fence: it has expired, or was released. Somebody else may have it.
    NotHolder = "not_holder", 409;
    /// The hold was acquired again with `new_use`, and is not released. To release it, repeat the request with this error's `use_number`.
    OtherUse = "other_use", 409;
    /// This `request_id` was cancelled. Use a new one.
    Cancelled = "cancelled", 409;
    /// An earlier grant had a higher `sequence`, or a reset sent an outdated `fence`. See the error's `sequence`.
    Superseded = "superseded", 409;
    /// The job has already succeeded in this period or a later one (see `last_success`), or is paused (see `paused`).
    AlreadyDone = "already_done", 409;
    /// `at` is more than a minute ahead of this node's time. Try the other nodes, then check the clocks.
    ClockAhead = "clock_ahead", 409;
    /// The job's last successful period lies in the future. Check the clocks, then run `lockstead job reset`.
    JobAhead = "job_ahead", 409;
    /// The job last ran in another time zone, in which `at` falls into another period.
    OtherZone = "other_zone", 409;
    /// The job is running. Wait for its end, or break its lock.
    JobRunning = "job_running", 409;
    /// The `fence` that you sent is not that of the job's latest run. Nothing was changed.
    JobStarted = "job_started", 409;
    /// There is a key of this name, or one that has or had this secret.
    KeyExists = "key_exists", 409;
    /// The key doesn't have the `revision` that you sent. Nothing was changed. List the keys, and decide again.
    KeyChanged = "key_changed", 409;
    /// The key is for JWTs, and can't get a secret.
    KeyWithoutSecret = "key_without_secret", 409;
    /// Too few healthy voters would be left. Nothing was changed.
    WouldLoseQuorum = "would_lose_quorum", 409;
    /// The node lacks entries of the log, or doesn't answer. Nothing was changed.
    NotCaughtUp = "not_caught_up", 409;
    /// Another change of the members is being made. Try again.
    ChangeInProgress = "change_in_progress", 409;
    /// The id belongs, or belonged, to another node. Ids are never used again.
    NodeIdReused = "node_id_reused", 409;
    /// Another member is reached at one of these addresses.
    AddressInUse = "address_in_use", 409;
    /// The node doesn't answer at this address, or it belongs to another cluster.
    NodeUnreachable = "node_unreachable", 409;
    /// The request is meant for another cluster.
    WrongCluster = "wrong_cluster", 409;
    /// The cluster's level is too low for this. Upgrade all nodes, then run `lockstead upgrade finish`.
    NeedsUpgrade = "needs_upgrade", 409;
    /// The membership is no longer the one of `if-match`. Nothing was changed.
    MembershipChanged = "membership_changed", 412;
    /// The body is too large, `names` or `any_of` is too large, or a batch has too many `operations`.
    TooLarge = "too_large", 413;
    /// The body is not declared as JSON: send `content-type: application/json`.
    UnsupportedMediaType = "unsupported_media_type", 415;
    /// The cluster or the API key has reached a limit, such as on locks, bytes or jobs. The error's `what` says which.
    LimitExceeded = "limit_exceeded", 429;
    /// No leader with a quorum answered in time. Nothing was changed: try again, or try another node.
    NoLeader = "no_leader", 503;
    /// The request may or may not have taken effect. Repeat it. For an acquire, use the same `request_id`.
    OutcomeUnknown = "outcome_unknown", 503;
    /// The node is still reading the log, or lacks the JWT's issuer or signing key. Ask another node, or try again.
    CatchingUp = "catching_up", 503;
    /// Too many requests wait at this node. Nothing was changed: ask another node, or don't wait.
    Overloaded = "overloaded", 503;
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The body of every error answer. One pointer wide, so that a `Result` of it stays small.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ErrorBody {
    /// What went wrong.
    pub error: Box<ErrorDetail>,
}

/// What went wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct ErrorDetail {
    /// For programs.
    pub code: ErrorCode,
    /// For people.
    pub message: String,
    /// The field of the body or query that is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    /// What the field may be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowed: Option<String>,
    /// The lowest value of the range in `allowed`, if the field is an integer with a range.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<u64>,
    /// The highest value of that range. For `invalid_ttl`, it is the longest TTL that the cluster grants.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<u64>,
    /// `forbidden`: what the key would have to allow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needed: Option<String>,
    /// When to try again, in milliseconds from now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u64>,
    /// `held`: how many requests wait for the lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue_len: Option<u64>,
    /// `held`: for how long nothing at all is granted after a restore or recovery, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_off_ms: Option<u64>,
    /// `limit_exceeded`: what there is too much of: `locks`, `locks_of_key`, `bytes` that the held locks take, `steps`, `fences`,
    /// `keys`, `jobs`, `jobs_of_key`, `job_bytes`, `pauses`, `sequences` or `sequences_of_key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub what: Option<String>,
    /// `limit_exceeded`: the most there may be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// `limit_exceeded`: how much there is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current: Option<u64>,
    /// `not_caught_up`: what the node still lacks of the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_go: Option<ToGo>,
    /// `membership_changed`: the log id of the membership now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub membership: Option<MembershipId>,
    /// `held`, `done` and `superseded`: the lock that is in the way. For a pool, it is the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// `held` and `done`: who holds it; nobody if only waiters are in the way.
    #[serde(flatten)]
    pub held: Option<Holders>,
    /// `held` and `already_done`, with a `schedule`: the period that was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<String>,
    /// `held`, with a `schedule`: the period that the holder runs, if it runs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder_period: Option<String>,
    /// `already_done`: the run that succeeded.
    #[serde(default, deserialize_with = "if_readable", skip_serializing_if = "Option::is_none")]
    pub last_success: Option<RunBody>,
    /// `already_done`: when the period after the one that was asked for begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_period: Option<String>,
    /// `already_done`: the job's cron expression, if it is not the one that was sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_schedule: Option<String>,
    /// `already_done`: how far `at` is into the period, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_ms: Option<u64>,
    /// `held` and `not_held`: an operator has paused the lock. `already_done`: nothing is done, but the job is paused.
    #[serde(default, deserialize_with = "if_readable", skip_serializing_if = "Option::is_none")]
    pub paused: Option<PauseBody>,
    /// `superseded` and `not_held`: the last grant with a sequence number.
    #[serde(default, deserialize_with = "if_readable", skip_serializing_if = "Option::is_none")]
    pub sequence: Option<Box<SequenceBody>>,
    /// `held` and `already_done`, with a `schedule`: signs that it or its zone is not what you meant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// `other_use`: the number that a release must name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub use_number: Option<u64>,
    /// `not_holder`: the hold as the history has it, if the node still knows how it ended.
    #[serde(default, deserialize_with = "if_readable", skip_serializing_if = "Option::is_none")]
    pub ended: Option<Box<PastHold>>,
}

/// Leaves out an object that this version can't read, because the error itself still counts.
fn if_readable<'de, D: Deserializer<'de>, T: DeserializeOwned>(deserializer: D) -> Result<Option<T>, D::Error> {
    Ok(T::deserialize(Value::deserialize(deserializer)?).ok())
}

/// An error whose message is the meaning of its code.
impl From<ErrorCode> for ErrorBody {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.about())
    }
}

impl ErrorBody {
    /// An error without particulars.
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { error: Box::new(ErrorDetail { code, message: message.into(), ..ErrorDetail::default() }) }
    }

    /// A field of the body or query is not what it may be.
    #[must_use]
    pub fn field(code: ErrorCode, field: &str, allowed: impl Into<String>) -> Self {
        let allowed = allowed.into();
        let mut body = Self::new(code, format!("{field} must be {allowed}"));
        body.error.field = Some(field.to_owned());
        body.error.allowed = Some(allowed);
        body
    }

    /// A field is not an integer in `range`. `note` follows the range in the message.
    #[must_use]
    pub fn integer(code: ErrorCode, field: &str, range: RangeInclusive<u64>, note: &str) -> Self {
        let (min, max) = range.into_inner();
        let mut body = Self::field(code, field, format!("an integer from {min} to {max}{note}"));
        body.error.min = Some(min);
        body.error.max = Some(max);
        body
    }

    /// A lock cannot be had now. `name` is the lock that was asked for, if it was only one.
    #[must_use]
    pub fn held(name: &str, held: &HeldBy) -> Self {
        let (code, message) = if held.is_done {
            (ErrorCode::Done, "the work is done, and the lock is kept so that nobody does it again")
        } else {
            (ErrorCode::Held, "the lock is held, or others wait for it")
        };
        let mut body = Self::new(code, message);
        if held.hold_off_ms > 0 {
            body.error.message = HoldOff::notice(held.hold_off_ms);
            body.error.hold_off_ms = Some(held.hold_off_ms);
            body.error.retry_after_ms = Some(held.hold_off_ms);
        }
        let name = held.lock.as_ref().map_or(name, |lock| lock.name());
        body.error.name = Some(name.to_owned());
        body.error.held = Some(Holders::new(name, &held.holders, held.unshown));
        body.error.holder_period = held.running_period.map(rfc3339);
        body.error.queue_len = Some(held.queue_len);
        body
    }

    /// The cluster is full.
    #[must_use]
    pub fn limit_exceeded(what: Limited, limit: u64, current: u64) -> Self {
        let (what, message) = match what {
            Limited::Locks => ("locks", format!("{current} locks are held; the limit is {limit} (--locks-max)")),
            Limited::Bytes => {
                ("bytes", format!("held locks use {current} of {limit} bytes (--bytes-max); this one does not fit"))
            }
            Limited::LocksOfKey => {
                ("locks_of_key", format!("locks held with this key: {current}; its limit is {limit}"))
            }
            Limited::Jobs => {
                ("jobs", format!("there are {current} jobs; the limit is {limit} (--jobs-max). {FORGET_JOBS}"))
            }
            Limited::JobsOfKey => {
                ("jobs_of_key", format!("jobs made with this key: {current}; its limit is {limit}. {FORGET_JOBS}"))
            }
            Limited::JobBytes => {
                ("job_bytes", format!("jobs use {current} of {limit} bytes; this one does not fit. {FORGET_JOBS}"))
            }
            Limited::Pauses => ("pauses", format!("{current} locks are paused; the limit is {limit}. Resume some")),
            Limited::Sequences => (
                "sequences",
                format!("{current} locks have a sequence number; the limit is {limit}. {RESET_SEQUENCES}"),
            ),
            Limited::SequencesOfKey => (
                "sequences_of_key",
                format!("sequence numbers of this key: {current}; its limit is {limit}. {RESET_SEQUENCES}"),
            ),
            Limited::Steps => ("steps", format!("{current} steps run under this hold; the limit is {limit}")),
            Limited::Fences => ("fences", format!("fence {limit} was the last: this cluster can grant nothing more")),
        };
        let mut body = Self::new(ErrorCode::LimitExceeded, message);
        body.error.what = Some(what.to_owned());
        body.error.limit = Some(limit);
        body.error.current = Some(current);
        body
    }

    /// The caller may not do this to a lock, or to the whole cluster.
    #[must_use]
    pub fn denied(denied: Denied, target: Target<'_>) -> Self {
        match denied {
            Denied::UnknownKey => {
                Self::new(ErrorCode::Unauthenticated, "the key is unknown, has expired or was revoked")
            }
            Denied::Lacks(verb) => {
                let names = match target {
                    // As a scope that would be a prefix, and allow far more.
                    Target::Lock(name) if name.ends_with('*') => {
                        let message = format!("the key does not allow {:?} for the lock {name:?}", verb.as_str());
                        return Self::new(ErrorCode::Forbidden, message);
                    }
                    Target::Lock(name) => name.to_owned(),
                    Target::Prefix(prefix) => format!("{prefix}*"),
                    Target::Cluster => "*".to_owned(),
                };
                let needed = format!("{}:{names}", verb.as_str());
                let is_list = matches!(target, Target::Prefix(_));
                let advice =
                    if is_list { ". Ask for a prefix that it allows, as in jobs/, or for a single lock" } else { "" };
                let mut body = Self::new(ErrorCode::Forbidden, format!("the key does not allow {needed:?}{advice}"));
                body.error.needed = Some(needed);
                body
            }
        }
    }

    /// A key was not changed.
    #[must_use]
    pub fn key_refused(refusal: KeyRefusal) -> Self {
        match refusal {
            KeyRefusal::Exists => {
                Self::new(ErrorCode::KeyExists, "there is another key of this name, or one that has or had this secret")
            }
            KeyRefusal::Unknown => {
                Self::new(ErrorCode::UnknownKey, "there is no key of this name, or it has expired or was revoked")
            }
            KeyRefusal::HoldsLocks => {
                let message =
                    "the old key of this name still holds locks: wait until they have ended, or choose another name";
                Self::new(ErrorCode::KeyExists, message)
            }
            KeyRefusal::OtherRevision(revision) => {
                let message = format!(
                    "the key was changed meanwhile, and has revision {revision}: check its rights, then try again"
                );
                Self::new(ErrorCode::KeyChanged, message)
            }
            KeyRefusal::TooMany => {
                let limit = KEYS_MAX as u64;
                let message =
                    format!("there can be {limit} keys, revoked ones included: use the name of a revoked one again");
                let mut body = Self::new(ErrorCode::LimitExceeded, message);
                (body.error.what, body.error.limit) = (Some("keys".to_owned()), Some(limit));
                body
            }
        }
    }

    /// The HTTP status that it comes with.
    #[must_use]
    pub fn http_status(&self) -> u16 {
        self.error.code.http_status()
    }

    /// The same error, worth another try after a while.
    #[must_use]
    pub fn retry_after_ms(mut self, retry_after_ms: u64) -> Self {
        self.error.retry_after_ms = Some(retry_after_ms);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_shows_only_the_particulars_it_has() {
        let body = ErrorBody::integer(ErrorCode::InvalidWait, "wait_ms", 0..=300_000, "");
        assert_eq!(
            serde_json::to_string(&body).unwrap(),
            r#"{"error":{"code":"invalid_wait","message":"wait_ms must be an integer from 0 to 300000","field":"wait_ms","allowed":"an integer from 0 to 300000","min":0,"max":300000}}"#
        );
    }

    #[test]
    fn a_lock_that_cannot_be_had_after_a_restore_says_for_how_long() {
        let held = |hold_off_ms| ErrorBody::held("a", &HeldBy { hold_off_ms, ..HeldBy::default() }).error;
        let held_off = held(700);
        assert_eq!(
            (held_off.code, held_off.hold_off_ms, held_off.retry_after_ms),
            (ErrorCode::Held, Some(700), Some(700))
        );
        assert_eq!((held(0).hold_off_ms, held(0).retry_after_ms), (None, None));
    }

    #[test]
    fn a_held_lock_is_written_with_its_name_and_counts_and_reads_back() {
        let body = ErrorBody::held("a", &HeldBy { queue_len: 2, ..HeldBy::default() });
        let json = r#"{"error":{"code":"held","message":"the lock is held, or others wait for it","queue_len":2,"name":"a","holders":[],"holder_count":0,"permits_taken":0}}"#;
        assert_eq!(serde_json::to_string(&body).unwrap(), json);
        assert_eq!(serde_json::from_str::<ErrorBody>(json).unwrap(), body);
    }

    #[test]
    fn an_error_counts_even_if_its_particulars_are_unreadable() {
        let json = r#"{"error":{"code":"not_holder","message":"m","ended":{"why":7},"holders":[]}}"#;
        assert_eq!(serde_json::from_str::<ErrorBody>(json).unwrap(), ErrorBody::new(ErrorCode::NotHolder, "m"));
    }

    #[test]
    fn a_code_of_a_newer_server_is_read_as_unknown() {
        let body: ErrorBody =
            serde_json::from_str(r#"{"error":{"code":"brand_new","message":"m","extra":1}}"#).unwrap();
        assert_eq!(body, ErrorBody::new(ErrorCode::Unknown, "m"));
    }
}
