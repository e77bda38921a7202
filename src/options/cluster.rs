//! The options that say how to reach a cluster.

use std::env;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use lockstead_client::{Client, ClientConfig, Credentials, Endpoint, Key};

use super::{duration, endpoints, github};
use crate::output::Failure;

/// How to reach a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Nodes {
    /// At least one.
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) access: Access,
    pub(crate) timeout: Duration,
}

/// How to reach a cluster, as given.
#[derive(Args)]
#[command(next_help_heading = "Cluster")]
struct NodesArgs {
    /// The cluster's nodes, separated by commas. The list need not include the leader.
    #[arg(
        long,
        env = "LOCKSTEAD_ENDPOINTS",
        value_name = "URLS",
        value_parser = endpoints::Parser(|text| Endpoint::parse_list(&text.to_string_lossy())),
        default_value = endpoints::DEFAULT
    )]
    endpoints: Vec<EndpointList>,
    #[command(flatten)]
    access: Access,
    /// How long to keep trying. This limits the attempts to reach the cluster, not the wait for a held lock. If a
    /// request is in flight at the timeout, the command may take up to 6s longer.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "10s")]
    timeout: Duration,
}

/// One value of `--endpoints`. The alias hides the `Vec` from clap, which would otherwise expect a group of values.
type EndpointList = Vec<Endpoint>;

impl Args for Nodes {
    fn augment_args(command: Command) -> Command {
        NodesArgs::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        NodesArgs::augment_args_for_update(command)
    }
}

impl FromArgMatches for Nodes {
    fn from_arg_matches(given: &ArgMatches) -> Result<Self, clap::Error> {
        let NodesArgs { endpoints, access, timeout } = NodesArgs::from_arg_matches(given)?;
        Ok(Self { endpoints: endpoints.concat(), access, timeout })
    }

    fn update_from_arg_matches(&mut self, given: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(given).map(|nodes| *self = nodes)
    }
}

/// What a cluster with TLS wants to see. The key itself is no option: every user of the machine could read it there.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Cluster")]
pub(crate) struct Access {
    /// The certificate of the cluster's CA, for https:// [default: the system's trusted CAs].
    #[arg(long, env = "LOCKSTEAD_CA", value_name = "FILE")]
    ca: Option<OsString>,
    /// The file with this program's API key or JWT. The file is read again if the cluster refuses the key [default: the
    /// key in the variable `LOCKSTEAD_KEY`, or a GitHub job's JWT for the audience in `LOCKSTEAD_GITHUB_AUDIENCE`].
    #[arg(long, env = "LOCKSTEAD_KEY_FILE", value_name = "FILE")]
    key_file: Option<OsString>,
    /// The admin certificate, instead of an API key.
    #[arg(long, env = "LOCKSTEAD_CERT", hide_env_values = true, value_name = "FILE")]
    cert: Option<OsString>,
}

impl Access {
    /// The file of the administrator's certificate, if one is given.
    pub(crate) fn cert(&self) -> Option<&Path> {
        self.cert.as_deref().filter(|file| !file.is_empty()).map(Path::new)
    }

    /// Reads the credentials for a client of these nodes.
    fn credentials(&self, nodes: &[Endpoint], timeout: Duration) -> Result<Credentials, Failure> {
        let [ca, cert, key_file] = [&self.ca, &self.cert, &self.key_file].map(|file| {
            // An empty variable counts as unset.
            file.as_deref().filter(|file| !file.is_empty()).map(Path::new)
        });
        let key = match key_file {
            Some(file) => Some(Key::File(file.to_owned())),
            None => env::var("LOCKSTEAD_KEY").ok().filter(|key| !key.is_empty()).map(|key| Key::Secret(key.into())),
        };
        let with_key = |key| Credentials::read(nodes, ca, cert, key).map_err(Failure::usage);
        match env::var(github::AUDIENCE).ok().filter(|audience| !audience.is_empty()) {
            Some(_) if key.is_some() || cert.is_some() => with_key(key),
            Some(audience) if nodes.iter().all(Endpoint::is_tls) => {
                github::credentials(&audience, nodes, timeout, |jwt| with_key(Some(jwt)))
            }
            Some(_) => Err(Failure::usage(format!("{} is for https:// addresses only", github::AUDIENCE))),
            None => with_key(key),
        }
    }
}

/// How to reach a cluster, and how to print what it answers.
#[derive(Args, Clone, Debug)]
pub(crate) struct ApiArgs {
    #[command(flatten)]
    pub(crate) nodes: Nodes,
    /// Print the node's JSON response. It is printed unchanged, even if it is an error.
    #[arg(long)]
    pub(crate) json: bool,
}

/// A client of the endpoints given.
pub(crate) fn client(nodes: &Nodes) -> Result<Client, Failure> {
    let credentials = nodes.access.credentials(&nodes.endpoints, nodes.timeout)?;
    Ok(Client::new(nodes.endpoints.clone(), ClientConfig { timeout: nodes.timeout, credentials }))
}
