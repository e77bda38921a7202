//! The release of a hold by its token.

use std::time::Duration;

use futures::future::BoxFuture;
use hyper::StatusCode;
use lockstead_api::{JobResult, NewerCode, RELEASE_PATH, ReleaseAnswer, ReleaseRequest, Secret};

use crate::host::log;
use crate::http::batch_reply::Kind;
use crate::tries::json::{not_holder, plan, post, refused};
use crate::tries::nodes::Nodes;
use crate::tries::series::Tries;
use crate::tries::transport::Plan;
use crate::types::error::{CallError, Refusal};
use crate::types::outcome::{ReleaseOutcome, Reply};

/// Releases a grant that nobody will use.
pub(crate) async fn release_unused(nodes: &Nodes, name: &str, token: Secret) {
    if let Err(error) = release_with(nodes, name, token, None).await {
        let message = format!("an unused grant of {name:?} expires by itself: {error}");
        log::debug_later(move || tracing::debug!(target: "lockstead_client::client", "{message}"));
    }
}

/// Releases the lock of a guard, with as much of its run's result as the cluster knows. Older ones know a failure but
/// not its cause, or no result at all.
pub(crate) async fn release_run(
    nodes: &Nodes,
    name: &str,
    token: &Secret,
    mut result: Option<(JobResult, Option<u8>)>,
) -> Result<Reply<ReleaseOutcome>, CallError> {
    let is_too_new = |refusal: &Refusal| {
        refusal.status == StatusCode::BAD_REQUEST || refusal.newer_code() == Some(NewerCode::NeedsUpgrade)
    };
    loop {
        match release_with(nodes, name, token.clone(), result).await {
            Err(CallError::BadRequest(refusal)) if result.is_some() && is_too_new(&refusal) => {
                let has_cause = matches!(result, Some((JobResult::TimedOut, _) | (_, Some(_))));
                result = has_cause.then_some((JobResult::Failed, None));
            }
            reply => return reply,
        }
    }
}

/// A future is compiled in each crate that polls it. Boxed, the frequent calls are compiled and optimised here.
#[inline(never)]
pub(crate) fn release_with<'a>(
    nodes: &'a Nodes,
    name: &'a str,
    token: Secret,
    result: Option<(JobResult, Option<u8>)>,
) -> BoxFuture<'a, Result<Reply<ReleaseOutcome>, CallError>> {
    Box::pin(async move {
        let mut body = ReleaseRequest::new(name, token, result.map(|(result, _)| result));
        body.exit_code = result.and_then(|(_, exit_code)| exit_code);
        let call = post::<ReleaseAnswer>(RELEASE_PATH, &body);
        let mut tries = nodes.tries();
        let decided = tries.until_decided(|_| Plan { kind: Some(Kind::Release), ..plan(&call) }).await?;
        let outcome = match decided.response.status {
            StatusCode::OK => ReleaseOutcome::Released,
            StatusCode::CONFLICT if tries.outcome_was_unknown() => not_holder(&decided, ReleaseOutcome::Released)?,
            StatusCode::CONFLICT => not_holder(&decided, ReleaseOutcome::NotHolder)?,
            _ => return Err(refused(&decided)),
        };
        Ok(Reply { outcome, body: decided.response.body })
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
    let call = post::<ReleaseAnswer>(RELEASE_PATH, &ReleaseRequest::new(name, token, Some(JobResult::Done)));
    let decided = Tries::of_a_renewal(nodes.transport(), silence, time_left).until_decided(|_| plan(&call)).await?;
    let outcome = match decided.response.status {
        StatusCode::OK => ReleaseOutcome::Released,
        StatusCode::CONFLICT => not_holder(&decided, ReleaseOutcome::NotHolder)?,
        _ => return Err(refused(&decided)),
    };
    Ok(Reply { outcome, body: decided.response.body })
}
