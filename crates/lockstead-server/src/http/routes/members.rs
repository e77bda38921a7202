//! The routes that change the members or the leader, and the one that ends the hold-off after a restore.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{FromRequestParts, Path, Request, State};
use axum::http::header::{ETAG, IF_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, post, put};
use lockstead_api::{
    AddMemberBody, AddressesBody, DEMOTE_PATH, EndHoldOffBody, ErrorBody, ErrorCode, Fault, HOLD_OFF_END_PATH,
    LEADER_PATH, LeaderBody, MEMBER_PATH, MEMBERS_PATH, MemberAnswer, MemberChange, MemberRequest, MembershipId,
    PROMOTE_PATH, TermsBody, parse_if_match, parse_member_id,
};
use lockstead_core::{Caller, NodeId, Target, Verb};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::http::access::Need;
use crate::http::body::read;
use crate::http::response::{self, HttpResult};
use crate::http::router::{Operation, Routes};
use crate::http::state::Shared;
use crate::node::Node;
use crate::refused::Refused;

pub(super) fn add<N: Node>(routes: &mut Routes<N>) {
    let (peer, api) = ("10.0.0.4:7501", "10.0.0.4:7401");
    let about = "Add a node as a learner. Start it first, with an empty directory and `--standby`.";
    let call = routes.add(Need::Admin, Method::POST, MEMBERS_PATH, about, post(add_member::<N>));
    describe(call.takes::<AddMemberBody>(&json!({"id": 4, "peer": peer, "api": api, "wait_ms": 60_000})));
    let about = "Change a member's addresses. Afterwards, start the node at its new addresses.";
    let call = routes.add(Need::Admin, Method::PUT, MEMBER_PATH, about, put(move_member::<N>));
    describe(call.takes::<AddressesBody>(&json!({"peer": peer, "api": api})));
    let call = routes.add(Need::Admin, Method::POST, LEADER_PATH, "Hand leadership over.", post(lead::<N>));
    describe(call.takes::<LeaderBody>(&json!({})));
    let with_terms = |make: fn(NodeId) -> MemberChange| {
        move |State(shared): State<Arc<Shared<N>>>, by: Extension<Caller>, MemberId(id): MemberId, request: Request| async move {
            change(&shared, by, request, |body: TermsBody| body.check(make(id))).await
        }
    };
    let about = "Remove a node for good. Its id is never used again.";
    let route = delete(with_terms(|id| MemberChange::Remove { id }));
    describe(routes.add(Need::Admin, Method::DELETE, MEMBER_PATH, about, route).takes::<TermsBody>(&json!({})));
    let route = post(with_terms(|id| MemberChange::Promote { id }));
    describe(
        routes
            .add(Need::Admin, Method::POST, PROMOTE_PATH, "Give a learner a vote.", route)
            .takes::<TermsBody>(&json!({})),
    );
    let about = "Take away a node's vote. The node stays in the cluster as a learner.";
    let route = post(with_terms(|id| MemberChange::Demote { id }));
    describe(routes.add(Need::Admin, Method::POST, DEMOTE_PATH, about, route).takes::<TermsBody>(&json!({})));
    let about = "End the waiting time after a restore, during which no locks are granted. Do this only if all \
                 programs that held locks before the restore have stopped.";
    let call = routes.add(Need::Admin, Method::POST, HOLD_OFF_END_PATH, about, post(end_hold_off::<N>));
    describe(call.takes::<EndHoldOffBody>(&json!({"force": "7b0d3f2a9d184e6fb7c05d21e8a94c63"})));
}

/// Describes the header, the response and the errors that all these routes have in common.
fn describe(operation: Operation<'_>) {
    let about = "The `etag` of an earlier response. The request fails if the membership has changed since then.";
    let example = json!({
        "membership": "3-17", "changed": true, "leader": 2, "to_go": null,
        "warning": "4 voters tolerate no more failures than 3",
    });
    operation
        .takes_parameter("header", "if-match", about, &json!({"type": "string"}))
        .responds::<MemberAnswer>(&example)
        .fails_with(&[
            ErrorCode::InvalidWait,
            ErrorCode::UnknownNode,
            ErrorCode::Held,
            ErrorCode::WouldLoseQuorum,
            ErrorCode::NotCaughtUp,
            ErrorCode::ChangeInProgress,
            ErrorCode::NodeIdReused,
            ErrorCode::AddressInUse,
            ErrorCode::NodeUnreachable,
            ErrorCode::MembershipChanged,
            ErrorCode::Overloaded,
        ]);
}

/// The `{id}` of a path.
struct MemberId(NodeId);

impl<S: Send + Sync> FromRequestParts<S> for MemberId {
    type Rejection = Refused;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Refused> {
        // An id that is not UTF-8 gets the same error as any other id that is not a number.
        let Path(id) = Path::<String>::from_request_parts(parts, state).await.unwrap_or_else(|_| Path(String::new()));
        Ok(Self(parse_member_id(&id)?))
    }
}

async fn add_member<N: Node>(
    State(shared): State<Arc<Shared<N>>>,
    by: Extension<Caller>,
    request: Request,
) -> HttpResult {
    change(&shared, by, request, AddMemberBody::check).await
}

async fn move_member<N: Node>(
    State(shared): State<Arc<Shared<N>>>,
    by: Extension<Caller>,
    MemberId(id): MemberId,
    request: Request,
) -> HttpResult {
    change(&shared, by, request, |body: AddressesBody| body.check(id)).await
}

async fn lead<N: Node>(State(shared): State<Arc<Shared<N>>>, by: Extension<Caller>, request: Request) -> HttpResult {
    change(&shared, by, request, LeaderBody::check).await
}

async fn end_hold_off<N: Node>(
    State(shared): State<Arc<Shared<N>>>,
    by: Extension<Caller>,
    request: Request,
) -> HttpResult {
    change(&shared, by, request, EndHoldOffBody::check).await
}

async fn change<N: Node, B: DeserializeOwned>(
    shared: &Shared<N>,
    Extension(by): Extension<Caller>,
    request: Request,
    check: impl FnOnce(B) -> Result<MemberRequest, Fault>,
) -> HttpResult {
    let if_match = if_match(request.headers())?;
    let request = MemberRequest { if_match, ..read(&shared.config, request, check).await? };
    // Check the key again, because it may have been revoked while the body arrived.
    shared.gate.check(&by, Verb::Admin, Target::Cluster).await?;
    let Ok(_permit) = shared.change_permits.try_acquire() else {
        let message = "too many changes of the members wait at this node: try another node, or try later";
        return Err(ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000).into());
    };
    let reply = shared.node.change_members(request).await?;
    Ok(with_etag(response::ok(&reply), Some(reply.membership)))
}

fn if_match(headers: &HeaderMap) -> Result<Option<MembershipId>, ErrorBody> {
    let mut values = headers.get_all(IF_MATCH).iter();
    let (value, more) = (values.next(), values.next());
    // Several header lines form a list of tags, but only one tag is allowed. The empty string is refused.
    let text = value.map(|value| if more.is_some() { "" } else { value.to_str().unwrap_or_default() });
    Ok(text.map(parse_if_match).transpose()?.flatten())
}

/// Adds the membership's id to a response, as its `etag` header.
pub(super) fn with_etag(response: Response, membership: Option<MembershipId>) -> Response {
    let tag = membership.map(|membership| [(ETAG, format!("\"{membership}\""))]);
    (tag, response).into_response()
}
