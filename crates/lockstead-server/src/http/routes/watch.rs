//! The routes that show locks over time: watch and history.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::response::IntoResponse;
use axum::routing::get;
use lockstead_api::{
    ErrorCode, HISTORY_PATH, HistoryQuery, LISTED_MAX, LockHistory, NewerCode, PastHold, WATCH_PATH, WatchQuery,
    WatchState, WatchedHold,
};
use lockstead_core::{Caller, Target};
use serde_json::json;

use crate::http::access::Need;
use crate::http::response::{self, HttpResult};
use crate::http::router::Routes;
use crate::http::state::Shared;
use crate::http::streams::{EVENT_STREAM, Watcher};
use crate::node::Node;

const LAST_EVENT_ID: &str = "last-event-id";
/// A history ends once its holds take this much memory.
const HISTORY_BYTES_MAX: usize = 1 << 20;

pub(super) fn add<N: Node>(routes: &mut Routes<N>) {
    let name = json!({"type": "string", "minLength": 1, "maxLength": 1_024});
    let text = json!({"type": "string"});
    let about = "Follow one lock, or all locks with a prefix, as server-sent events. The stream begins with `state`, unless \
                 it resumes.";
    let data = [routes.schema_of::<WatchState>(), routes.schema_of::<WatchedHold>()];
    routes
        .add(Need::Key, Method::GET, WATCH_PATH, about, get(watch::<N>))
        .takes_parameter("query", "name", "The lock. Give either this or `prefix`.", &name)
        .takes_parameter("query", "prefix", "All locks whose names begin with this. It may be empty.", &text)
        .takes_parameter("query", "renewals", "Send `renewed` too.", &json!({"type": "boolean", "default": false}))
        .takes_parameter("query", "after", "Resume after the event with this id.", &text)
        .takes_parameter("header", LAST_EVENT_ID, "The same as `after`, and it wins over it.", &text)
        .responds_as(EVENT_STREAM, &json!({"schema": text, "x-event-data": data}))
        .also_fails_with(&[NewerCode::InvalidPrefix])
        .fails_with(&[ErrorCode::InvalidName, ErrorCode::Overloaded]);
    let limit = json!({"type": "integer", "minimum": 1, "maximum": LISTED_MAX, "default": 100});
    routes
        .add(Need::Key, Method::GET, HISTORY_PATH, "Say who held a lock, and how each hold ended.", get(history::<N>))
        .needs_parameter("query", "name", "The lock.", &name)
        .takes_parameter("query", "limit", "The most holds shown.", &limit)
        .responds::<LockHistory>(&json!({
            "name": "deploy/prod",
            "holds": [{
                "fence": 42, "owner": null, "key": null, "mode": "exclusive", "names": ["deploy/prod"], "permits": 1,
                "limit": 1, "metadata": {"host": "ci-3"}, "acquired_at": "2026-11-29T03:00:01.007Z",
                "ended_at": "2026-11-29T03:12:35.007Z", "held_ms": 754_000, "why": "released", "reason": null,
            }],
            "has_more": false, "since": "2026-11-20T09:14:52.310Z",
        }))
        .fails_with(&[ErrorCode::InvalidName, ErrorCode::Overloaded]);
}

async fn watch<N: Node>(State(shared): State<Arc<Shared<N>>>, by: Extension<Caller>, request: Request) -> HttpResult {
    let last_id = request.headers().get(LAST_EVENT_ID).map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let query = WatchQuery::parse(request.uri().query().unwrap_or_default(), last_id)?;
    let watcher = Box::pin(Watcher::begin(shared, by.0, query)).await?;
    let chunks = futures::stream::unfold(watcher, async |mut watcher| {
        let chunk = watcher.next_chunk().await?;
        Some((Ok::<_, Infallible>(chunk), watcher))
    });
    // Without the last two headers, caches and nginx hold events back.
    let headers = [("content-type", EVENT_STREAM), ("cache-control", "no-store"), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(chunks)).into_response())
}

async fn history<N: Node>(State(shared): State<Arc<Shared<N>>>, by: Extension<Caller>, request: Request) -> HttpResult {
    let HistoryQuery { lock, limit, .. } = HistoryQuery::parse(request.uri().query().unwrap_or_default())?;
    shared.read_table(&by, Target::Lock(lock.name()), |_| ()).await?;
    let make = || {
        let (copied, has_more, since) = shared.node.with_feed(|_, feed| {
            let (mut holds, since) = feed.history().of(&lock);
            let (mut copied, mut bytes) = (Vec::new(), 0);
            while copied.len() < limit
                && bytes < HISTORY_BYTES_MAX
                && let Some(past) = holds.next()
            {
                bytes += past.hold.memory_bytes();
                copied.push(past.clone());
            }
            (copied, holds.next().is_some(), since)
        })?;
        let may_read = shared.readable_by(&by);
        let holds = copied.iter().map(|past| PastHold::new(lock.name(), past, &may_read)).collect();
        Ok(response::ok(&LockHistory::new(lock.name(), holds, has_more, since)))
    };
    shared.pager.page(&by, make).await
}
