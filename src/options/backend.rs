//! The `--endpoints` of commands that work with file locks too.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use lockstead_client::{Endpoint, EndpointError, directory_of};

use super::cluster::{Access, Nodes};
use super::files::Files;
use super::{duration, endpoints};
use crate::output::Failure;

/// A cluster or a directory, as given.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Cluster")]
pub(crate) struct BackendArgs {
    /// The cluster's nodes, separated by commas. To use file locks instead of a cluster, give a directory, as in
    /// `file:///var/lock/app`. File locks work only among the programs of one machine.
    #[arg(
        long,
        env = "LOCKSTEAD_ENDPOINTS",
        value_name = "URLS",
        value_parser = endpoints::Parser(Address::parse),
        default_value = endpoints::DEFAULT
    )]
    endpoints: Vec<Address>,
    #[command(flatten)]
    access: Access,
    /// How long to keep trying. This limits the attempts to reach the cluster, not the wait for a held lock. If a
    /// request is in flight at the timeout, the command may take up to 6s longer.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "10s")]
    pub(crate) timeout: Duration,
}

/// The backend that keeps the locks: a cluster, or files.
pub(crate) enum Backend {
    Cluster(Nodes),
    Files(Files),
}

#[derive(Clone, Debug)]
enum Address {
    Nodes(Vec<Endpoint>),
    Directory(PathBuf),
}

impl BackendArgs {
    pub(crate) fn resolve(&self) -> Result<Backend, Failure> {
        let mut endpoints = Vec::new();
        for address in &self.endpoints {
            match address {
                Address::Nodes(nodes) => endpoints.extend_from_slice(nodes),
                Address::Directory(path) if self.endpoints.len() == 1 => {
                    return Ok(Backend::Files(Files::InDirectory(path.clone())));
                }
                Address::Directory(_) => return Err(Failure::usage("a file:// address must be the only endpoint")),
            }
        }
        Ok(Backend::Cluster(Nodes { endpoints, access: self.access.clone(), timeout: self.timeout }))
    }
}

impl Address {
    fn parse(given: &OsStr) -> Result<Self, EndpointError> {
        let text = given.to_string_lossy();
        let Some(directory) = directory_of(&text)? else {
            return Endpoint::parse_list(&text).map(Self::Nodes);
        };
        // A path that is not UTF-8 has lost bytes in `text`.
        let bytes = given.as_bytes().trim_ascii().strip_prefix(b"file:").filter(|_| given.to_str().is_none());
        let exact = bytes.map(|path| OsStr::from_bytes(path.strip_prefix(b"//").unwrap_or(path)).into());
        Ok(Self::Directory(exact.unwrap_or(directory)))
    }
}
