//! The terms of an acquire: shared locks, semaphores, several locks at once, pools, and schedules.

use lockstead_api::{AcquireRequest, LockMode};
use lockstead_core::Share;

use crate::protocol::error::CallError;
use crate::protocol::request::Acquire;
use crate::protocol::schedule::Schedule;

/// How an [`Acquire`] shares its lock, and which other locks it takes. The default is one exclusive lock.
///
/// [`crate::Lock`] has a method for each field. Set the fields yourself only for [`crate::Client::acquire_with`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcquireTerms {
    /// See [`crate::Lock::shared`].
    pub shared: bool,
    /// See [`crate::Lock::limit`].
    pub limit: Option<u32>,
    /// See [`crate::Lock::permits`].
    pub permits: Option<u32>,
    /// See [`crate::Lock::also`].
    pub also: Vec<String>,
    /// See [`crate::Client::any_of`]. With this, [`Acquire::name`] is not sent.
    pub any_of: Option<Vec<String>>,
    /// Only for the `lockstead` program.
    #[doc(hidden)]
    pub sequence: Option<u64>,
    /// Only for guards, which can report the result of the run.
    pub(crate) schedule: Schedule,
}

impl AcquireTerms {
    /// All locks of a request, in the order given.
    pub(crate) fn names<'a>(&'a self, request: &'a Acquire) -> impl Iterator<Item = &'a String> {
        self.any_of.as_deref().unwrap_or(std::slice::from_ref(&request.name)).iter().chain(&self.also)
    }

    /// What a request takes of each of its locks. Terms that the cluster will refuse count as exclusive.
    pub(crate) fn share(&self) -> Share {
        let semaphore = self.limit.and_then(|limit| Share::semaphore(self.permits.unwrap_or(1), limit));
        if self.shared { Share::SHARED } else { semaphore.unwrap_or(Share::EXCLUSIVE) }
    }

    /// Refuses options that don't go together. The cluster checks the ranges.
    pub(crate) fn check(&self, request: &Acquire) -> Result<(), CallError> {
        if self.shared && (self.limit.is_some() || self.permits.is_some()) {
            return Err(CallError::wrong("shared can't be combined with limit or permits: a shared lock has no limit"));
        }
        if self.permits.is_some() && self.limit.is_none() {
            return Err(CallError::wrong("permits needs a limit"));
        }
        self.schedule.check()?;
        if self.any_of.as_ref().is_some_and(Vec::is_empty) {
            return Err(CallError::wrong("any_of needs at least one name"));
        }
        let not_for_a_pool = [
            ("keep or unless_done", request.unless_done),
            ("an owner", request.owner.is_some()),
            ("also", !self.also.is_empty()),
        ];
        let is_pool = self.any_of.is_some();
        if let Some((other, _)) = not_for_a_pool.into_iter().find(|(_, is_given)| *is_given && is_pool) {
            return Err(CallError::wrong(&format!("any_of can't be combined with {other}")));
        }
        let mut others = not_for_a_pool.into_iter().chain([
            ("shared", self.shared),
            ("limit", self.limit.is_some()),
            ("any_of", is_pool),
        ]);
        if let Some((other, _)) = others.find(|(_, is_given)| *is_given && self.schedule.is_given()) {
            return Err(CallError::wrong(&format!("schedule can't be combined with {other}")));
        }
        if request.unless_done { self.check_keep() } else { Ok(()) }
    }

    /// Work that is to be done once needs a lock that keeps everybody else out.
    pub(crate) fn check_keep(&self) -> Result<(), CallError> {
        if self.schedule.is_given() {
            return Err(CallError::wrong("a lock with a schedule can't be kept: end it with done or failed"));
        }
        if self.shared || self.limit.is_some() {
            return Err(CallError::wrong("keep and unless_done need an exclusive lock: use neither shared nor limit"));
        }
        Ok(())
    }

    /// Adds the terms to a body. Those that are not used stay out.
    pub(crate) fn add_to(&self, mut body: AcquireRequest) -> AcquireRequest {
        (body.mode, body.limit, body.permits) = (self.shared.then_some(LockMode::Shared), self.limit, self.permits);
        if !self.also.is_empty() {
            body.names = Some(body.name.take().into_iter().chain(self.also.iter().cloned()).collect());
        }
        if self.any_of.is_some() {
            (body.name, body.any_of) = (None, self.any_of.clone());
        }
        body.sequence = self.sequence;
        self.schedule.add_to(&mut body);
        body
    }
}
