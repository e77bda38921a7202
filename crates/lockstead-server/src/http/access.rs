//! The access rules of HTTP routes, and the middleware that checks them with the gate.
//!
//! The middleware wraps the handler itself, so no path reaches a handler without it, whatever the route's pattern is.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CONNECTION};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use lockstead_api::{ErrorBody, ErrorCode, JWT_PREFIX};
use lockstead_core::{Caller, Target, Verb};
use lockstead_raft::Role;

use super::browser;
use super::expiry::Expiry;
use super::leader_headers::CLUSTER;
use super::response::HttpResult;
use super::state::Shared;
use crate::net::Sender;
use crate::node::Node;
use crate::refused::Refused;

/// An audit line shows this many characters of a path.
const PATH_CHARS_MAX: usize = 100;

/// The permission that a route requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// No permission. Callers such as probes have no key.
    Nothing,
    /// No permission, and a link on another site may lead here. This is for the web page's files, which hold no data.
    Link,
    /// Permission to read the whole cluster. A node's certificate is enough, because nodes find each other this way.
    ReadCluster,
    /// As `ReadCluster`, or the scope for the metrics alone.
    Metrics,
    /// Permission to read the whole cluster, checked with a linearizable read, because a backup has the hashes of all
    /// keys.
    Backup,
    /// Permission to change the cluster.
    Admin,
    /// Any API key. The leader or the handler checks what it allows.
    Key,
    /// As `Key`, but a JWT may have expired. The handler must check its operations with [`Expiry`].
    Holder,
    /// As `Key`, or a node's certificate.
    KeyOrNode,
    /// As `Key`, but the key may also be the password of basic authentication, which is how Terraform sends it.
    Password,
}

/// The path of a route, and the permission that it requires.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    /// The pattern, as axum reads it.
    pub(super) path: &'static str,
    pub(super) need: Need,
}

impl Route {
    /// Whether every request gets an audit line, and not only the forbidden ones.
    fn is_audited(self) -> bool {
        matches!(self.need, Need::Admin | Need::Backup) || self.need == Need::Key && self.path.starts_with("/v1/admin/")
    }
}

/// The pattern that a request matched, as an extension of its response. Metrics use it instead of the client's own
/// path.
#[derive(Clone, Copy, Debug)]
pub(super) struct MatchedRoute(pub(super) &'static str);

/// Puts the checks of `route` in front of its handler.
pub(super) fn gated<N: Node>(
    shared: &Arc<Shared<N>>,
    route: Route,
    handler: MethodRouter<Arc<Shared<N>>>,
) -> MethodRouter<Arc<Shared<N>>> {
    let shared = Arc::clone(shared);
    let layer = from_fn(move |request: Request, next: Next| {
        let shared = Arc::clone(&shared);
        async move {
            let mut response = pass(&shared, route, request, next).await.into_response();
            response.extensions_mut().insert(MatchedRoute(route.path));
            response
        }
    });
    // Terraform's methods reach their handler as a fallback, which a route layer would leave out.
    if route.need == Need::Password { handler.layer(layer) } else { handler.route_layer(layer) }
}

/// Refuses a request from a page of another site, or one that names another cluster (in hex digits of either case).
pub(super) fn check_site_and_cluster<N: Node>(shared: &Shared<N>, request: &Request) -> Result<(), ErrorBody> {
    browser::refuse(request, shared.loopback_names.as_deref())?;
    let Some(meant) = request.headers().get(CLUSTER) else { return Ok(()) };
    let Some(mine) = shared.node.cluster_id() else { return Ok(()) };
    if meant.to_str().is_ok_and(|meant| meant.to_ascii_lowercase().parse() == Ok(mine)) {
        return Ok(());
    }
    Err(ErrorBody::new(ErrorCode::WrongCluster, format!("this node belongs to cluster {mine}")))
}

/// Runs the handler, if the sender may use its route.
async fn pass<N: Node>(shared: &Shared<N>, route: Route, mut request: Request, next: Next) -> HttpResult {
    if route.need == Need::Link {
        browser::refuse_other_names(&request, shared.loopback_names.as_deref())?;
    } else {
        check_site_and_cluster(shared, &request)?;
    }
    let (sender, method) =
        (request.extensions().get::<Sender>().copied().unwrap_or_default(), request.method().clone());
    let (by, expiry) = match jwt_in(request.headers(), route.need).filter(|_| shared.gate.goes_by_key(sender)) {
        Some(jwt) => match Box::pin(sign_in(shared, route.need, sender, jwt)).await {
            Ok(signed_in) => signed_in,
            Err(refused) => return Ok(refusal_of_jwt(refused)),
        },
        None => (identify(shared, route.need, sender, request.headers())?, Expiry::default()),
    };
    shared.gate.count(sender.ip(), &by, 1);
    let admitted = admit(shared, route.need, &by).await.map_err(|refused| with_advice(route.need, refused));
    let mut line = None;
    if route.is_audited() {
        // Begin the line now, so that it is written even if the client leaves. The handler fills in the object.
        line = shared.gate.begin_audit_line(&by, sender, format!("{method} {:.PATH_CHARS_MAX$}", request.uri().path()));
        if let Some(line) = &mut line {
            line.subject = expiry.subject().map(str::to_owned);
        }
        request.extensions_mut().insert(line.as_ref().map_or_default(|line| line.object.clone()));
    }
    let response: Response = match admitted {
        Ok(()) => {
            request.extensions_mut().insert(by.clone());
            if expiry.0.is_some() {
                request.extensions_mut().insert(expiry.clone());
            }
            next.run(request).await
        }
        Err(refused) => refused.into_response(),
    };
    if let Some(line) = &mut line {
        line.status = Some(response.status().as_u16());
    } else if response.status() == StatusCode::FORBIDDEN {
        shared.gate.log_forbidden(&by, expiry.subject(), sender, format!("{method} {}", route.path));
    }
    Ok(response)
}

/// The bearer token, if it is a JWT and the route looks at JWTs.
fn jwt_in(headers: &HeaderMap, need: Need) -> Option<&str> {
    let bearer = credentials_in(headers, "bearer").map(str::trim).filter(|text| text.starts_with(JWT_PREFIX));
    bearer.filter(|_| !matches!(need, Need::Nothing | Need::Link | Need::Password))
}

async fn sign_in<N: Node>(
    shared: &Shared<N>,
    need: Need,
    sender: Sender,
    jwt: &str,
) -> Result<(Caller, Expiry), Refused> {
    // A flood of bad JWTs counts towards its sender too.
    let signed_in = shared.gate.sign_in(jwt).await.inspect_err(|_| shared.gate.count(sender.ip(), &Caller::Trusted, 1));
    let (by, expiry) = signed_in.map(|(by, jwt)| (by, Expiry(Some(jwt))))?;
    if need != Need::Holder {
        expiry.check(&shared.node)?;
    }
    Ok((by, expiry))
}

/// A node that can't check a JWT is still ready, so a load balancer keeps it. Only a new connection can then bring a
/// holder to another node.
fn refusal_of_jwt(refused: Refused) -> Response {
    let refusal = ErrorBody::from(refused);
    let close = (refusal.error.code == ErrorCode::CatchingUp).then_some([(CONNECTION, "close")]);
    (close, Refused::from(refusal)).into_response()
}

/// The text after this scheme in the header `authorization`.
fn credentials_in<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (given, text) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    given.eq_ignore_ascii_case(scheme).then_some(text)
}

