//! The bounds of the HTTP interface.

use std::time::Duration;

use lockstead_core::Ttl;
use lockstead_raft::Tls;
use rustix::process::{Resource, getrlimit};

use crate::metrics::LogLines;

/// Half of the descriptors, but no more than this, are kept for the log, the peers and whatever else is opened.
const RESERVED_DESCRIPTORS_MAX: u64 = 128;

/// The bounds of the HTTP interface. [`Default`] is what production runs with.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// The longest TTL granted, in milliseconds (86,400,000: a day). Raising it lets a dead holder block for longer.
    pub ttl_ms_max: u64,
    /// The names of this machine. A node that listens on loopback is called by no others, but for `localhost`.
    pub names: Vec<String>,
    /// The largest request body, in bytes (64 KiB). Raising it lets each connection take more memory.
    pub body_bytes_max: usize,
    /// The most connections at once (10,000), further lowered so that the process keeps file descriptors for its log
    /// and its peers. At the bound the connection that was idle for longest makes room; while none is idle, new ones
    /// wait until one is.
    pub connections_max: usize,
    /// The most time from a connection's begin to its first complete request head, and from the first byte of a later
    /// head to its last (10 s).
    pub header_timeout: Duration,
    /// The most time from a complete request head to the last byte of its body (30 s).
    pub body_timeout: Duration,
    /// How long a connection is kept without a request, or with an answer that its client does not read (75 s).
    pub idle_timeout: Duration,
    /// How long requests in flight may go on after the shutdown began (5 s); then they are answered `outcome_unknown`.
    pub drain_grace: Duration,
    /// A job is overdue this long after a period began. `None`: the period's length, at most 6 h.
    pub overdue_after: Option<Duration>,
    /// The TTL of a key that a Redis client gives none, in milliseconds. `None`: such a key is refused.
    pub redis_default_ttl_ms: Option<u64>,
    /// The node's certificates. `None`: plain HTTP, without keys.
    pub tls: Option<Tls>,
    /// No bound: what `/metrics` shows of the log of this process.
    pub log_lines: LogLines,
}

impl Default for ServerConfig {
    fn default() -> Self {
        Self {
            ttl_ms_max: Ttl::MAX_MS_DEFAULT,
            names: Vec::new(),
            body_bytes_max: 64 * 1_024,
            connections_max: 10_000,
            header_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(75),
            drain_grace: Duration::from_secs(5),
            overdue_after: None,
            redis_default_ttl_ms: None,
            tls: None,
            log_lines: LogLines::default(),
        }
    }
}

/// How many requests may wait for locks at a time. A quarter of the connections is kept for requests that are answered at
/// once, so that waiters lock out neither holders nor whoever looks after the node. Each waiting client has two: by the
/// second it asks whether the node still answers.
pub(crate) fn waits_max(connections_max: usize) -> usize {
    let connections = within_descriptor_limit(connections_max);
    ((connections - connections.div_ceil(4)) / 2).max(1)
}

/// What the limit of file descriptors allows of `connections_max`.
pub(crate) fn within_descriptor_limit(connections_max: usize) -> usize {
    let Some(descriptors) = getrlimit(Resource::Nofile).current else { return connections_max };
    let reserved = (descriptors / 2).min(RESERVED_DESCRIPTORS_MAX);
    let left = usize::try_from(descriptors - reserved).unwrap_or(usize::MAX);
    connections_max.min(left).max(1)
}
