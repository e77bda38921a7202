//! Superseded items, kept for programs that were written against an earlier release.
//!
//! They are `#[doc(hidden)]`, so that a reader finds only their successors. They are not `#[deprecated]`, because that
//! would break builds that deny warnings.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use lockstead_api::{GetAnswer, ListAnswer};

use crate::{
    Acquire, AcquireError, AcquireOutcome, AcquireTerms, CallError, Client, ClientConfig, Credentials, Endpoint,
    Freshness, Guard, Lock, Reply, RunError, api,
};

/// The outcome of [`Client::get`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum GetOutcome {
    /// Who holds the lock and who waits.
    Held(GetAnswer),
    /// Nobody holds it and nobody waits.
    NotHeld,
}

/// A change of the membership. New code uses [`api::MemberChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum MemberChange {
    /// Add the node that runs at `peer`, as a learner.
    Add {
        /// Its id, never used before.
        id: u64,
        /// Where peers reach it, `host:port`.
        peer: String,
        /// Where clients reach it, `host:port`.
        api: String,
    },
    /// Reach a member at other addresses.
    Move {
        /// Its id.
        id: u64,
        /// Where peers reach it, `host:port`.
        peer: String,
        /// Where clients reach it, `host:port`.
        api: String,
    },
    /// Let a learner vote.
    Promote(u64),
    /// Make a voter a learner.
    Demote(u64),
    /// Remove a member for good.
    Remove(u64),
    /// Transfer leadership; `None`: to the best candidate.
    Lead(Option<u64>),
}

/// The conditions of a [`MemberChange`]. New code uses [`api::MemberRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct MemberTerms {
    /// How long to wait for the node to answer, or to catch up; at most 300 s.
    pub wait: Duration,
    /// Only if the membership is still this one: [`api::MemberAnswer::membership`].
    pub membership: Option<String>,
    /// Do it although the quorum would be lost: the id of the cluster.
    pub force: Option<String>,
}

impl MemberTerms {
    /// Makes the argument of [`Client::change_members`], which used to take the change and its terms separately.
    ///
    /// # Errors
    /// The name of the field that is wrong.
    pub fn request(&self, change: &MemberChange) -> Result<api::MemberRequest, &'static str> {
        let change = match change.clone() {
            MemberChange::Add { id, peer, api } => api::MemberChange::Add { id, peer, api },
            MemberChange::Move { id, peer, api } => api::MemberChange::Move { id, peer, api },
            MemberChange::Promote(id) => api::MemberChange::Promote { id },
            MemberChange::Demote(id) => api::MemberChange::Demote { id },
            MemberChange::Remove(id) => api::MemberChange::Remove { id },
            MemberChange::Lead(to) => api::MemberChange::Lead { to },
        };
        let wait_ms = u64::try_from(self.wait.as_millis()).ok().filter(|ms| *ms <= api::WAIT_MS_MAX).ok_or("wait")?;
        let if_match = self.membership.as_deref().map(str::parse).transpose().map_err(|_| "membership")?;
        let request = api::TermsBody { wait_ms: Some(wait_ms), force: self.force.clone() }.check(change)?;
        Ok(api::MemberRequest { if_match, ..request })
    }
}

impl Lock {
    /// [`Lock::acquire_explained_unless`] with a less detailed error.
    #[doc(hidden)]
    pub async fn acquire_unless(&self, given_up: impl Future<Output = ()>) -> Result<Option<Guard>, AcquireError> {
        Ok(self.acquire_explained_unless(given_up).await?)
    }
}

impl Client {
    /// Short for `client.lock(name).run(work)`: see [`Lock::run`].
    #[doc(hidden)]
    pub async fn with_lock<T, F: Future<Output = T>>(
        &self,
        name: impl Into<String>,
        work: impl FnOnce(u64) -> F,
    ) -> Result<T, RunError> {
        self.lock(name).run(work).await
    }

    /// [`Client::acquire_with`] for one exclusive lock.
    #[doc(hidden)]
    pub async fn acquire(&self, request: &Acquire) -> Result<Reply<AcquireOutcome>, CallError> {
        self.acquire_unless(request, pending()).await?.ok_or_else(CallError::shut_down)
    }

    /// [`Client::acquire_with_unless`] for one exclusive lock.
    #[doc(hidden)]
    pub async fn acquire_unless(
        &self,
        request: &Acquire,
        given_up: impl Future<Output = ()>,
    ) -> Result<Option<Reply<AcquireOutcome>>, CallError> {
        self.acquire_with_unless(request, &AcquireTerms::default(), given_up).await
    }

    /// [`Client::lock_state`] without the terms and the number of the holders.
    #[doc(hidden)]
    pub async fn get(&self, name: &str, freshness: Freshness) -> Result<Reply<GetOutcome>, CallError> {
        let Reply { outcome, body } = self.look_up::<GetAnswer>(name, freshness).await?;
        Ok(Reply { outcome: outcome.map_or(GetOutcome::NotHeld, GetOutcome::Held), body })
    }

    /// [`Client::lock_page`] without the terms and the number of the holders.
    #[doc(hidden)]
    pub async fn list(&self, prefix: &str, after: &str) -> Result<Reply<ListAnswer>, CallError> {
        self.page(prefix, after).await
    }

    /// [`Client::backup_up_to`] any level.
    #[doc(hidden)]
    pub async fn backup(&self) -> Result<Bytes, CallError> {
        self.backup_up_to(u8::MAX).await
    }

    /// Whether one node is ready to serve. [`Client::unready_at`] also says why not.
    #[doc(hidden)]
    pub async fn ready_at(&self, endpoint: &Endpoint, time_max: Duration) -> Result<bool, CallError> {
        Ok(self.unready_at(endpoint, time_max).await?.outcome.is_none())
    }
}

/// TLS settings can't be compared. So credentials are equal if both are empty, or one is a clone of the other.
impl PartialEq for ClientConfig {
    fn eq(&self, other: &Self) -> bool {
        let identity = |Credentials { tls, leaders, node_name, key }: &Credentials| {
            (tls.as_ref().map(Arc::as_ptr), *leaders, node_name.clone(), key.as_ref().map(Arc::as_ptr))
        };
        self.timeout == other.timeout && identity(&self.credentials) == identity(&other.credentials)
    }
}

impl Eq for ClientConfig {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_terms_become_a_request_and_no_condition_is_dropped() {
        let force = Some(format!("{:032x}", 9));
        let terms = MemberTerms { wait: Duration::from_secs(2), membership: Some("3-17".to_owned()), force };
        let expected = api::MemberRequest {
            change: api::MemberChange::Demote { id: 4 },
            if_match: Some(api::MembershipId { term: 3, index: 17 }),
            wait_ms: 2_000,
            force: Some(lockstead_core::ClusterId(9)),
        };
        assert_eq!(terms.request(&MemberChange::Demote(4)), Ok(expected));
        let wrong = MemberTerms { membership: Some("3".to_owned()), ..terms };
        assert_eq!(wrong.request(&MemberChange::Demote(4)), Err("membership"));
    }
}