fn identify<N: Node>(shared: &Shared<N>, need: Need, sender: Sender, headers: &HeaderMap) -> Result<Caller, Refused> {
    if matches!(need, Need::Nothing | Need::Link) {
        return Ok(Caller::Trusted);
    }
    let password = credentials_in(headers, "basic").filter(|_| need == Need::Password).and_then(password_in);
    match shared.gate.identify(sender, credentials_in(headers, "bearer").or(password.as_deref())) {
        Some(by) => Ok(by),
        None if matches!(need, Need::ReadCluster | Need::Metrics | Need::KeyOrNode)
            && sender.role == Some(Role::Node) =>
        {
            Ok(Caller::Trusted)
        }
        None => {
            let message = "a key is needed: in LOCKSTEAD_KEY for the command line and the clients, else in the header \
                           authorization: Bearer lsk_…";
            Err(ErrorBody::new(ErrorCode::Unauthenticated, message).into())
        }
    }
}

/// The password in the credentials of basic authentication (RFC 7617, section 2).
fn password_in(credentials: &str) -> Option<String> {
    let text = String::from_utf8(BASE64_STANDARD.decode(credentials.trim()).ok()?).ok()?;
    text.split_once(':').map(|(_, password)| password.to_owned())
}

async fn admit<N: Node>(shared: &Shared<N>, need: Need, by: &Caller) -> Result<(), Refused> {
    shared.gate.admit(by).await?;
    match need {
        Need::Nothing | Need::Link | Need::Key | Need::Holder | Need::KeyOrNode | Need::Password => Ok(()),
        Need::Metrics if shared.gate.readable(by)?.has_metrics() => Ok(()),
        Need::Metrics => shared.gate.check_locally(by, Verb::Read, Target::Cluster).map_err(with_metrics_scope),
        Need::ReadCluster => shared.gate.check_locally(by, Verb::Read, Target::Cluster),
        Need::Backup => Box::pin(shared.gate.check(by, Verb::Read, Target::Cluster)).await,
        Need::Admin => Box::pin(shared.gate.check(by, Verb::Admin, Target::Cluster)).await,
    }
}

/// Names the scope that is enough for the metrics.
fn with_metrics_scope(refused: Refused) -> Refused {
    let mut refusal = ErrorBody::from(refused);
    refusal.error.message += ", nor \"read:/metrics\"";
    refusal.into()
}

/// Says how to get a backup if its API key can't be checked. This node's own table won't do: the key may be revoked.
fn with_advice(need: Need, refused: Refused) -> Refused {
    let mut refusal = ErrorBody::from(refused);
    let error = &mut refusal.error;
    if need == Need::Backup && matches!(error.code, ErrorCode::NoLeader | ErrorCode::CatchingUp) {
        "this node can't check an API key without a leader. For a backup without a quorum, use the admin certificate \
         (--cert admin.pem)"
            .clone_into(&mut error.message);
    }
    refusal.into()
}
