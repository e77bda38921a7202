//! Queries: form-urlencoded, as `curl --data-urlencode` and browsers write them.
//!
//! A space is `+` or `%20`, a plus is `%2B`, and every byte may be written as `%` and two hex digits. A `%` without two hex
//! digits is refused, never guessed at.

use std::ops::RangeInclusive;
use std::time::Duration;

use lockstead_core::events::{Position, Watched};
use lockstead_core::insight::WINDOW_MS_MAX;
use lockstead_core::name::NAME_BYTES_MAX;
use lockstead_core::units::FENCE_MAX;
use lockstead_core::{Fence, LockKey, LockName, Ttl};
use percent_encoding::percent_decode_str;

use crate::error::{ErrorBody, ErrorCode};
use crate::jobs::JobState;
use crate::watch::EventId;
use crate::{LISTED_MAX, OVERDUE_AFTER_MS_MAX, QUEUED_MS_MAX, WAIT_MS_MAX};

/// How many locks are shown if nobody says how many.
const LISTED_DEFAULT: u64 = 100;
/// The most labels by which a list is filtered.
const LABELS_MAX: usize = 8;

/// How fresh the answer to a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// No older than the request: confirmed by a quorum.
    #[default]
    Linearizable,
    /// What the answering node's own table says, however old.
    Stale,
}

/// The query of `GET /v1/locks/get` and `GET /v1/jobs/missed`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GetQuery {
    /// The lock.
    pub name: LockName,
    /// How fresh the answer must be; linearizable unless it is said.
    pub consistency: Consistency,
}

impl GetQuery {
    /// Reads a query, without its `?`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str) -> Result<Self, ErrorBody> {
        let [name, consistency] = fields(query, ["name", "consistency"])?;
        let consistency = consistency_of(consistency.as_deref())?;
        Ok(Self { name: lock_name(name)?, consistency })
    }

    /// The lock's full identity.
    #[must_use]
    pub fn lock(&self) -> LockKey {
        LockKey::in_default(&self.name)
    }
}

fn consistency_of(text: Option<&str>) -> Result<Consistency, ErrorBody> {
    match text {
        None | Some("linearizable") => Ok(Consistency::Linearizable),
        Some("stale") => Ok(Consistency::Stale),
        Some(_) => Err(wrong("consistency", "linearizable or stale")),
    }
}

/// The fields that the lists of locks, jobs and past holds have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListOptions {
    /// Only names that contain this text are listed, whatever the case of their letters. It may be empty.
    pub contains: String,
    /// How fresh the response must be.
    pub consistency: Consistency,
    /// Only holders with all these labels are listed. Only the list of locks has any.
    pub labels: Vec<(String, String)>,
    /// Only for the list of locks: `pause` or `sequence`. The locks that have one are listed, held or not.
    pub has: Option<String>,
}

impl ListOptions {
    fn of(contains: Option<String>, consistency: Option<&str>) -> Result<Self, ErrorBody> {
        let contains = contains.unwrap_or_default();
        if contains.len() > NAME_BYTES_MAX {
            return Err(wrong("contains", format!("at most {NAME_BYTES_MAX} bytes of UTF-8")));
        }
        Ok(Self { contains, consistency: consistency_of(consistency)?, labels: Vec::new(), has: None })
    }
}

/// The query of `GET /v1/locks/list`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListQuery {
    /// What the names begin with.
    pub prefix: String,
    /// The last name of the page before; it need not be held any more.
    pub after: String,
    /// The most locks of the page.
    pub limit: usize,
}

impl ListQuery {
    /// Reads a query, without its `?`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str) -> Result<Self, ErrorBody> {
        let [prefix, after, limit] = fields(query, ["prefix", "after", "limit"])?;
        Self::of(prefix, after, limit)
    }

    /// As [`ListQuery::parse`], for a query that may have the fields of [`ListOptions`] too.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse_with_options(query: &str) -> Result<(Self, ListOptions), ErrorBody> {
        let (labels, others): (Vec<_>, Vec<_>) = query.split('&').partition(|pair| pair.starts_with("label="));
        let [prefix, after, limit, contains, consistency, label, has] =
            fields(&others.join("&"), ["prefix", "after", "limit", "contains", "consistency", "label", "has"])?;
        let mut texts = Vec::from_iter(label);
        for pair in labels {
            texts.extend(fields(pair, ["label"])?.into_iter().flatten());
        }
        let pairs = texts.iter().map(|text| text.split_once('=').map(|(key, value)| (key.into(), value.into())));
        let labels = pairs.collect::<Option<Vec<_>>>().filter(|labels| labels.len() <= LABELS_MAX);
        let labels = labels.ok_or_else(|| wrong("label", format!("KEY=VALUE, at most {LABELS_MAX} times")))?;
        if has.as_deref().is_some_and(|has| !["pause", "sequence"].contains(&has) || !labels.is_empty()) {
            return Err(wrong("has", "pause or sequence, and given without label"));
        }
        let options = ListOptions { labels, has, ..ListOptions::of(contains, consistency.as_deref())? };
        Ok((Self::of(prefix, after, limit)?, options))
    }

    fn of(prefix: Option<String>, after: Option<String>, limit: Option<String>) -> Result<Self, ErrorBody> {
        Ok(Self { prefix: prefix.unwrap_or_default(), after: after.unwrap_or_default(), limit: listed_max(limit)? })
    }
}

