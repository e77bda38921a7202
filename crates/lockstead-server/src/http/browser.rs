//! Protection against requests from web pages. A browser on a node's machine runs pages of any site, and can reach even
//! a node that listens only on loopback. So every route has these checks:
//!
//! 1. The request is not cross-site. A browser says so itself, by `Sec-Fetch-Site` or `Origin`.
//! 2. A node on loopback is addressed as `localhost`, by an IP address, or by one of its own names. This stops DNS
//!    rebinding, where an attacker's name points at 127.0.0.1, so that the browser sees page and node as one site.
//! 3. A POST, and any request with a body, has the content type JSON, which no HTML form can send.
//!
//! The files of the web page get only the second check, so that a link on another site can open the page.
//!
//! Curl, the command line, the client libraries and probes send neither `Sec-Fetch-Site` nor `Origin`, and pass.

use std::net::{IpAddr, SocketAddr};

use axum::body::HttpBody;
use axum::http::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderName, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{Method, Request, Version};
use lockstead_api::{ErrorBody, ErrorCode};

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Refuses a request that a page of another site may have caused. `names` are the node's own, if it listens only on
/// loopback.
pub(super) fn refuse<B: HttpBody>(request: &Request<B>, names: Option<&[String]>) -> Result<(), ErrorBody> {
    let headers = request.headers();
    if is_from_another_site(headers, host(headers, request.version())?) {
        return Err(ErrorBody::new(ErrorCode::CrossSite, "web pages of other sites may not call this node"));
    }
    refuse_other_names(request, names)?;
    if request.method() == Method::POST || !request.body().is_end_stream() { require_json(headers) } else { Ok(()) }
}

/// Refuses a request that addresses a node on loopback by a name that is not its own.
pub(super) fn refuse_other_names<B>(request: &Request<B>, names: Option<&[String]>) -> Result<(), ErrorBody> {
    if let (Some(names), Some(host)) = (names, host(request.headers(), request.version())?)
        && !is_of_this_machine(host, names)
    {
        let message =
            "this node listens on loopback only: call it as localhost, by its IP address, or as it was started";
        return Err(ErrorBody::new(ErrorCode::CrossSite, message));
    }
    Ok(())
}

/// The `Host` header, which must be sent exactly once (RFC 9112, section 3.2). HTTP/1.0 may leave it out.
fn host(headers: &HeaderMap, version: Version) -> Result<Option<&str>, ErrorBody> {
    let mut values = headers.get_all(HOST).iter();
    match (values.next().map(|value| value.to_str()), values.next()) {
        (Some(Ok(host)), None) => Ok(Some(host)),
        (None, None) if version < Version::HTTP_11 => Ok(None),
        _ => Err(ErrorBody::field(ErrorCode::InvalidField, "host", "sent exactly once")),
    }
}

fn is_from_another_site(headers: &HeaderMap, host: Option<&str>) -> bool {
    let mut sites = headers.get_all(SEC_FETCH_SITE).iter().peekable();
    if sites.peek().is_some() {
        return !sites.all(|site| site == "same-origin" || site == "none");
    }
    let is_own = |origin: &str| {
        origin.split_once("://").is_some_and(|(_, origin)| host.is_some_and(|host| origin.eq_ignore_ascii_case(host)))
    };
    !headers.get_all(ORIGIN).iter().all(|origin| origin.to_str().is_ok_and(is_own))
}

fn is_of_this_machine(host: &str, names: &[String]) -> bool {
    host.parse::<SocketAddr>().is_ok()
        || host.parse::<Authority>().is_ok_and(|authority| {
            let name = authority.host();
            let address = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(name);
            name.eq_ignore_ascii_case("localhost")
                || address.parse::<IpAddr>().is_ok()
                || names.iter().any(|own| own.eq_ignore_ascii_case(name))
        })
}

fn require_json(headers: &HeaderMap) -> Result<(), ErrorBody> {
    let declared = headers.get(CONTENT_TYPE).map_or(&b""[..], |value| value.as_bytes());
    let media_type = declared.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
    if media_type.eq_ignore_ascii_case(b"application/json") {
        return Ok(());
    }
    let message = "send the header content-type: application/json; with curl: -H 'content-type: application/json'";
    Err(ErrorBody::new(ErrorCode::UnsupportedMediaType, message))
}
