//! The checks in front of every route.
//!
//! The gate is a layer around the handler itself, so no path reaches a handler without it, whatever its pattern is.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use lockstead_api::{ErrorBody, ErrorCode};
use lockstead_core::Caller;
use lockstead_raft::Role;
use tokio::net::TcpStream;

use crate::access::{AuditLine, Need, Object, Route, admit, identify};
use crate::answer::Answer;
use crate::browser;
use crate::leader_headers::CLUSTER;
use crate::node::Node;
use crate::state::Shared;

/// An audit line shows so much of a path.
const PATH_LETTERS_MAX: usize = 100;

/// The other end of a connection: an extension of each request. The default is a stranger.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sender {
    address: Option<SocketAddr>,
    /// Whom its certificate names.
    role: Option<Role>,
}

impl Sender {
    pub(crate) fn at(socket: &TcpStream, role: Option<Role>) -> Self {
        Self { address: socket.peer_addr().ok(), role }
    }

    fn address(self) -> String {
        self.address.map_or_else(|| "gone".to_owned(), |address| address.to_string())
    }
}

/// The pattern that a request matched, for metrics: an extension of its response. Never a path that a client made up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Matched(pub(crate) &'static str);

/// Puts the gate of `route` in front of its handler.
pub(crate) fn gated<N: Node>(
    shared: &Arc<Shared<N>>,
    route: Route,
    handler: MethodRouter<Arc<Shared<N>>>,
) -> MethodRouter<Arc<Shared<N>>> {
    let shared = Arc::clone(shared);
    handler.route_layer(from_fn(move |request: Request, next: Next| {
        let (shared, route) = (Arc::clone(&shared), route.clone());
        async move {
            let mut response = pass(&shared, &route, request, next).await.into_response();
            response.extensions_mut().insert(Matched(route.path));
            response
        }
    }))
}

/// Refuses a request from a page of another site, or one that names another cluster (in hex digits of either case).
pub(crate) fn check_meant_for_us<N: Node>(shared: &Shared<N>, request: &Request) -> Result<(), ErrorBody> {
    browser::refuse(request, shared.loopback_names.as_deref())?;
    let Some(meant) = request.headers().get(CLUSTER) else { return Ok(()) };
    let Some(mine) = shared.node.cluster_id() else { return Ok(()) };
    if meant.to_str().is_ok_and(|meant| meant.to_ascii_lowercase().parse() == Ok(mine)) {
        return Ok(());
    }
    Err(ErrorBody::new(ErrorCode::WrongCluster, format!("this node belongs to cluster {mine}")))
}

/// Runs the handler, if the sender may use its route.
async fn pass<N: Node>(shared: &Shared<N>, route: &Route, mut request: Request, next: Next) -> Answer {
    if route.need == Need::Link {
        browser::refuse_other_names(&request, shared.loopback_names.as_deref())?;
    } else {
        check_meant_for_us(shared, &request)?;
    }
    let sender = request.extensions().get::<Sender>().copied().unwrap_or_default();
    let by = identify(shared, route.need, sender.role, request.headers())?;
    let admitted = admit(shared, route.need, &by).await;
    let mut line = None;
    if route.is_audited() {
        // Begun now, so that it is also written if the client leaves. The handler fills the object in.
        let object = Object::default();
        request.extensions_mut().insert(object.clone());
        let call = format!("{} {:.PATH_LETTERS_MAX$}", request.method(), request.uri().path());
        line = AuditLine::begin(shared, &by, sender.address(), call, object);
    }
    let response: Response = match admitted {
        Ok(()) => {
            request.extensions_mut().insert(by.clone());
            next.run(request).await
        }
        Err(refused) => refused.into_response(),
    };
    if let Some(line) = &mut line {
        line.status = Some(response.status().as_u16());
    } else if response.status() == StatusCode::FORBIDDEN {
        log_forbidden(shared, &by, sender, format!("{} {}", route.method, route.path));
    }
    Ok(response)
}

/// Writes the audit line of a call that a key did not allow.
pub(crate) fn log_forbidden<N: Node>(shared: &Shared<N>, by: &Caller, sender: Sender, call: String) {
    if let Some(mut line) = AuditLine::begin(shared, by, sender.address(), call, Object::default()) {
        line.status = Some(StatusCode::FORBIDDEN.as_u16());
    }
}
