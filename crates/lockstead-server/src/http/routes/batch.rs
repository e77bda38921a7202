//! Several independent operations in one request. Each is read, judged, answered and counted as it is alone.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::routing::post;
use futures::future::join_all;
use lockstead_api::{
    ACQUIRE_PATH, AcquireRequest, BATCH_OPERATIONS_MAX, BATCH_PATH, BatchAnswer, BatchBody, ErrorBody, ErrorCode,
    Operation, RELEASE_PATH, RENEW_PATH, REQUEST_GRACE_MS, Refusal, ReleaseRequest, RenewBody, parse,
};
use lockstead_core::{Acquire, Caller, Op, Outcome};
use lockstead_raft::Undelivered;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::sync::SemaphorePermit;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};

use super::locks::{TOKEN, check_acquire};
use crate::http::access::Need;
use crate::http::body::read;
use crate::http::response::{self, Answer};
use crate::http::router::Calls;
use crate::http::state::Shared;
use crate::jobs::Scheduled;
use crate::net::Sender;
use crate::node::Node;
use crate::outcome::{Asked, body_of};
use crate::refused::Refused;

/// A response that has so many bytes takes no further list of holders.
const RESPONSE_FULL_BYTES: usize = 256 * 1_024;

/// An operation whose fields are in order.
enum Checked {
    Plain(Op),
    Scheduled(Box<Scheduled>, Acquire),
}

pub(super) fn add<N: Node>(calls: &mut Calls<N>) {
    let about = "Acquire without a wait, renew or release up to 256 locks in one request. Each operation has its own answer. It is no transaction, and the operations are decided in any order.";
    calls
        .add(Need::Key, Method::POST, BATCH_PATH, about, post(batch::<N>))
        .takes::<BatchBody>(&json!({"operations": [
            {"acquire": {"name": "accounts/7", "ttl_ms": 30_000}},
            {"release": {"name": "accounts/9", "token": TOKEN}},
        ]}))
        .answers::<BatchAnswer<'_>>(&json!({"answers": [
            {"status": 200, "body": {
                "name": "accounts/7", "token": TOKEN, "fence": 42, "ttl_ms": 30_000, "expires_in_ms": 29_998,
                "waited_ms": 0, "renewed": false,
            }},
            {"status": 409, "body": Refusal::from(ErrorCode::NotHolder)},
        ]}))
        .fails_with(&[ErrorCode::Overloaded]);
}

async fn batch<N: Node>(
    State(shared): State<Arc<Shared<N>>>,
    Extension(by): Extension<Caller>,
    Extension(sender): Extension<Sender>,
    request: Request,
) -> Answer {
    shared.gate.must_be_in_force(&by)?;
    let operations = read(&shared.config, request, |body: BatchBody| Ok(body.operations)).await?;
    let arrived = Instant::now();
    let ends = arrived + Duration::from_millis(REQUEST_GRACE_MS);
    let _room = room_for(&shared, operations.len(), ends).await?;
    let time_left = ends.saturating_duration_since(Instant::now());
    // Unconstrained, all operations reach the leader's queue in one turn of this task.
    let decided = unconstrained(join_all(operations.iter().map(|text| decide(&shared, &by, text, time_left)))).await;

    // Nothing may be awaited from here on (invariant 1).
    let took = arrived.elapsed();
    let mut body = Vec::with_capacity(16 + 192 * decided.len());
    body.extend_from_slice(br#"{"answers":["#);
    for (number, (route, decided)) in decided.into_iter().enumerate() {
        let (status, answer) = match decided.and_then(|(asked, reply)| deliver(asked, reply, body.len())) {
            Ok(answer) => (StatusCode::OK, answer),
            Err(refused) => response::error_parts(&refused.into()),
        };
        let comma = if number == 0 { "" } else { "," };
        let _infallible = write!(body, r#"{comma}{{"status":{},"body":"#, status.as_str());
        body.extend_from_slice(&answer);
        body.push(b'}');
        shared.metrics.requests.count_http(route, status, took);
        if status == StatusCode::FORBIDDEN {
            shared.gate.log_forbidden(&by, sender, format!("POST {route}"));
        }
    }
    body.extend_from_slice(b"]}");
    Ok(response::response(StatusCode::OK, body))
}

async fn room_for<N>(shared: &Shared<N>, operations: usize, ends: Instant) -> Result<SemaphorePermit<'_>, ErrorBody> {
    let Some(operations) = u32::try_from(operations).ok().filter(|_| operations <= BATCH_OPERATIONS_MAX) else {
        let message = format!("a batch has at most {BATCH_OPERATIONS_MAX} operations, not {operations}: split it");
        let mut body = ErrorBody::new(ErrorCode::TooLarge, message);
        (body.error.field, body.error.limit) = (Some("operations".to_owned()), Some(BATCH_OPERATIONS_MAX as u64));
        return Err(body);
    };
    let room = timeout_at(ends, shared.batch_room.acquire_many(operations)).await;
    room.ok().and_then(Result::ok).ok_or_else(|| {
        let message = "too many batches wait at this node: try another node, or try later";
        ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000)
    })
}

