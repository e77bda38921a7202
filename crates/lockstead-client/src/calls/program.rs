//! The calls that only the `lockstead` program makes. They are hidden, and no part of this library's interface.

use lockstead_api::{RenewAnswer, STEP_PATH, StepAnswer, StepBody};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::acquire::call::Recipient;
use crate::calls::client::Client;
use crate::cleanup::release::until_use_is_named;
use crate::protocol::error::{AcquireError, CallError};
use crate::protocol::outcome::{Granted, RenewOutcome, Reply};
use crate::protocol::request::Acquire;
use crate::protocol::terms::AcquireTerms;
use crate::registry::caller_holds::CallerHolds;
use crate::renewer::renew::renew_outcome;
use crate::retry::json::{plan, post, reply_of};

impl Client {
    /// As [`Client::acquire_with_unless`], but an unknown outcome names the request id that was sent, and does not cancel it.
    #[doc(hidden)]
    pub async fn acquire_for_command(
        &self,
        request: &Acquire,
        terms: &AcquireTerms,
        given_up: impl Future<Output = ()>,
    ) -> Result<Option<Reply<Result<Granted, AcquireError>>>, CallError> {
        terms.check(request)?;
        let holds = CallerHolds::of_bare_token(request);
        self.shared.acquires.acquire_or_withdraw(request, terms, Recipient::Command, holds, given_up).await
    }

    /// Begins or renews a step, and returns its lease.
    #[doc(hidden)]
    pub async fn run_step(&self, body: &StepBody) -> Result<RenewOutcome, CallError> {
        let call = post::<RenewAnswer>(STEP_PATH, body);
        renew_outcome(&self.nodes.retry_loop().until_decided(|_| plan(&call)).await?)
    }

    /// Finds or releases an owner's hold, or ends a step.
    #[doc(hidden)]
    pub async fn change_hold(&self, body: &StepBody) -> Result<Reply<StepAnswer>, CallError> {
        let call = |use_number| {
            let mut body = body.clone();
            body.use_number = use_number;
            post::<StepAnswer>(STEP_PATH, &body)
        };
        reply_of(until_use_is_named(&mut self.nodes.retry_loop(), None, call).await?)
    }

    /// Posts a change that is safe to repeat.
    #[doc(hidden)]
    pub async fn post_to<T: DeserializeOwned>(
        &self,
        path: &'static str,
        body: &impl Serialize,
    ) -> Result<Reply<T>, CallError> {
        let call = post::<T>(path, body);
        reply_of(self.nodes.retry_loop().until_decided(|_| plan(&call)).await?)
    }

    /// Reads from a route.
    #[doc(hidden)]
    pub async fn get_from<T: DeserializeOwned>(
        &self,
        path: &'static str,
        query: &[(&str, &str)],
    ) -> Result<Reply<T>, CallError> {
        self.nodes.ask(path, query).await
    }
}
