//! Health checks of a node that listens, but can't open its data yet. Without them a supervisor would kill it.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::header::RETRY_AFTER;
use axum::response::{IntoResponse, Response};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use lockstead_api::{ErrorBody, ErrorCode, HealthAnswer};
use lockstead_raft::{NotReady, Tls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::response;
use super::streams::{is_event_source, outage_as_stream};
use crate::net::linger;
use crate::node::not_ready_reason;

const CONNECTIONS_MAX: usize = 256;
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(3);
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Answers `/livez` with 200, and all else with 503 and `why`, until it is dropped. Anybody can read `why`.
///
/// Each connection ends after one response, so that the client's next request can reach the real server.
pub async fn serve_while_starting(listener: &TcpListener, tls: Option<&Tls>, why: &'static str) -> ! {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    // Connections that linger have their own slots, so that they never keep a health check waiting.
    let linger_slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let slot = Arc::clone(&slots).acquire_owned().await;
        let Ok((mut stream, _)) = listener.accept().await else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let (tls, linger_slots) = (tls.cloned(), Arc::clone(&linger_slots));
        tokio::spawn(async move {
            let serving = async {
                let Some(tls) = tls else { return serve_once(&mut stream, why).await };
                if let Ok((stream, _)) = tls.accept(&mut stream).await {
                    serve_once(stream, why).await;
                }
            };
            let served = timeout(CONNECTION_TIME_MAX, serving).await;
            drop(slot);
            // No request's body is read here.
            if let (Ok(()), Ok(_slot)) = (served, linger_slots.try_acquire()) {
                linger(stream).await;
            }
        });
    }
}

async fn serve_once(stream: impl AsyncRead + AsyncWrite + Unpin, why: &'static str) {
    let service = service_fn(move |request| async move {
        let response = respond(request.uri().path(), why);
        Ok::<_, !>(if is_event_source(&request) { outage_as_stream(response).await } else { response })
    });
    let _client_left = http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service).await;
}

fn respond(path: &str, why: &str) -> Response {
    let status = StatusCode::SERVICE_UNAVAILABLE;
    let refusal = match path {
        "/livez" => return response::ok(&HealthAnswer::live()),
        "/readyz" => {
            response::json(status, &HealthAnswer::not_ready(not_ready_reason(&NotReady::NoLeader), why.to_owned()))
        }
        _ => response::json(status, &ErrorBody::new(ErrorCode::NoLeader, why.to_owned())),
    };
    ([(RETRY_AFTER, "1")], refusal).into_response()
}
