//! The value of `--endpoints`, read as the client libraries read it.

use std::ffi::{OsStr, OsString};

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command, Error};
use lockstead_client::{Endpoint, EndpointError};

/// The node that is asked if none is given.
pub(super) const DEFAULT: &str = "http://127.0.0.1:7401";

/// A value parser that calls this function. Its errors never show a password.
///
/// An empty variable is an error, not the default: a node on this host may belong to another cluster.
#[derive(Clone)]
pub(super) struct Parser<T>(pub(super) fn(&OsStr) -> Result<T, EndpointError>);

impl<T: Clone + Send + Sync + 'static> TypedValueParser for Parser<T> {
    type Value = T;

    fn parse_ref(&self, command: &Command, option: Option<&Arg>, value: &OsStr) -> Result<T, Error> {
        let parse = self.0;
        let parsed = OsStringValueParser::new().try_map(move |text: OsString| parse(&text));
        parsed.parse_ref(command, option, value).map_err(|mut error| {
            // clap would repeat the whole value, which may contain a password.
            if let Err(EndpointError { text, .. }) = parse(value) {
                error.insert(ContextKind::InvalidValue, ContextValue::String(text));
            }
            error
        })
    }
}

/// Reads the address at which a member is known. Only endpoints can have a path, for a proxy.
pub(crate) fn member_address(text: &str) -> Result<Endpoint, String> {
    let address: Endpoint = text.parse().map_err(|error: EndpointError| error.to_string())?;
    if !address.prefix().is_empty() {
        return Err("a member's address has no path; allowed: HOST:PORT".to_owned());
    }
    Ok(address)
}
