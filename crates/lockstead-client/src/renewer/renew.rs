//! The renewal of a hold by a call of its own.

use hyper::StatusCode;
use lockstead_api::{RENEW_PATH, RenewAnswer, RenewBody};

use crate::platform::clock::Moment;
use crate::protocol::error::CallError;
use crate::protocol::lease::Lease;
use crate::protocol::outcome::{RenewOutcome, Renewed, Reply};
use crate::protocol::request::{Claim, Renew, whole_ms};
use crate::retry::json::{not_holder, plan, post, read, refused};
use crate::retry::retry_loop::{Decided, RetryLoop};
use crate::retry::send::Plan;
use crate::transport::batch_reply::Kind;

pub(crate) async fn renew_by(mut tries: RetryLoop<'_>, request: &Renew) -> Result<Reply<RenewOutcome>, CallError> {
    let call = post::<RenewAnswer>(RENEW_PATH, &renew_body(request));
    let decided = tries.until_decided(|_| Plan { kind: Some(Kind::Renew), ..plan(&call) }).await?;
    Ok(Reply { outcome: renew_outcome(&decided)?, body: decided.response.body })
}

pub(crate) fn renew_outcome(decided: &Decided) -> Result<RenewOutcome, CallError> {
    match decided.response.status {
        StatusCode::OK => Ok(renewed(read(decided)?, decided.response.sent)),
        StatusCode::CONFLICT => not_holder(decided, RenewOutcome::NotHolder),
        _ => Err(refused(decided)),
    }
}

fn renew_body(request: &Renew) -> RenewBody {
    let (token, owner) = match &request.claim {
        Claim::Token(token) => (Some(token.clone()), None),
        Claim::Owner(owner) => (None, Some(owner.clone())),
    };
    RenewBody { name: request.name.clone(), token, owner, ttl_ms: request.ttl.map(whole_ms), done: request.done }
}

pub(crate) fn renewed(answer: RenewAnswer, sent: Moment) -> RenewOutcome {
    let lease = Lease::new(sent, 0, answer.expires_in_ms, answer.ttl_ms);
    RenewOutcome::Renewed(Renewed { answer, lease })
}
