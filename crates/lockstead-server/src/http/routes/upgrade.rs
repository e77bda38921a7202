//! The routes that show and raise the level of the cluster.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::routing::{get, post};
use lockstead_api::{ErrorCode, FinishUpgradeAnswer, UPGRADE_FINISH_PATH, UPGRADE_PATH, UpgradeAnswer};
use lockstead_core::level::ANNOUNCED_VERSION;
use lockstead_core::{Caller, Level, Target, Verb};
use serde_json::json;

use super::cluster::Nothing;
use crate::http::access::Need;
use crate::http::body::{read, refuse_query};
use crate::http::response::{self, HttpResult};
use crate::http::router::Routes;
use crate::http::state::Shared;
use crate::node::Node;

pub(super) fn add<N: Node>(routes: &mut Routes<N>) {
    let about = "Show the cluster's level (the version of the data formats that it writes), and the Lockstead version \
                 that each member runs. This works without a leader.";
    let member = json!({"id": 1, "version": ANNOUNCED_VERSION, "level_max": Level::NEWEST.0});
    routes
        .add(Need::ReadCluster, Method::GET, UPGRADE_PATH, about, get(status::<N>))
        .responds::<UpgradeAnswer>(&json!({"level": Level::FLOOR.0, "level_max": Level::NEWEST.0, "members": [member]}))
        .fails_with(&[]);
    let about = "Raise the cluster to the newest level, so that it writes the newest data formats. This can't be \
                 undone, but the call is safe to repeat. If a member is down or runs too old a version, the error is \
                 `node_unreachable` and its message names the member.";
    routes
        .add(Need::Admin, Method::POST, UPGRADE_FINISH_PATH, about, post(finish::<N>))
        .takes::<Nothing>(&json!({}))
        .responds::<FinishUpgradeAnswer>(&json!({"level": Level::NEWEST.0, "changed": true}))
        .fails_with(&[ErrorCode::NodeUnreachable, ErrorCode::ChangeInProgress]);
}

async fn status<N: Node>(State(shared): State<Arc<Shared<N>>>, request: Request) -> HttpResult {
    refuse_query(request.uri())?;
    Ok(response::ok(&shared.node.upgrade_status().await))
}

async fn finish<N: Node>(State(shared): State<Arc<Shared<N>>>, by: Extension<Caller>, request: Request) -> HttpResult {
    read(&shared.config, request, |Nothing {}| Ok(())).await?;
    // The key may have been revoked while the body arrived.
    shared.gate.check(&by, Verb::Admin, Target::Cluster).await?;
    Ok(response::ok(&shared.node.finish_upgrade().await?))
}