/// The query of `GET /v1/jobs`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobsQuery {
    /// Which jobs.
    pub page: ListQuery,
    /// How long after the start of a period a job is overdue, if not as the node says.
    pub overdue_after: Option<Duration>,
    /// Only the jobs in this state.
    pub state: Option<JobState>,
    /// Only the jobs that have failed, or only the others.
    pub failed: Option<bool>,
    /// Only the jobs whose lock is paused, or only the others.
    pub lock_paused: Option<bool>,
    /// The search text and the consistency.
    pub options: ListOptions,
}

impl JobsQuery {
    /// Reads a query, without its `?`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str) -> Result<Self, ErrorBody> {
        let known = [
            "prefix",
            "after",
            "limit",
            "overdue_after_ms",
            "state",
            "failed",
            "lock_paused",
            "contains",
            "consistency",
        ];
        let [prefix, after, limit, after_ms, state, failed, lock_paused, contains, consistency] = fields(query, known)?;
        Ok(Self {
            page: ListQuery::of(prefix, after, limit)?,
            overdue_after: overdue_after(after_ms)?,
            state: state.as_deref().map(job_state).transpose()?,
            failed: flag("failed", failed)?,
            lock_paused: flag("lock_paused", lock_paused)?,
            options: ListOptions::of(contains, consistency.as_deref())?,
        })
    }
}

/// The query of `GET /v1/jobs/get`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobQuery {
    /// The job's lock.
    pub lock: LockKey,
    /// As in [`JobsQuery`].
    pub overdue_after: Option<Duration>,
    /// How fresh the response must be.
    pub consistency: Consistency,
}

impl JobQuery {
    /// Reads a query, without its `?`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str) -> Result<Self, ErrorBody> {
        let [name, after_ms, consistency] = fields(query, ["name", "overdue_after_ms", "consistency"])?;
        Ok(Self {
            lock: LockKey::in_default(&lock_name(name)?),
            overdue_after: overdue_after(after_ms)?,
            consistency: consistency_of(consistency.as_deref())?,
        })
    }
}

fn job_state(text: &str) -> Result<JobState, ErrorBody> {
    match text {
        "paused" => Ok(JobState::Paused),
        "overdue" => Ok(JobState::Overdue),
        "running" => Ok(JobState::Running),
        "failed" => Ok(JobState::Failed),
        "ok" => Ok(JobState::Ok),
        _ => Err(wrong("state", "paused, overdue, running, failed or ok")),
    }
}

fn overdue_after(ms: Option<String>) -> Result<Option<Duration>, ErrorBody> {
    let ms = ms.map(|ms| number("overdue_after_ms", Some(ms), 0..=OVERDUE_AFTER_MS_MAX, None));
    Ok(ms.transpose()?.map(Duration::from_millis))
}

/// The query of `GET /v1/locks/waiting`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitingQuery {
    /// The maximum number of locks.
    pub limit: usize,
}

impl WaitingQuery {
    /// Reads a query, without its `?`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str) -> Result<Self, ErrorBody> {
        let [limit] = fields(query, ["limit"])?;
        Ok(Self { limit: listed_max(limit)? })
    }
}

/// The query of `GET /v1/locks/top`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopQuery {
    /// What the names begin with.
    pub prefix: String,
    /// How far to look back, in milliseconds.
    pub window_ms: u64,
    /// How many top names to return for each of the four figures.
    pub limit: usize,
}

