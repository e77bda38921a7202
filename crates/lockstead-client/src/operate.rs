//! What operators, and the systems that locks protect, ask about locks.

use std::fmt::Write as _;

use hyper::StatusCode;
use lockstead_api::{
    BREAK_PATH, BreakAnswer, BreakBody, CHECK_PATH, CheckAnswer, LIST_PATH, LISTED_MAX, LockPage, WAITING_PATH,
    WaitingAnswer,
};
use serde::de::DeserializeOwned;

use crate::client::{Client, get, not_holder, of_a_read, percent_encoded, plan, post, read, refused};
use crate::error::CallError;
use crate::outcome::{BreakOutcome, Reply};

impl Client {
    /// One page of the held locks whose names begin with `prefix`, in the order of their names. The page begins after the
    /// name `after`, which is empty for the first page.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn lock_page(&self, prefix: &str, after: &str) -> Result<Reply<LockPage>, CallError> {
        self.page(prefix, after).await
    }

    pub(crate) async fn page<T: DeserializeOwned>(&self, prefix: &str, after: &str) -> Result<Reply<T>, CallError> {
        self.ask(LIST_PATH, &[("prefix", prefix), ("after", after), ("limit", &LISTED_MAX.to_string())]).await
    }

    /// Which locks are waited for, and for how long.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn waiting(&self) -> Result<Reply<WaitingAnswer>, CallError> {
        self.ask(WAITING_PATH, &[("limit", &LISTED_MAX.to_string())]).await
    }

    /// Whether a lock is held with this fence, at some moment after the call. For what a lock protects, if it can't
    /// compare fences.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn is_current(&self, name: &str, fence: u64) -> Result<bool, CallError> {
        let answer = self.ask::<CheckAnswer>(CHECK_PATH, &[("name", name), ("fence", &fence.to_string())]).await?;
        Ok(answer.outcome.current)
    }

    /// Breaks a lock whose holder does not release it. The holder can't renew it any more, and nobody else gets it while
    /// the holder may still count on it.
    ///
    /// # Errors
    /// [`CallError`]; call again if the outcome is unknown.
    pub async fn break_lock(&self, request: &BreakBody) -> Result<Reply<BreakOutcome>, CallError> {
        let call = post::<BreakAnswer>(BREAK_PATH, request);
        let mut tries = self.tries();
        let decided = tries.until_decided(|_| plan(&call)).await?;
        let outcome = match decided.response.status {
            StatusCode::OK => BreakOutcome::Broken(read(&decided)?),
            // A try before may have ended it. One that leaves a cooldown is answered as before.
            StatusCode::CONFLICT if request.holder_is_dead && tries.outcome_was_unknown() => {
                not_holder(&decided, BreakOutcome::Over)?
            }
            StatusCode::CONFLICT => not_holder(&decided, BreakOutcome::NotHolder)?,
            _ => return Err(refused(&decided)),
        };
        Ok(Reply { outcome, body: decided.response.body })
    }

    /// Asks for what changes nothing.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Reply<T>, CallError> {
        let mut path = format!("{path}?");
        for (name, value) in query {
            write!(path, "{name}={}&", percent_encoded(value)).unwrap_or_default();
        }
        let call = get::<T>(path);
        let decided = self.tries().until_decided(|_| plan(&call)).await.map_err(of_a_read)?;
        match decided.response.status {
            StatusCode::OK => Ok(Reply { outcome: read(&decided)?, body: decided.response.body }),
            _ => Err(refused(&decided)),
        }
    }
}
