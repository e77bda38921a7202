//! Where a node answers.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use hyper::Uri;
use hyper::http::uri::{Authority, PathAndQuery};
use lockstead_api::without_jwts;

/// The address of a node's API: `https://host:port`, `http://host:port`, or `host:port` for the latter.
///
/// Behind a proxy, an address with a scheme may end in a path prefix, as in `http://proxy:80/locks`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Endpoint(Arc<Parts>);

/// Shared, because every try copies and compares endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Parts {
    is_tls: bool,
    authority: Authority,
    /// Empty, or with a slash at its start and none at its end.
    prefix: Box<str>,
}

/// An address or a file that can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} can't be used: {why}")]
pub struct EndpointError {
    /// What was given.
    pub text: String,
    /// What is wrong with it.
    pub why: String,
}

impl Endpoint {
    /// Reads addresses that are separated by commas or white space. Here an address with a scheme may lack its port, which
    /// is 80 or 443 then.
    ///
    /// # Errors
    /// The first address that can't be used, or there is none. The error never shows a password, a JWT or a query.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, EndpointError> {
        // Before the split, because a password may have a comma in it.
        refuse_secrets(text).map_err(|why| unusable(text, why))?;
        let items = text.split(|letter: char| letter == ',' || letter.is_whitespace()).filter(|item| !item.is_empty());
        let endpoints = items.map(|item| parse(item, Port::Optional).map_err(|why| unusable(item, why)));
        let endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;
        if endpoints.is_empty() { Err(unusable(text, "host:port is needed")) } else { Ok(endpoints) }
    }

    /// What goes before the path of each request, as in `/locks`. Usually empty.
    #[must_use]
    pub fn prefix(&self) -> &str {
        &self.0.prefix
    }

    /// The address without its scheme, `host:port`.
    #[must_use]
    pub fn authority(&self) -> &str {
        self.0.authority.as_str()
    }

    /// The host alone, an IPv6 address in brackets.
    #[must_use]
    pub fn host(&self) -> &str {
        self.0.authority.host()
    }

    /// Whether the node speaks TLS.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.0.is_tls
    }

    /// The same address, for a node that speaks TLS.
    #[must_use]
    pub fn over_tls(self) -> Self {
        Self(Arc::new(Parts { is_tls: true, ..Arc::unwrap_or_clone(self.0) }))
    }

    fn scheme(&self) -> &'static str {
        if self.0.is_tls { "https" } else { "http" }
    }

    /// The full address of a path (with its query) on this node.
    pub(crate) fn uri(&self, path: &str) -> Result<Uri, hyper::http::Error> {
        let path = [self.prefix(), path].concat();
        Uri::builder().scheme(self.scheme()).authority(self.0.authority.clone()).path_and_query(path).build()
    }
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        parse(text, Port::Needed).map_err(|why| unusable(text, why))
    }
}

/// Whether an address with a scheme has to name its port.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Port {
    Needed,
    Optional,
}

fn parse(text: &str, port: Port) -> Result<Endpoint, &'static str> {
    refuse_secrets(text)?;
    let (scheme, rest) =
        text.trim().split_once("://").map_or((None, text.trim()), |(scheme, rest)| (Some(scheme), rest));
    let is_tls = match scheme.map(str::to_ascii_lowercase).as_deref() {
        Some("https") => true,
        Some("http") | None => false,
        Some(_) => return Err("the scheme must be http or https"),
    };
    let rest = rest.trim_end_matches('/');
    let (host_and_port, prefix) = rest.split_at(rest.find('/').filter(|_| scheme.is_some()).unwrap_or(rest.len()));
    let mut authority: Authority = host_and_port.parse().map_err(|_| "host:port is needed")?;
    if port == Port::Optional && scheme.is_some() && authority.host() == host_and_port {
        let port = if is_tls { 443 } else { 80 };
        authority = format!("{host_and_port}:{port}").parse().map_err(|_| "host:port is needed")?;
    }
    if !prefix.is_empty() && (!prefix.is_ascii() || prefix.parse::<PathAndQuery>().is_err()) {
        return Err("special characters in the path must be percent-encoded");
    }
    match (authority.port_u16(), authority.host()) {
        (None | Some(0), _) => Err("a port from 1 to 65535 is needed"),
        (_, "") => Err("a host is needed"),
        (Some(_), _) => Ok(Endpoint(Arc::new(Parts { is_tls, authority, prefix: prefix.into() }))),
    }
}

