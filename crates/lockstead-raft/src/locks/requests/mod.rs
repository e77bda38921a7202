//! Clients' requests, on any node: `route` brings a request about a lock to the leader, and `read` serves reads from
//! this node's own table.

mod read;
mod refusals;
mod reply;
mod route;
mod undelivered;

use std::sync::Arc;

use tokio::sync::Mutex;
use tokio::time::Instant;

use self::refusals::Refusals;
pub use self::reply::Reply;
pub use self::undelivered::Undelivered;
use crate::cluster::node::Node;
use crate::locks::leader::LocalLeader;

pub(crate) struct Requests {
    node: Arc<Node>,
    leader: Arc<LocalLeader>,
    /// The latest read point, with the moment at which it was asked for. It stays locked while the leader is asked.
    read_point: Mutex<Option<(Instant, u64)>>,
    refusals: Refusals,
}

impl Requests {
    pub(crate) fn new(node: Arc<Node>, leader: Arc<LocalLeader>) -> Self {
        Self { node, leader, read_point: Mutex::default(), refusals: Refusals::default() }
    }
}
