//! The release of a hold by its token.

use std::time::Duration;

use futures::future::BoxFuture;
use hyper::StatusCode;
use lockstead_api::{JobResult, RELEASE_PATH, ReleaseAnswer, ReleaseRequest, Secret};

use crate::http::batch_reply::Kind;
use crate::tries::json::{not_holder, plan, post, refused};
use crate::tries::nodes::Nodes;
use crate::tries::series::Tries;
use crate::tries::transport::Plan;
use crate::types::error::CallError;
use crate::types::outcome::{ReleaseOutcome, Reply};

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
