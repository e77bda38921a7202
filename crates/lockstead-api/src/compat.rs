//! Superseded items, kept for programs that were written against an earlier release.
//!
//! They are `#[doc(hidden)]`, so that a reader finds only their successors. They are not `#[deprecated]`, because that
//! would break builds that deny warnings. [`GetQuery::encode`] has no successor, and stays visible.

use std::collections::BTreeMap;

use lockstead_core::{Acquire, Hold, HolderView, LeaseTime, LockView, Release, Renew, Token};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::acquire::labels;
use crate::locks::lock;
use crate::{
    AcquireRequest, AddMemberBody, AddressesBody, Consistency, DELAY_MS_MAX, ErrorBody, GetQuery, HeldLock, HolderBody,
    LeaderBody, LockPage, LockState, MemberChange, MemberRequest, QUEUED_MS_MAX, RenewBody, Secret, TermsBody, ToGo,
    WAIT_MS_MAX, WaiterBody, parse,
};

/// The limit that [`parse`] gets for a body without a TTL.
const NO_TTL: u64 = 0;
/// Every byte but the unreserved characters of RFC 3986, section 2.3.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The old name of [`TermsBody`].
#[doc(hidden)]
pub type ChangeTerms = TermsBody;

/// The old name of [`ToGo`].
#[doc(hidden)]
pub type ToGoBody = ToGo;

/// The checked terms of a membership change. New code uses [`MemberRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct AskedTerms {
    /// See [`TermsBody::wait_ms`].
    pub wait_ms: u64,
    /// See [`TermsBody::force`].
    pub force: Option<u128>,
}

/// The checked addresses of a member. New code uses [`MemberChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct AskedAddresses {
    /// Where peers reach it.
    pub peer: String,
    /// Where clients reach it.
    pub api: String,
}

/// Takes one exclusive lock. New code uses [`AcquireRequest`], which can ask for more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[doc(hidden)]
pub struct AcquireBody {
    /// See [`AcquireRequest::name`].
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// See [`AcquireRequest::ttl_ms`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<i64>,
    /// See [`AcquireRequest::wait_ms`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = WAIT_MS_MAX))]
    pub wait_ms: Option<u64>,
    /// See [`AcquireRequest::owner`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub owner: Option<String>,
    /// See [`AcquireRequest::request_id`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 16, max = 128))]
    pub request_id: Option<Secret>,
    /// See [`AcquireRequest::queued_ms`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = QUEUED_MS_MAX))]
    pub queued_ms: Option<u64>,
    /// See [`AcquireRequest::delay_ms`].
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = DELAY_MS_MAX))]
    pub delay_ms: Option<u64>,
    /// See [`AcquireRequest::metadata`].
    #[serde(default, deserialize_with = "labels", skip_serializing_if = "Option::is_none")]
    pub metadata: Option<BTreeMap<String, String>>,
    /// See [`AcquireRequest::unless_done`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unless_done: bool,
}

impl AcquireBody {
    /// Checks the fields against their limits.
    ///
    /// # Errors
    /// The name of the field that is wrong.
    pub fn check(self, ttl_ms_max: u64) -> Result<Acquire, &'static str> {
        AcquireRequest::from(self).check(ttl_ms_max)
    }
}

impl From<AcquireBody> for AcquireRequest {
    fn from(body: AcquireBody) -> Self {
        let AcquireBody { name, ttl_ms, wait_ms, owner, request_id, queued_ms, delay_ms, metadata, unless_done } = body;
        Self {
            name: Some(name),
            ttl_ms,
            wait_ms,
            owner,
            request_id,
            queued_ms,
            delay_ms,
            metadata,
            unless_done,
            ..Self::default()
        }
    }
}

// New code uses `ReleaseRequest`. The doc comment can't say so, because it is part of the JSON schema.
/// Releases a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[doc(hidden)]
pub struct ReleaseBody {
    /// The lock.
    #[schemars(length(min = 1, max = 1_024))]
    pub name: String,
    /// The token of the grant.
    pub token: Secret,
}

impl ReleaseBody {
    /// Checks the fields against their limits. A text that can't be a token is no mistake: it matches nothing.
    ///
    /// # Errors
    /// The name of the field that is wrong.
    pub fn check(self) -> Result<Release, &'static str> {
        Ok(Release { lock: lock(&self.name)?, token: Token::parse(self.token.as_str()), result: None })
    }
}

/// Reads the body of an acquire. `ttl_ms_max` is the longest TTL that the server grants.
///
/// # Errors
/// As [`parse`].
#[doc(hidden)]
pub fn parse_acquire(body: &[u8], ttl_ms_max: u64) -> Result<Acquire, ErrorBody> {
    parse(body, ttl_ms_max, |body: AcquireBody| body.check(ttl_ms_max))
}

/// Reads the body of a release.
///
/// # Errors
/// As [`parse`].
#[doc(hidden)]
pub fn parse_release(body: &[u8]) -> Result<Release, ErrorBody> {
    parse(body, NO_TTL, ReleaseBody::check)
}

/// Reads the body of a renewal. `ttl_ms_max` is the longest TTL that the server grants.
///
/// # Errors
/// As [`parse`].
#[doc(hidden)]
pub fn parse_renew(body: &[u8], ttl_ms_max: u64) -> Result<Renew, ErrorBody> {
    parse(body, ttl_ms_max, |body: RenewBody| body.check(ttl_ms_max))
}

