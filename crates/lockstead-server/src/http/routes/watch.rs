//! The routes that show locks over time: watch and history.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::response::IntoResponse;
use axum::routing::get;
use lockstead_api::{
    ErrorCode, HISTORY_PATH, HistoryQuery, LISTED_MAX, LockHistory, PastHold, WATCH_PATH, WatchQuery, WatchState,
    WatchedHold,
};
use lockstead_core::events::Watched;
use lockstead_core::history::Search;
use lockstead_core::{Caller, Readable, Target, WallTime};
use serde_json::json;

use crate::http::access::Need;
use crate::http::expiry::Expiry;
use crate::http::name_search::NameSearch;
use crate::http::response::{self, HttpResult};
use crate::http::router::Routes;
use crate::http::scheduled::time_of_field;
use crate::http::state::{Shared, is_filtered};
use crate::http::streams::{EVENT_STREAM, Watcher};
use crate::net::Sender;
use crate::node::Node;

const LAST_EVENT_ID: &str = "last-event-id";
/// A history ends once its holds take this much memory.
const HISTORY_BYTES_MAX: usize = 1 << 20;

pub(super) fn add<N: Node>(routes: &mut Routes<N>) {
    let name = json!({"type": "string", "minLength": 1, "maxLength": 1_024});
    let text = json!({"type": "string"});
    let about = "Follow one lock, or all locks with a prefix, as server-sent events. The first event, `state`, lists \
                 the current holders, unless you resume an earlier stream.";
    let data = [routes.schema_of::<WatchState>(), routes.schema_of::<WatchedHold>()];
    routes
        .add(Need::Key, Method::GET, WATCH_PATH, about, get(watch::<N>))
        .takes_parameter("query", "name", "The lock. Give either this or `prefix`.", &name)
        .takes_parameter("query", "prefix", "All locks whose names begin with this. The prefix may be empty.", &text)
        .takes_parameter(
            "query",
            "renewals",
            "Also send `renewed` events.",
            &json!({"type": "boolean", "default": false}),
        )
        .takes_parameter("query", "after", "Resume after the event with this id.", &text)
        .takes_parameter("header", LAST_EVENT_ID, "The same as `after`. If you give both, this header is used.", &text)
        .responds_as(EVENT_STREAM, &json!({"schema": text, "x-event-data": data}))
        .fails_with(&[ErrorCode::InvalidPrefix, ErrorCode::InvalidName, ErrorCode::Overloaded]);
    let limit = json!({"type": "integer", "minimum": 1, "maximum": LISTED_MAX, "default": 100});
    routes
        .add(Need::Key, Method::GET, HISTORY_PATH, "Say who held a lock, and how each hold ended.", get(history::<N>))
        .takes_parameter("query", "name", "The lock. Give either this or `prefix`.", &name)
        .takes_parameter("query", "prefix", "All locks whose names begin with this. The prefix may be empty.", &text)
        .takes_parameter("query", "since", "Only holds that ended at or after this time, in RFC 3339.", &text)
        .takes_parameter("query", "after", "To get the next, older page, pass the previous response's `next`.", &text)
        .takes_parameter("query", "limit", "The maximum number of entries per page.", &limit)
        .takes_list_options()
        .responds::<LockHistory>(&json!({
            "name": "deploy/prod",
            "holds": [{
                "name": "deploy/prod", "fence": 42, "owner": null, "key": null, "mode": "exclusive", "names": ["deploy/prod"], "permits": 1,
                "limit": 1, "metadata": {"host": "ci-3"}, "acquired_at": "2026-11-29T03:00:01.007Z",
                "ended_at": "2026-11-29T03:12:35.007Z", "held_ms": 754_000, "waited_ms": 0, "why": "released", "reason": null,
                "broken_by": null, "holder_is_dead": false, "period": null, "result": null, "exit_code": null,
            }],
            "has_more": false, "since": "2026-11-20T09:14:52.310Z", "next": null,
        }))
        .fails_with(&[ErrorCode::InvalidName, ErrorCode::InvalidConsistency, ErrorCode::Overloaded]);
}

async fn watch<N: Node>(
    State(shared): State<Arc<Shared<N>>>,
    by: Extension<Caller>,
    Extension(sender): Extension<Sender>,
    request: Request,
) -> HttpResult {
    let last_id = request.headers().get(LAST_EVENT_ID).map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let query = WatchQuery::parse(request.uri().query().unwrap_or_default(), last_id)?;
    let watcher = Box::pin(Watcher::begin(shared, sender, (by.0, Expiry::of(&request)), query)).await?;
    let chunks = futures::stream::unfold(watcher, async |mut watcher| {
        let chunk = watcher.next_chunk().await?;
        Some((Ok::<_, !>(chunk), watcher))
    });
    // Without the last two headers, caches and nginx hold events back.
    let headers = [("content-type", EVENT_STREAM), ("cache-control", "no-store"), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(chunks)).into_response())
}

async fn history<N: Node>(
    State(shared): State<Arc<Shared<N>>>,
    Extension(by): Extension<Caller>,
    request: Request,
) -> HttpResult {
    let query = HistoryQuery::parse(request.uri().query().unwrap_or_default())?;
    let since = query.since.as_ref().map_or(Ok(WallTime(0)), |since| time_of_field("since", since))?;
    let readable = match (&query.watched, query.options.consistency) {
        (Watched::Name(name), consistency) => {
            shared.read_table_with(consistency, &by, Target::Lock(name.as_str()), |_| Readable::default()).await?
        }
        (Watched::Prefix(prefix), consistency) => shared.readable_under(consistency, &by, prefix).await?,
    };
    // A search that finds little reads the whole history.
    let make = {
        let (shared, by) = (Arc::clone(&shared), by.clone());
        move || history_page(&shared, (&by, &readable), &query, since)
    };
    shared.pager.page_on_thread(&by, make).await
}

fn history_page<N: Node>(
    shared: &Shared<N>,
    (by, readable): (&Caller, &Readable),
    query: &HistoryQuery,
    since: WallTime,
) -> HttpResult {
    let view = shared.node.with_feed(|_, feed| feed.history_view())?;
    // One hold beyond the limit tells whether there are more.
    let search = Search { watched: &query.watched, since, before: query.after, count_max: query.limit + 1 };
    let mut names = NameSearch::new(&query.options.contains);
    let (found, complete_since) =
        view.newest(search, |lock| readable.has(Target::Lock(lock.name())) && names.matches(lock.name()));
    let (may_read, mut holds, mut bytes, mut last) = (shared.readable_by(by), Vec::new(), 0, None);
    for (at, lock, past) in found.iter().take(query.limit) {
        if bytes >= HISTORY_BYTES_MAX {
            break;
        }
        holds.push(PastHold::new(lock.name(), past, &may_read));
        (bytes, last) = (bytes + past.memory_bytes(), Some(at));
    }
    let asked = match &query.watched {
        Watched::Name(name) => name.as_str(),
        Watched::Prefix(prefix) => prefix,
    };
    let has_more = holds.len() < found.len();
    let mut history = LockHistory::new(asked, holds, has_more, complete_since);
    history.next = last.filter(|_| has_more).map(|at| format!("{}.{}", at.index, at.step));
    history.filtered = is_filtered(readable, asked);
    Ok(response::ok(&history))
}
