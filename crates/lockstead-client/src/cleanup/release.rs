//! The release of a hold by its token.
//!
//! A hold that was acquired again refuses a release with `other_use`, and names its use number. Only a call that is still
//! under way repeats the release with that number. A later repeat could end the use of the hold's next caller.

use std::time::Duration;

use futures::future::BoxFuture;
use hyper::StatusCode;
use lockstead_api::{ErrorBody, ErrorCode, JobResult, RELEASE_PATH, ReleaseAnswer, ReleaseRequest, Secret};

use crate::protocol::error::CallError;
use crate::protocol::outcome::{ReleaseOutcome, Reply};
use crate::retry::json::{not_holder, plan, post, read};
use crate::retry::nodes::Nodes;
use crate::retry::retry_loop::{Decided, RetryLoop};
use crate::retry::send::Plan;
use crate::transport::batch_reply::Kind;
use crate::transport::exchange::Call;

/// The result of a run, and perhaps its exit code.
type RunEnd = (JobResult, Option<u8>);

/// A future is compiled in each crate that polls it. Boxed, the frequent calls are compiled and optimised here.
#[inline(never)]
pub(crate) fn release_with<'a>(
    nodes: &'a Nodes,
    name: &'a str,
    token: Secret,
    result: Option<RunEnd>,
) -> BoxFuture<'a, Result<Reply<ReleaseOutcome>, CallError>> {
    Box::pin(async move {
        let mut tries = nodes.retry_loop();
        let call = |use_number| release_call(name, &token, result, use_number);
        let decided = until_use_is_named(&mut tries, Some(Kind::Release), call).await?;
        let if_gone = if tries.outcome_was_unknown() { ReleaseOutcome::Released } else { ReleaseOutcome::NotHolder };
        release_reply(decided, if_gone)
    })
}

/// Ends the hold of a scheduled job as a success, as soon as any node answers within `time_left`. "Not holder" may be
/// the answer to a repeat: only the job's record can tell.
pub(crate) async fn release_as_done(
    nodes: &Nodes,
    name: &str,
    token: Secret,
    silence: Duration,
    time_left: Duration,
) -> Result<Reply<ReleaseOutcome>, CallError> {
    let mut tries = RetryLoop::of_a_renewal(nodes.transport(), silence, time_left);
    let call = |use_number| release_call(name, &token, Some((JobResult::Done, None)), use_number);
    release_reply(until_use_is_named(&mut tries, None, call).await?, ReleaseOutcome::NotHolder)
}

/// Sends the release that `call` makes for a use number, until the decision is not `other_use`. With a `kind`, the release
/// may go in a batch.
pub(crate) async fn until_use_is_named(
    tries: &mut RetryLoop<'_>,
    kind: Option<Kind>,
    call: impl Fn(Option<u64>) -> Call,
) -> Result<Decided, CallError> {
    let mut use_number = None;
    loop {
        let call = call(use_number);
        let decided = tries.until_decided(|_| Plan { kind, ..plan(&call) }).await?;
        use_number = other_use_number(&decided);
        if use_number.is_none() {
            return Ok(decided);
        }
        if !tries.have_time() {
            return Err(CallError::NoQuorum { last: "the lock was acquired again before it was released".to_owned() });
        }
    }
}

fn other_use_number(decided: &Decided) -> Option<u64> {
    if decided.response.status != StatusCode::CONFLICT {
        return None;
    }
    let ErrorBody { error, .. } = read(decided).ok()?;
    error.use_number.filter(|_| error.code == ErrorCode::OtherUse)
}

pub(crate) fn release_call(name: &str, token: &Secret, result: Option<RunEnd>, use_number: Option<u64>) -> Call {
    let mut body = ReleaseRequest::new(name, token.clone(), result.map(|(result, _)| result));
    body.exit_code = result.and_then(|(_, exit_code)| exit_code);
    body.use_number = use_number;
    post::<ReleaseAnswer>(RELEASE_PATH, &body)
}

fn release_reply(decided: Decided, if_gone: ReleaseOutcome) -> Result<Reply<ReleaseOutcome>, CallError> {
    let is_released = decided.response.status == StatusCode::OK;
    let outcome = if is_released { ReleaseOutcome::Released } else { not_holder(&decided, if_gone)? };
    Ok(Reply { outcome, body: decided.response.body })
}
