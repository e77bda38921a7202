//! Items of the first release (3dbcc9b) that exist only for programs written against it.
//!
//! They are not `#[deprecated]`, because that would break builds that deny warnings.

use lockstead_core::{Acquire, LockView, Release, Renew};

use crate::{
    AcquireBody, AddMemberBody, AddressesBody, Consistency, ErrorBody, GetAnswer, GetQuery, LeaderBody, MemberChange,
    MemberRequest, ReleaseBody, RenewBody, Secret, TermsBody, ToGo, parse,
};

/// The limit that [`parse`] gets for a body without a TTL.
const NO_TTL: u64 = 0;

/// The old name of [`TermsBody`].
pub type ChangeTerms = TermsBody;

/// The old name of [`ToGo`].
pub type ToGoBody = ToGo;

/// The checked terms of a membership change. New code uses [`MemberRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AskedTerms {
    /// See [`TermsBody::wait_ms`].
    pub wait_ms: u64,
    /// See [`TermsBody::force`].
    pub force: Option<u128>,
}

/// The checked addresses of a member. New code uses [`MemberChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AskedAddresses {
    /// Where peers reach it.
    pub peer: String,
    /// Where clients reach it.
    pub api: String,
}

/// Reads the body of an acquire. `ttl_ms_max` is the longest TTL that the server grants.
///
/// # Errors
/// As [`parse`].
pub fn parse_acquire(body: &[u8], ttl_ms_max: u64) -> Result<Acquire, ErrorBody> {
    parse(body, ttl_ms_max, |body: AcquireBody| body.check(ttl_ms_max))
}

/// Reads the body of a release.
///
/// # Errors
/// As [`parse`].
pub fn parse_release(body: &[u8]) -> Result<Release, ErrorBody> {
    parse(body, NO_TTL, ReleaseBody::check)
}

/// Reads the body of a renewal. `ttl_ms_max` is the longest TTL that the server grants.
///
/// # Errors
/// As [`parse`].
pub fn parse_renew(body: &[u8], ttl_ms_max: u64) -> Result<Renew, ErrorBody> {
    parse(body, ttl_ms_max, |body: RenewBody| body.check(ttl_ms_max))
}

/// Reads the body of `POST /v1/admin/members`.
///
/// # Errors
/// As [`parse`].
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
pub fn parse_leader(body: &[u8]) -> Result<(Option<u64>, AskedTerms), ErrorBody> {
    parse(body, NO_TTL, |body: LeaderBody| Ok((body.to, terms(&body.check()?))))
}

/// Reads the body of a promotion, a demotion or a removal, which may be empty.
///
/// # Errors
/// As [`parse`].
pub fn parse_terms(body: &[u8]) -> Result<AskedTerms, ErrorBody> {
    // The check is the same for every change.
    parse(body, NO_TTL, |body: TermsBody| Ok(terms(&body.check(MemberChange::Lead { to: None })?)))
}

fn terms(request: &MemberRequest) -> AskedTerms {
    AskedTerms { wait_ms: request.wait_ms, force: request.force.map(|cluster| cluster.0) }
}

impl GetAnswer {
    /// The old name of [`GetAnswer::new`].
    pub fn linearizable(name: &str, view: &LockView) -> Self {
        Self::new(name, view)
    }

    /// The answer to a read of one node's own table.
    pub fn stale(name: &str, view: &LockView) -> Self {
        Self { stale: true, ..Self::new(name, view) }
    }
}

impl GetQuery {
    /// Writes the query, without its `?`.
    pub fn encode(&self) -> String {
        let escape = |byte: u8| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => char::from(byte).to_string(),
            _ => format!("%{byte:02X}"),
        };
        let name: String = self.name.as_str().bytes().map(escape).collect();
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