/// Reads the body of `POST /v1/admin/members`.
///
/// # Errors
/// As [`parse`].
#[doc(hidden)]
pub fn parse_add_member(body: &[u8]) -> Result<(u64, AskedAddresses, AskedTerms), ErrorBody> {
    parse(body, NO_TTL, |body: AddMemberBody| {
        let addresses = AskedAddresses { peer: body.peer.clone(), api: body.api.clone() };
        Ok((body.id, addresses, terms(&body.check()?)))
    })
}

/// Reads the body of `PUT /v1/admin/members/{id}`.
///
/// # Errors
/// As [`parse`].
#[doc(hidden)]
pub fn parse_addresses(body: &[u8]) -> Result<(AskedAddresses, AskedTerms), ErrorBody> {
    parse(body, NO_TTL, |body: AddressesBody| {
        let addresses = AskedAddresses { peer: body.peer.clone(), api: body.api.clone() };
        // The check is the same for every id.
        Ok((addresses, terms(&body.check(1)?)))
    })
}

/// Reads the body of `POST /v1/admin/leader`, which may be empty.
///
/// # Errors
/// As [`parse`].
#[doc(hidden)]
pub fn parse_leader(body: &[u8]) -> Result<(Option<u64>, AskedTerms), ErrorBody> {
    parse(body, NO_TTL, |body: LeaderBody| Ok((body.to, terms(&body.check()?))))
}

/// Reads the body of a promotion, a demotion or a removal, which may be empty.
///
/// # Errors
/// As [`parse`].
#[doc(hidden)]
pub fn parse_terms(body: &[u8]) -> Result<AskedTerms, ErrorBody> {
    // The check is the same for every change.
    parse(body, NO_TTL, |body: TermsBody| Ok(terms(&body.check(MemberChange::Lead { to: None })?)))
}

fn terms(request: &MemberRequest) -> AskedTerms {
    AskedTerms { wait_ms: request.wait_ms, force: request.force.map(|cluster| cluster.0) }
}

// New code uses `LockState`.
/// Who holds a lock and who waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[doc(hidden)]
pub struct GetAnswer {
    /// The lock.
    pub name: String,
    /// Who holds it.
    pub holders: Vec<HolderBody>,
    /// Who waits, in the order in which they get the lock: at most the first 100. Always empty in a stale answer.
    pub waiters: Vec<WaiterBody>,
    /// The answer comes from the answering node's own table and may be old.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
}

impl GetAnswer {
    /// The answer to a linearizable read of `name`.
    #[must_use]
    pub fn new(name: &str, view: &LockView) -> Self {
        Self {
            name: name.to_owned(),
            holders: view.holders.iter().map(HolderBody::from).collect(),
            waiters: view.waiters.iter().map(WaiterBody::from).collect(),
            stale: false,
        }
    }

    /// The old name of [`GetAnswer::new`].
    pub fn linearizable(name: &str, view: &LockView) -> Self {
        Self::new(name, view)
    }

    /// The answer to a read of one node's own table.
    pub fn stale(name: &str, view: &LockView) -> Self {
        Self { stale: true, ..Self::new(name, view) }
    }
}

impl From<LockState> for GetAnswer {
    fn from(LockState { name, held, waiters, stale, .. }: LockState) -> Self {
        let waiters = waiters.into_iter().map(|waiter| waiter.body).collect();
        Self { name, holders: held.into_bodies(), waiters, stale }
    }
}

// New code uses `LockPage`.
/// Locks that are held, in the order of their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[doc(hidden)]
pub struct ListAnswer {
    /// One page of locks, all read at the same moment after the request arrived.
    pub locks: Vec<ListedLock>,
    /// Give this as `after` to get the next page; null on the last page.
    pub next: Option<String>,
}

// New code uses `HeldLock`.
/// A lock that is held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[doc(hidden)]
pub struct ListedLock {
    /// The lock.
    pub name: String,
    /// Who holds it.
    pub holders: Vec<HolderBody>,
}

impl ListAnswer {
    /// The page with these holds of single locks, lock by lock, as they were at `now`.
    #[must_use]
    pub fn new(holds: &[Hold], has_more: bool, now: LeaseTime) -> Self {
        let locks = holds.chunk_by(|one, other| one.lock == other.lock).map(|of_lock| ListedLock {
            name: of_lock[0].lock.name().to_owned(),
            holders: of_lock.iter().map(|hold| HolderBody::from(&HolderView::of(hold, now))).collect(),
        });
        let last = holds.last().filter(|_| has_more);
        Self { locks: locks.collect(), next: last.map(|last| last.lock.name().to_owned()) }
    }
}

impl From<LockPage> for ListAnswer {
    fn from(LockPage { locks, next, .. }: LockPage) -> Self {
        let listed = |HeldLock { name, held, .. }| ListedLock { name, holders: held.into_bodies() };
        Self { locks: locks.into_iter().map(listed).collect(), next }
    }
}

impl GetQuery {
    /// Writes the query, without its `?`.
    pub fn encode(&self) -> String {
        let name = utf8_percent_encode(self.name.as_str(), ESCAPED);
        match self.consistency {
            Consistency::Linearizable => format!("name={name}"),
            Consistency::Stale => format!("name={name}&consistency=stale"),
        }
    }
}

/// The client's `release` used to take its token by reference.
impl From<&Secret> for Secret {
    fn from(secret: &Secret) -> Self {
        secret.clone()
    }
}
