//! Request bodies, read within their limits of size and time.

use axum::body::{Bytes, HttpBody};
use axum::extract::Request;
use axum::http::Uri;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use lockstead_api::{ErrorBody, ErrorCode, Fault, parse};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::config::ServerConfig;

/// Reads the body of a request that has no query, and checks its fields.
pub(super) async fn read<B: DeserializeOwned, T>(
    config: &ServerConfig,
    request: Request,
    check: impl FnOnce(B) -> Result<T, Fault>,
) -> Result<T, ErrorBody> {
    refuse_query(request.uri())?;
    parse(&bytes_of(config, request).await?, config.ttl_ms_max, check)
}

/// Reads the body of a request as it is.
pub(super) async fn bytes_of(config: &ServerConfig, request: Request) -> Result<Bytes, ErrorBody> {
    let body = request.into_body();
    let declared_bytes = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if declared_bytes > config.body_bytes_max {
        return Err(too_large(config));
    }
    // The timer is only set if the body is not there yet.
    match timeout(config.body_timeout, Limited::new(body, config.body_bytes_max).collect()).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large(config)),
        Ok(Err(_)) => Err(ErrorBody::new(ErrorCode::InvalidJson, "the body could not be read to its end")),
        Err(_) => Err(ErrorBody::new(ErrorCode::RequestTimeout, "the body did not arrive in time")),
    }
}

/// Refuses any query string, because a field in it would be ignored silently otherwise.
pub(super) fn refuse_query(uri: &Uri) -> Result<(), ErrorBody> {
    let Some(query) = uri.query().filter(|query| !query.is_empty()) else { return Ok(()) };
    let field = query.split(['=', '&']).next().unwrap_or(query);
    let mut body = ErrorBody::new(ErrorCode::InvalidField, "this path takes no query");
    body.error.field = Some(field.to_owned());
    Err(body)
}

fn too_large(config: &ServerConfig) -> ErrorBody {
    let mut body = ErrorBody::new(ErrorCode::TooLarge, format!("a body has at most {} bytes", config.body_bytes_max));
    body.error.limit = u64::try_from(config.body_bytes_max).ok();
    body
}