impl TopQuery {
    /// Reads a query, without its `?`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str) -> Result<Self, ErrorBody> {
        let [prefix, window_ms, limit] = fields(query, ["prefix", "window_ms", "limit"])?;
        let prefix = Some(prefix.unwrap_or_default()).filter(|prefix| prefix.len() <= NAME_BYTES_MAX);
        Ok(Self {
            prefix: prefix.ok_or_else(|| wrong("prefix", format!("at most {NAME_BYTES_MAX} bytes of UTF-8")))?,
            window_ms: number("window_ms", window_ms, 1..=WINDOW_MS_MAX, Some(900_000))?,
            limit: usize::try_from(number("limit", limit, 1..=100, Some(10))?).unwrap_or(usize::MAX),
        })
    }
}

/// The query of `/v1/terraform`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TerraformQuery {
    /// The lock.
    pub lock: LockKey,
    /// How long to wait for it, in milliseconds.
    pub wait_ms: u64,
    ttl_ms: u64,
}

impl TerraformQuery {
    /// Reads a query, without its `?`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str) -> Result<Self, ErrorBody> {
        let [name, ttl_ms, wait_ms] = fields(query, ["name", "ttl_ms", "wait_ms"])?;
        Ok(Self {
            lock: LockKey::in_default(&lock_name(name)?),
            wait_ms: number("wait_ms", wait_ms, 0..=WAIT_MS_MAX, Some(0))?,
            ttl_ms: number("ttl_ms", ttl_ms, Ttl::MIN_MS..=QUEUED_MS_MAX, Some(Ttl::MAX_MS_DEFAULT))?,
        })
    }

    /// Its TTL, a day by default. Terraform never renews, so one above `ttl_ms_max` is not cut.
    ///
    /// # Errors
    /// It is too long, as the body of a 400.
    pub fn ttl(&self, ttl_ms_max: u64) -> Result<Ttl, ErrorBody> {
        Ttl::from_request(Some(self.ttl_ms.try_into().unwrap_or(i64::MAX)), ttl_ms_max).map_err(|_| {
            let allowed = format!("at most {ttl_ms_max} (--ttl-max-ms), not {}", self.ttl_ms);
            let mut body = ErrorBody::field(ErrorCode::InvalidTtl, "ttl_ms", allowed);
            body.error.min = Some(Ttl::MIN_MS);
            body.error.max = Some(ttl_ms_max);
            body
        })
    }
}

/// The query of `GET /v1/locks/check`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckQuery {
    /// The lock.
    pub lock: LockKey,
    /// The fence that it should have.
    pub fence: Fence,
}

impl CheckQuery {
    /// Reads a query, without its `?`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str) -> Result<Self, ErrorBody> {
        let [name, fence] = fields(query, ["name", "fence"])?;
        let fence = Fence(number("fence", fence, 1..=FENCE_MAX.0, None)?);
        Ok(Self { lock: LockKey::in_default(&lock_name(name)?), fence })
    }
}

/// The query of `GET /v1/locks/watch`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchQuery {
    /// The locks.
    pub watched: Watched,
    /// Whether renewals are events.
    pub has_renewals: bool,
    /// The last event that the client has.
    pub after: Option<EventId>,
}

impl WatchQuery {
    /// Reads a query, without its `?`, and the header `Last-Event-ID`, which wins over `after`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str, last_event_id: Option<String>) -> Result<Self, ErrorBody> {
        let [name, prefix, renewals, after] = fields(query, ["name", "prefix", "renewals", "after"])?;
        let watched = name_or_prefix(name, prefix)?;
        let has_renewals = flag("renewals", renewals)?.unwrap_or(false);
        let ids = [("last-event-id", last_event_id), ("after", after)];
        let after = ids.into_iter().find_map(|(field, id)| {
            let id = id.filter(|id| !id.is_empty())?;
            Some(EventId::parse(&id).ok_or_else(|| wrong(field, "the id of an event, unchanged")))
        });
        Ok(Self { watched, has_renewals, after: after.transpose()? })
    }
}

/// The query of `GET /v1/locks/history`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryQuery {
    /// The lock. With a prefix it has no meaning: use `watched`.
    pub lock: LockKey,
    /// The maximum number of entries per page.
    pub limit: usize,
    /// The lock, or the prefix.
    pub watched: Watched,
    /// Only holds that ended at or after this time, as it was sent. The node reads it.
    pub since: Option<String>,
    /// Only holds that ended before this position: `next` of the page before.
    pub after: Option<Position>,
    /// The search text and the consistency.
    pub options: ListOptions,
}

