//! What every request passes through, once.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::Router;
use axum::http::header::{CONNECTION, CONTENT_TYPE};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyper::Request;
use hyper::body::Incoming;
use lockstead_api::{CLUSTER_HEADER, ErrorBody, ErrorCode};
use lockstead_raft::SubmitError;
use tower::Service;
use tracing::debug;

use crate::access::{AuditLine, Need, Object, Route, admit, identify, route_of};
use crate::answer::{JSON, Refused};
use crate::calls::{Calls, fits};
use crate::connection::{Activity, Client, ObservedBody};
use crate::node::Node;
use crate::state::Shared;
use crate::{browser, cluster, health, keys, locks, members};

/// A path that is longer leads nowhere.
const PATH_LETTERS_MAX: usize = 100;

/// Where the description of all calls is.
const DOCUMENT_PATH: &str = "/openapi.json";

/// The router, and what each answer gets on top of it.
#[derive(Clone)]
pub(crate) struct HttpService<N> {
    router: Router,
    routes: Arc<[Route]>,
    pub(crate) shared: Arc<Shared<N>>,
}

impl<N: Node> HttpService<N> {
    pub(crate) fn new(shared: Arc<Shared<N>>) -> Self {
        let mut calls = Calls::new();
        locks::add(&mut calls);
        cluster::add(&mut calls);
        members::add(&mut calls);
        keys::add(&mut calls);
        health::add(&mut calls);
        let (router, mut known, document) = calls.finish();
        known.push(Route { method: Method::GET, path: DOCUMENT_PATH, need: Need::Nothing });
        let router = router
            .route(DOCUMENT_PATH, get(async || ([(CONTENT_TYPE, JSON)], document)))
            .method_not_allowed_fallback(method_not_allowed)
            .fallback(not_found)
            .with_state(Arc::clone(&shared));
        Self { router, routes: known.into(), shared }
    }

    /// Answers one request of the connection whose activity is given.
    ///
    /// # Errors
    /// The client has left: what would have changed something is not begun any more.
    pub(crate) async fn answer(
        mut self,
        activity: Arc<Activity>,
        client: Client<'_>,
        request: Request<Incoming>,
    ) -> io::Result<Response> {
        let request = request.map(|body| activity.begin(body));
        let started = tokio::time::Instant::now();
        let path = request.uri().path();
        // Never a path that a client made up.
        let known = self.routes.iter().find(|route| fits(route.path, path)).map_or("unknown", |route| route.path);
        let only_reads = request.method().is_safe();
        let meant_for_us = browser::refuse(&request, self.shared.loopback_names.as_deref())
            .and_then(|()| self.refuse_of_another_cluster(&request));
        let mut response = if let Err(refused) = meant_for_us {
            Refused::from(refused).into_response()
        } else {
            // Pinned here, because it is large, and would be copied on its way into each of the others.
            let mut call = pin!(self.call(client, request));
            let call = unless_cut(&activity, call.as_mut());
            if only_reads { call.await } else { client.while_there(call).await? }
        };
        self.finish(known, started.elapsed(), &activity, &mut response);
        activity.end();
        Ok(response)
    }

    /// Takes the route of a request, if its sender may.
    async fn call(&mut self, client: Client<'_>, mut request: Request<ObservedBody>) -> Result<Response, Infallible> {
        let routes = Arc::clone(&self.routes);
        let Some(route) = route_of(&routes, request.method(), request.uri().path()) else {
            return self.router.call(request).await;
        };
        let by = match identify(&self.shared, route.need, client.role, request.headers()) {
            Ok(by) => by,
            Err(refused) => return Ok(refused.into_response()),
        };
        let admitted = admit(&self.shared, route.need, &by).await;
        let begin_line = |call, object| AuditLine::begin(&self.shared, &by, client.address(), call, object);
        let mut line = None;
        if route.is_audited() {
            // Begun now, so that it is also written if the client leaves. The handler fills the object in.
            let object = Object::default();
            request.extensions_mut().insert(object.clone());
            line = begin_line(format!("{} {:.PATH_LETTERS_MAX$}", request.method(), request.uri().path()), object);
        }
        let response = match admitted {
            Ok(()) => {
                request.extensions_mut().insert(by.clone());
                self.router.call(request).await?
            }
            Err(refused) => refused.into_response(),
        };
        if line.is_none() && response.status() == StatusCode::FORBIDDEN {
            line = begin_line(format!("{} {}", route.method, route.path), Object::default());
        }
        if let Some(line) = &mut line {
            line.status = Some(response.status().as_u16());
        }
        Ok(response)
    }

    /// A request may say for which cluster it is meant, in hex digits of either case.
    fn refuse_of_another_cluster<B>(&self, request: &Request<B>) -> Result<(), ErrorBody> {
        let Some(meant) = request.headers().get(CLUSTER_HEADER) else { return Ok(()) };
        let Some(mine) = self.shared.node.cluster_id().map(|id| id.to_string()) else { return Ok(()) };
        if meant.as_bytes().eq_ignore_ascii_case(mine.as_bytes()) {
            return Ok(());
        }
        Err(ErrorBody::new(ErrorCode::WrongCluster, format!("this node belongs to cluster {mine}")))
    }

    fn finish(&self, route: &'static str, took: Duration, activity: &Activity, response: &mut Response) {
        let status = response.status();
        let scheme = if self.shared.config.tls.is_some() { "https" } else { "http" };
        self.shared.leader_headers.add(&self.shared.node, scheme, response.headers_mut());
        if matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::PAYLOAD_TOO_LARGE) {
            // The rest of the body is not wanted.
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            activity.leave_unread();
        }
        self.shared.http_metrics.answered(route, status, took);
        // Whatever the answer is, a client could fill the log with it. Failures are counted by code.
        debug!(route, status = status.as_u16(), ?took, "request answered");
    }
}

/// The answer, or `outcome_unknown` once the shutdown does not wait any longer.
async fn unless_cut(
    activity: &Activity,
    mut call: Pin<&mut impl Future<Output = Result<Response, Infallible>>>,
) -> Response {
    poll_fn(|cx| match call.as_mut().poll(cx) {
        Poll::Ready(Ok(response)) => Poll::Ready(response),
        Poll::Pending if activity.is_cut() => Poll::Ready(Refused::from(SubmitError::OutcomeUnknown).into_response()),
        Poll::Pending => Poll::Pending,
    })
    .await
}

async fn not_found() -> Refused {
    ErrorBody::new(ErrorCode::NotFound, "there is no such path").into()
}

async fn method_not_allowed() -> Refused {
    ErrorBody::new(ErrorCode::MethodNotAllowed, "this path takes other methods, see the header allow").into()
}
