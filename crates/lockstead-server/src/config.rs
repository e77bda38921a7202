//! The limits and settings of the servers.

use std::path::PathBuf;
use std::time::Duration;

use lockstead_core::{Limits, Ttl};
use lockstead_raft::Tls;
use rustix::process::{Resource, getrlimit};

use crate::issuers::Issuers;
use crate::log_lines::LogLines;

pub(crate) const CONNECTIONS_MAX_DEFAULT: usize = 10_000;
/// Half of the file descriptors, but no more than this, are reserved for the log, the peers and other files.
const RESERVED_DESCRIPTORS_MAX: u64 = 128;

/// The limits and settings of the HTTP and Redis servers. [`Default`] has the values for production.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// The longest TTL granted, in milliseconds (86,400,000: a day). Raising it lets a dead holder block for longer.
    pub ttl_ms_max: u64,
    /// The name of the cluster, for people to read. `None`: it has none.
    pub cluster_name: Option<String>,
    /// The host names of this machine. A node that listens on loopback refuses all other names, except `localhost`.
    pub names: Vec<String>,
    /// The largest request body, in bytes (64 KiB). Raising it lets each connection take more memory.
    pub body_bytes_max: usize,
    /// The most connections at once (10,000). It is lowered if the process would lack file descriptors for its log and
    /// its peers. At the limit, an idle connection is closed for a new one. While none is idle, new connections wait.
    pub connections_max: usize,
    /// The time limit for a request's headers (10 s). For the first request it counts from the start of the connection,
    /// or of its TLS handshake, which has the same limit. For later ones it counts from the first byte.
    pub header_timeout: Duration,
    /// The time limit for a request's body, from the end of its headers (30 s).
    pub body_timeout: Duration,
    /// How long a connection is kept without a request, or with a response that its client does not read (75 s).
    pub idle_timeout: Duration,
    /// How long requests in flight may continue after the shutdown began (5 s). Then they get `outcome_unknown`.
    pub drain_grace: Duration,
    /// A job is overdue this long after a period began. `None`: the period's length, at most 6 h.
    pub overdue_after: Option<Duration>,
    /// The metrics name the jobs whose names begin with one of these. By default that is all jobs.
    pub job_metrics: Vec<String>,
    /// The TTL of a key that a Redis client sets without one, in milliseconds. `None`: such a key is refused.
    pub redis_default_ttl_ms: Option<u64>,
    /// The node's certificates. `None`: plain HTTP, without keys.
    pub tls: Option<Tls>,
    /// Whose JWTs stand for API keys. By default nobody's.
    pub issuers: Issuers,
    /// The metrics of this process's logging, for `/metrics` to show.
    pub log_lines: LogLines,
    /// The directory whose free space `/metrics` shows. `None`: it shows none.
    pub data_dir: Option<PathBuf>,
    /// The limits that this node enforces as leader. The server only warns when one is nearly reached.
    pub limits: Limits,
}

impl Default for ServerConfig {
    fn default() -> Self {
        Self {
            ttl_ms_max: Ttl::MAX_MS_DEFAULT,
            cluster_name: None,
            names: Vec::new(),
            body_bytes_max: 64 * 1_024,
            connections_max: CONNECTIONS_MAX_DEFAULT,
            header_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(75),
            drain_grace: Duration::from_secs(5),
            overdue_after: None,
            job_metrics: vec![String::new()],
            redis_default_ttl_ms: None,
            tls: None,
            issuers: Issuers::default(),
            log_lines: LogLines::default(),
            data_dir: None,
            limits: Limits::default(),
        }
    }
}

/// How many requests may wait for locks at a time.
///
/// A quarter of the connections is reserved for requests that don't wait, so that waiters can't lock out holders or
/// operators. Each waiting client counts as two connections, because it opens a second one if the response to
/// a poll is late.
pub(crate) fn waits_max(connections_max: usize) -> usize {
    let connections = within_descriptor_limit(connections_max);
    ((connections - connections.div_ceil(4)) / 2).max(1)
}

/// `connections_max`, lowered to fit the process's limit of file descriptors.
pub(crate) fn within_descriptor_limit(connections_max: usize) -> usize {
    let Some(descriptors) = getrlimit(Resource::Nofile).current else { return connections_max };
    let reserved = (descriptors / 2).min(RESERVED_DESCRIPTORS_MAX);
    let left = usize::try_from(descriptors - reserved).unwrap_or(usize::MAX);
    connections_max.min(left).max(1)
}
