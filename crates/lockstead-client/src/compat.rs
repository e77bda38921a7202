//! Items of the first release (3dbcc9b) that exist only for programs written against it.
//!
//! They are not `#[deprecated]`, because that would break builds that deny warnings.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use lockstead_api::{BACKUP_PATH, GetAnswer, ListAnswer};

use crate::client::{of_a_read, plan, refused};
use crate::exchange::Call;
use crate::{
    Acquire, AcquireError, AcquireOutcome, AcquireTerms, CallError, Client, ClientConfig, Credentials, Endpoint,
    Freshness, Guard, Lock, Reply, RunError, api,
};

/// What a read got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GetOutcome {
    /// Who holds the lock and who waits.
    Held(GetAnswer),
    /// Nobody holds it and nobody waits.
    NotHeld,
}

/// A change of the membership. New code uses [`api::MemberChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// As [`Lock::acquire`], unless `given_up` ends first. Then there is no guard, the request is withdrawn, and what it
    /// got at this very moment is released.
    ///
    /// # Errors
    /// [`AcquireError`].
    pub async fn acquire_unless(&self, given_up: impl Future<Output = ()>) -> Result<Option<Guard>, AcquireError> {
        Ok(self.acquire_explained_unless(given_up).await?)
    }
}

impl Client {
    /// Runs `work` while holding a lock: [`Lock::run`] of a lock that is taken as it comes.
    ///
    /// # Errors
    /// As of [`Lock::run`].
    pub async fn with_lock<T, F: Future<Output = T>>(
        &self,
        name: impl Into<String>,
        work: impl FnOnce(u64) -> F,
    ) -> Result<T, RunError> {
        self.lock(name).run(work).await
    }

    /// Takes a lock, trying for `wait` + [`crate::ClientConfig::timeout`]. All tries carry one request id and the time
    /// already waited, so a lost answer costs neither the grant nor the place in the queue.
    ///
    /// If this call is dropped, a grant that it has just got is released in the background. With an
    /// [`Acquire::owner`] or a [`Acquire::request_id`] it is not: the same request brings it.
    ///
    /// # Errors
    /// [`CallError`]; an unknown outcome names the request id.
    pub async fn acquire(&self, request: &Acquire) -> Result<Reply<AcquireOutcome>, CallError> {
        self.acquire_unless(request, pending()).await?.ok_or_else(CallError::shut_down)
    }

    /// As [`Client::acquire`], unless `given_up` ends first. Then the answer is `None`, and comes once a grant that the
    /// request has just got is released. For programs that are about to end.
    ///
    /// # Errors
    /// As of [`Client::acquire`].
    pub async fn acquire_unless(
        &self,
        request: &Acquire,
        given_up: impl Future<Output = ()>,
    ) -> Result<Option<Reply<AcquireOutcome>>, CallError> {
        self.acquire_with_unless(request, &AcquireTerms::default(), given_up).await
    }

    /// Says who holds a lock and who waits for it. [`Client::lock_state`] also has their terms, and counts the holders.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn get(&self, name: &str, freshness: Freshness) -> Result<Reply<GetOutcome>, CallError> {
        let Reply { outcome, body } = self.look_up::<GetAnswer>(name, freshness).await?;
        Ok(Reply { outcome: outcome.map_or(GetOutcome::NotHeld, GetOutcome::Held), body })
    }

    /// The locks that are held and whose names begin with `prefix`, in the order of their names: one page, after the name
    /// `after`, which is empty for the first one.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn list(&self, prefix: &str, after: &str) -> Result<Reply<ListAnswer>, CallError> {
        self.page(prefix, after).await
    }

    /// A backup by the first node that has one to give, as it is to lie in a file.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn backup(&self) -> Result<Bytes, CallError> {
        let call = Call::get_any(BACKUP_PATH);
        let decided = self.tries_of_a_long_call().until_decided(|_| plan(&call)).await.map_err(of_a_read)?;
        match decided.said.status {
            StatusCode::OK => Ok(decided.said.body),
            _ => Err(refused(&decided)),
        }
    }

    /// Whether one node is ready to serve. [`Client::unready_at`] also says why not.
    ///
    /// # Errors
    /// As [`Client::unready_at`].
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