fn refuse_secrets(text: &str) -> Result<(), &'static str> {
    if without_jwts(text) != text {
        return Err("a JWT belongs in LOCKSTEAD_KEY");
    }
    if text.contains('@') {
        return Err("a user name or password is not supported");
    }
    if text.contains(['?', '#']) { Err("a query or fragment is not supported") } else { Ok(()) }
}

/// Leaves out what may be a secret: a JWT, all before an `@`, and all after a `?` or `#`.
fn unusable(text: &str, why: &str) -> EndpointError {
    let text = without_jwts(text);
    let text = text.rsplit_once('@').map_or_else(|| text.to_string(), |(_, host)| format!("...@{host}"));
    let text = text.find(['?', '#']).map_or_else(|| text.clone(), |at| format!("{}...", &text[..=at]));
    EndpointError { text, why: format!("an address like http://127.0.0.1:7401 is needed; {why}") }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.scheme(), self.0.authority, self.0.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Result<&str, &str>) {
        let parsed = text.parse::<Endpoint>().map(|endpoint| endpoint.to_string()).map_err(|error| error.why);
        let expected = expected.map(str::to_owned);
        let expected = expected.map_err(|why| format!("an address like http://127.0.0.1:7401 is needed; {why}"));
        assert_eq!(parsed, expected, "{text:?}");
    }

    #[test]
    fn an_address_is_taken_with_and_without_its_scheme() {
        check("http://127.0.0.1:7401", Ok("http://127.0.0.1:7401"));
        check(" 127.0.0.1:7401 ", Ok("http://127.0.0.1:7401"));
        check("http://[::1]:7401/", Ok("http://[::1]:7401"));
        check("node-1.example:80", Ok("http://node-1.example:80"));
        check("https://node-1.example:443/", Ok("https://node-1.example:443"));
    }

    #[test]
    fn what_is_no_address_is_refused_with_a_reason() {
        check("", Err("host:port is needed"));
        check("localhost", Err("a port from 1 to 65535 is needed"));
        check("localhost:0", Err("a port from 1 to 65535 is needed"));
        check("http://localhost", Err("a port from 1 to 65535 is needed"));
        check("localhost:1/v1", Err("host:port is needed"));
        check("ftp://localhost:1", Err("the scheme must be http or https"));
        check("me@localhost:1", Err("a user name or password is not supported"));
        check("http://localhost:1/?a=b", Err("a query or fragment is not supported"));
    }

    #[test]
    fn a_list_is_split_at_commas_and_white_space() {
        let list = Endpoint::parse_list(" HTTP://a:1// ,,b:2\n\thttps://[::1] http://proxy/my/Locks/,").unwrap();
        let shown: Vec<_> = list.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["http://a:1", "http://b:2", "https://[::1]:443", "http://proxy:80/my/Locks"]);
        assert_eq!(list[3].uri("/livez").unwrap().path(), "/my/Locks/livez");
        for wrong in ["", " , ", "a:1,b", "http://a:", "http://a:99999", "http://"] {
            Endpoint::parse_list(wrong).unwrap_err();
        }
    }

    #[test]
    fn an_error_shows_no_password() {
        for text in ["http://me:secret@a:1", "a:1,http://me:secret,x@a:1", "http://me:x@secret@a:1", "a:1/?key=secret"]
        {
            let error = Endpoint::parse_list(text).unwrap_err().to_string();
            assert!(!error.contains("secret") && error.contains("a:1"), "{error}");
        }
    }
}