/// The route that an operation has alone, and what became of it.
async fn decide<'a, N: Node>(
    shared: &'a Shared<N>,
    by: &Caller,
    text: &RawValue,
    time_left: Duration,
) -> (&'static str, Result<(Asked, Undelivered<'a>), Refused>) {
    let (route, mut asked, checked) = match check(text, shared.config.ttl_ms_max) {
        (route, Ok((asked, checked))) => (route, asked, checked),
        (route, Err(wrong)) => return (route, Err(wrong.into())),
    };
    let reply = match checked {
        Checked::Plain(op) => shared.node.submit_undelivered(by.clone(), op, time_left).await.map_err(Refused::from),
        Checked::Scheduled(scheduled, acquire) => {
            Box::pin(scheduled.acquire(&shared.node, by.clone(), acquire)).await.map(|(reply, run)| {
                asked.run = Some(run);
                reply
            })
        }
    };
    (route, reply.map(|reply| (asked, reply)))
}

fn check(text: &RawValue, ttl_ms_max: u64) -> (&'static str, Result<(Asked, Checked), ErrorBody>) {
    match Operation::parse(text) {
        Ok(Operation::Acquire(body)) => {
            let acquire = parse(body.get().as_bytes(), ttl_ms_max, |body: AcquireRequest| {
                if body.wait_ms > Some(0) { Err("wait_ms of a batch") } else { check_acquire(body, ttl_ms_max) }
            });
            let checked = acquire.map(|(asked, scheduled, acquire)| match scheduled {
                Some(scheduled) => (asked, Checked::Scheduled(scheduled, acquire)),
                None => (asked, Checked::Plain(Op::Acquire(acquire))),
            });
            (ACQUIRE_PATH, checked)
        }
        Ok(Operation::Renew(body)) => {
            let renew = parse(body.get().as_bytes(), ttl_ms_max, |body: RenewBody| body.check(ttl_ms_max));
            (RENEW_PATH, renew.map(|renew| (Asked::about(renew.lock.name()), Checked::Plain(Op::Renew(renew)))))
        }
        Ok(Operation::Release(body)) => {
            let release = parse(body.get().as_bytes(), ttl_ms_max, ReleaseRequest::check);
            (RELEASE_PATH, release.map(|it| (Asked::about(it.lock.name()), Checked::Plain(Op::Release(it)))))
        }
        Err(wrong) => (BATCH_PATH, Err(wrong)),
    }
}

fn deliver(asked: Asked, reply: Undelivered<'_>, response_bytes: usize) -> Result<Vec<u8>, Refused> {
    if response_bytes >= RESPONSE_FULL_BYTES && matches!(reply.peek().outcome, Outcome::Held(_)) {
        let message = "the response has no room left for the holders of this lock: send this acquire alone";
        return Err(ErrorBody::new(ErrorCode::TooLarge, message).into());
    }
    body_of(asked, reply.deliver()?)
}