impl HistoryQuery {
    /// Reads a query, without its `?`.
    ///
    /// # Errors
    /// What is wrong, as the body of a 400.
    pub fn parse(query: &str) -> Result<Self, ErrorBody> {
        let [name, prefix, since, after, limit, contains, consistency] =
            fields(query, ["name", "prefix", "since", "after", "limit", "contains", "consistency"])?;
        let options = ListOptions::of(contains, consistency.as_deref())?;
        let lock = LockKey::in_default(&lock_name(name.clone().or_else(|| Some("*".to_owned())))?);
        let position = |text: String| {
            let numbers = text.split_once('.').and_then(|(index, step)| index.parse().ok().zip(step.parse().ok()));
            let wrong = || wrong("after", "`next` of the page before, unchanged");
            numbers.map(|(index, step)| Position { index, step }).ok_or_else(wrong)
        };
        let after = after.filter(|after| !after.is_empty()).map(position).transpose()?;
        Ok(Self { lock, watched: name_or_prefix(name, prefix)?, limit: listed_max(limit)?, since, after, options })
    }
}

fn name_or_prefix(name: Option<String>, prefix: Option<String>) -> Result<Watched, ErrorBody> {
    match (name, prefix) {
        (Some(name), None) => Ok(Watched::Name(lock_name(Some(name))?)),
        (None, Some(prefix)) if prefix.len() <= NAME_BYTES_MAX => Ok(Watched::Prefix(prefix)),
        (None, Some(_)) => Err(wrong("prefix", format!("at most {NAME_BYTES_MAX} bytes of UTF-8"))),
        (None, None) | (Some(_), Some(_)) => Err(wrong("name", "given, or else prefix, but not both")),
    }
}

/// The values of these fields, and of no others; each may be given once.
fn fields<const N: usize>(query: &str, known: [&str; N]) -> Result<[Option<String>; N], ErrorBody> {
    let mut values = [const { None }; N];
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let name = decode(key);
        let position = known.iter().position(|known| name.as_deref() == Some(known.as_bytes()));
        let position = position.ok_or_else(|| unknown_field(key, &known))?;
        let bytes = decode(value).ok_or_else(|| wrong(known[position], "form-urlencoded: after each % two hex digits"));
        let text = String::from_utf8(bytes?).map_err(|_| wrong(known[position], "UTF-8"))?;
        if values[position].replace(text).is_some() {
            return Err(ErrorBody::field(ErrorCode::InvalidField, known[position], "given once"));
        }
    }
    Ok(values)
}

fn lock_name(name: Option<String>) -> Result<LockName, ErrorBody> {
    let name = name.ok_or_else(|| wrong("name", "given (required)"))?;
    LockName::parse(&name).map_err(|error| wrong("name", error.allowed))
}

fn flag(field: &str, text: Option<String>) -> Result<Option<bool>, ErrorBody> {
    text.map(|text| text.parse().map_err(|_| wrong(field, "true or false"))).transpose()
}

fn listed_max(limit: Option<String>) -> Result<usize, ErrorBody> {
    let limit = number("limit", limit, 1..=LISTED_MAX, Some(LISTED_DEFAULT))?;
    Ok(usize::try_from(limit).unwrap_or(usize::MAX))
}

fn number(
    field: &str,
    text: Option<String>,
    allowed: RangeInclusive<u64>,
    default: Option<u64>,
) -> Result<u64, ErrorBody> {
    let number = text.map_or(default, |text| text.parse().ok().filter(|number| allowed.contains(number)));
    number.ok_or_else(|| ErrorBody::integer(ErrorCode::InvalidField, field, allowed, ""))
}

fn wrong(field: &str, allowed: impl Into<String>) -> ErrorBody {
    let code = match field {
        "name" => ErrorCode::InvalidName,
        "consistency" => ErrorCode::InvalidConsistency,
        _ => ErrorCode::InvalidField,
    };
    ErrorBody::field(code, field, allowed)
}

fn unknown_field(field: &str, known: &[&str]) -> ErrorBody {
    let mut body = ErrorBody::new(ErrorCode::InvalidField, format!("unknown query field {field:?}"));
    body.error.field = Some(field.to_owned());
    body.error.allowed = Some(known.join(", "));
    body
}

