//! What operators, and the systems that locks protect, ask about locks.

use std::time::Duration;

use hyper::StatusCode;
use lockstead_api::{
    BREAK_PATH, BreakAnswer, BreakBody, CHECK_PATH, CheckAnswer, LIST_PATH, LISTED_MAX, LockPage, TOP_PATH, TopAnswer,
    WAITING_PATH, WaitingAnswer,
};

use crate::calls::client::Client;
use crate::protocol::error::CallError;
use crate::protocol::outcome::{BreakOutcome, Reply};
use crate::protocol::request::{Freshness, unsigned_ms};
use crate::retry::json::{not_holder, plan, post, read, refused};

impl Client {
    /// One page of the held locks whose names begin with `prefix`, in the order of their names. The page begins after the
    /// name `after`, which is empty for the first page.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn lock_page(&self, prefix: &str, after: &str) -> Result<Reply<LockPage>, CallError> {
        self.lock_page_with(prefix, after, &[], Freshness::Linearizable).await
    }

    /// As [`Client::lock_page`], with only the holders that have all these `labels`, at most 8. A page may be empty although
    /// more follow: go on until its `next` is `None`.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn lock_page_with(
        &self,
        prefix: &str,
        after: &str,
        labels: &[(String, String)],
        freshness: Freshness,
    ) -> Result<Reply<LockPage>, CallError> {
        let labels: Vec<_> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let limit = LISTED_MAX.to_string();
        let mut query = vec![("prefix", prefix), ("after", after), ("limit", &limit)];
        query.extend(labels.iter().map(|label| ("label", label.as_str())));
        query.extend((freshness == Freshness::Stale).then_some(("consistency", "stale")));
        self.nodes.ask(LIST_PATH, &query).await
    }

    /// Which locks are waited for, and for how long.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn waiting(&self) -> Result<Reply<WaitingAnswer>, CallError> {
        self.nodes.ask(WAITING_PATH, &[("limit", &LISTED_MAX.to_string())]).await
    }

    /// The most contended locks and prefixes that begin with `prefix`, over the last `window` of up to an hour. It has the
    /// `limit` highest by each figure, 1 to 100.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn top(&self, prefix: &str, window: Duration, limit: u32) -> Result<Reply<TopAnswer>, CallError> {
        let (window_ms, limit) = (unsigned_ms(window).to_string(), limit.to_string());
        self.nodes.ask(TOP_PATH, &[("prefix", prefix), ("window_ms", &window_ms), ("limit", &limit)]).await
    }

    /// Whether a lock is held with this fence, at some moment after the call. For what a lock protects, if it can't
    /// compare fences.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn is_current(&self, name: &str, fence: u64) -> Result<bool, CallError> {
        let answer =
            self.nodes.ask::<CheckAnswer>(CHECK_PATH, &[("name", name), ("fence", &fence.to_string())]).await?;
        Ok(answer.outcome.current)
    }

    /// Breaks a lock whose holder does not release it. The holder can't renew it any more, and nobody else gets it while
    /// the holder may still count on it.
    ///
    /// # Errors
    /// [`CallError`]; call again if the outcome is unknown.
    pub async fn break_lock(&self, request: &BreakBody) -> Result<Reply<BreakOutcome>, CallError> {
        let call = post::<BreakAnswer>(BREAK_PATH, request);
        let mut tries = self.nodes.retry_loop();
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
}
