//! The routes for probes and for Prometheus.

use std::sync::Arc;

use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use lockstead_api::HealthAnswer;
use lockstead_core::insight::QueuesAsk;
use serde_json::json;

use super::insight::ASIDE_TIME_MAX;
use crate::http::access::Need;
use crate::http::response;
use crate::http::router::Routes;
use crate::http::state::Shared;
use crate::node::{Admin, Node, not_ready_reason};

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub(super) fn add<N: Node>(routes: &mut Routes<N>) {
    routes
        .add(Need::Nothing, Method::GET, "/livez", "Say whether the process answers, nothing more.", get(livez))
        .responds::<HealthAnswer>(&json!({"status": "live"}))
        .fails_with(&[]);
    let about = "Say whether this node is ready: it is a healthy voter, has caught up, and reaches a leader that has a \
                 quorum. If not, the response is 503 with the reason.";
    routes
        .add(Need::Nothing, Method::GET, "/readyz", about, get(readyz::<N>))
        .responds::<HealthAnswer>(&json!({"status": "ready"}))
        .responds_unready();
    routes
        .add(Need::Metrics, Method::GET, "/metrics", "Show the metrics of this node.", get(metrics::<N>))
        .responds_as(OPENMETRICS, &json!({}))
        .fails_with(&[]);
}

async fn livez() -> Response {
    response::ok(&HealthAnswer::live())
}

async fn readyz<N: Admin>(State(shared): State<Arc<Shared<N>>>) -> Response {
    let Err(not_ready) = shared.node.readiness() else { return response::ok(&HealthAnswer::ready()) };
    let health = HealthAnswer::not_ready(not_ready_reason(&not_ready), not_ready.to_string());
    ([(RETRY_AFTER, "1")], response::json(StatusCode::SERVICE_UNAVAILABLE, &health)).into_response()
}

async fn metrics<N: Node>(State(shared): State<Arc<Shared<N>>>) -> Response {
    // Only the leader has waiters. If its report is late, the gauge keeps its value.
    if shared.node.view().longest_wait_ms.is_none_or(|longest_ms| longest_ms == 0) {
        shared.metrics.possible_deadlocks.set(0);
    } else if let Ok(report) = shared.node.queues(QueuesAsk::of_all(0), ASIDE_TIME_MAX).await {
        shared.metrics.possible_deadlocks.set(report.cycles.try_into().unwrap_or(i64::MAX));
    }
    shared.node.update_prefix_gauges(ASIDE_TIME_MAX).await;
    ([(CONTENT_TYPE, OPENMETRICS)], shared.metrics.scrape().await).into_response()
}
