//! Keeps web pages out. A browser runs pages of strangers beside the nodes that only listen on loopback, and sends what
//! such a page asks for. One check stands before every route:
//!
//! 1. A request comes from no other site: a browser says so itself, by `Sec-Fetch-Site` or `Origin`.
//! 2. A node on loopback is addressed as `localhost`, by an IP address, or by a name of its own. A name that a stranger
//!    pointed at 127.0.0.1 (DNS rebinding) is none of these, while to the browser the page and the node are one site.
//! 3. What changes something is declared as JSON, which no HTML form can do.
//!
//! The files of the web page are checked by the second rule alone, so that a link on another site opens it.
//!
//! Curl, the command line, the client libraries and probes send none of these headers and pass.

use std::net::{IpAddr, SocketAddr};

use axum::body::HttpBody;
use axum::http::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderName, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{Method, Request, Version};
use lockstead_api::{ErrorBody, ErrorCode};

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Refuses a request that a page of another site may have caused. A node that listens on loopback only gives its names.
pub(super) fn refuse<B: HttpBody>(request: &Request<B>, names: Option<&[String]>) -> Result<(), ErrorBody> {
    let headers = request.headers();
    if is_from_another_site(headers, host(headers, request.version())?) {
        return Err(ErrorBody::new(ErrorCode::CrossSite, "web pages of other sites may not call this node"));
    }
    refuse_other_names(request, names)?;
    if request.method() == Method::POST || !request.body().is_end_stream() { require_json(headers) } else { Ok(()) }
}

/// Refuses a request that calls a node on loopback by a stranger's name.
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

/// The one `Host` (RFC 9112, section 3.2); HTTP/1.0 knows none.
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