/// The bytes that a form-urlencoded text stands for; `None` if a `%` is not followed by two hex digits.
fn decode(text: &str) -> Option<Vec<u8>> {
    // `percent_decode_str` would pass such a `%` through unchanged.
    let is_escape = |rest: &str| rest.get(..2).is_some_and(|pair| pair.bytes().all(|byte| byte.is_ascii_hexdigit()));
    text.split('%').skip(1).all(is_escape).then(|| percent_decode_str(&text.replace('+', " ")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name_of(query: &str) -> String {
        GetQuery::parse(query).unwrap().name.as_str().to_owned()
    }

    fn check_refused(query: &str, code: ErrorCode, field: &str) {
        let error = GetQuery::parse(query).unwrap_err().error;
        assert_eq!((error.code, error.field.as_deref()), (code, Some(field)), "{query}");
    }

    #[test]
    fn a_name_comes_out_of_the_query_as_it_went_in_byte_for_byte() {
        for name in crate::read::tests::FIELD_NAMES {
            let query = GetQuery { name: LockName::parse(name).unwrap(), consistency: Consistency::Stale };
            assert_eq!(GetQuery::parse(&crate::read::tests::encoded(&query)), Ok(query));
        }
    }

    #[test]
    fn the_query_is_form_urlencoded() {
        assert_eq!(name_of("name=a+b%20c%2Bd"), "a b c+d");
        assert_eq!(name_of("name=a%2Fb"), "a/b");
        assert_eq!(name_of("name=a%252Fb"), "a%2Fb");
        assert_eq!(name_of("name=%00"), "\0");
        assert_eq!(name_of("name=%F0%9f%94%92"), "🔒");
        assert_eq!(name_of("name=a=b"), "a=b");
        assert_eq!(name_of("n%61me=/a//b/../c&"), "/a//b/../c");
    }

    #[test]
    fn what_is_wrong_is_named() {
        check_refused("", ErrorCode::InvalidName, "name");
        check_refused("name", ErrorCode::InvalidName, "name");
        check_refused("name=", ErrorCode::InvalidName, "name");
        check_refused(&format!("name={}", "x".repeat(1_025)), ErrorCode::InvalidName, "name");
        check_refused("name=%", ErrorCode::InvalidName, "name");
        check_refused("name=%zz", ErrorCode::InvalidName, "name");
        check_refused("name=%+1", ErrorCode::InvalidName, "name");
        check_refused("name=%F0", ErrorCode::InvalidName, "name");
        check_refused("name=a&name=a", ErrorCode::InvalidField, "name");
        check_refused("name=a&prefix=b", ErrorCode::InvalidField, "prefix");
        check_refused("name=a&Name=a", ErrorCode::InvalidField, "Name");
        check_refused("name=a&consistency=", ErrorCode::InvalidConsistency, "consistency");
        check_refused("name=a&consistency=Stale", ErrorCode::InvalidConsistency, "consistency");
    }

    #[test]
    fn a_list_takes_any_prefix_and_a_limited_number() {
        let list = |query: &str| ListQuery::parse(query).map(|list| (list.prefix, list.after, list.limit));
        assert_eq!(list(""), Ok((String::new(), String::new(), 100)));
        assert_eq!(list("limit=1000&after=a%00&prefix=a%2F"), Ok(("a/".to_owned(), "a\0".to_owned(), 1_000)));
        for (query, field) in [("limit=0", "limit"), ("limit=1001", "limit"), ("limit=", "limit"), ("name=a", "name")] {
            let error = ListQuery::parse(query).unwrap_err().error;
            assert_eq!((error.code, error.field.as_deref()), (ErrorCode::InvalidField, Some(field)), "{query}");
        }
        assert_eq!(WaitingQuery::parse("limit=7"), Ok(WaitingQuery { limit: 7 }));
    }

    #[test]
    fn a_check_needs_a_name_and_a_fence() {
        let check = CheckQuery::parse("name=a&fence=42").unwrap();
        assert_eq!((check.lock.name(), check.fence), ("a", Fence(42)));
        for (query, code, field) in [
            ("fence=1", ErrorCode::InvalidName, "name"),
            ("name=a", ErrorCode::InvalidField, "fence"),
            ("name=a&fence=0", ErrorCode::InvalidField, "fence"),
            ("name=a&fence=9007199254740992", ErrorCode::InvalidField, "fence"),
        ] {
            let error = CheckQuery::parse(query).unwrap_err().error;
            assert_eq!((error.code, error.field.as_deref()), (code, Some(field)), "{query}");
        }
    }

    #[test]
    fn consistency_is_linearizable_unless_asked_otherwise() {
        assert_eq!(GetQuery::parse("name=a").unwrap().consistency, Consistency::Linearizable);
        assert_eq!(GetQuery::parse("name=a&consistency=linearizable").unwrap().consistency, Consistency::Linearizable);
        assert_eq!(GetQuery::parse("consistency=stale&name=a").unwrap().consistency, Consistency::Stale);
    }
}
