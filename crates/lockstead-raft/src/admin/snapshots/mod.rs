//! The decision when to take a snapshot and purge the log. `store` writes the snapshot itself.
//!
//! - `compaction` is the background task that does both, and reports the sizes of the log and the data directory.
//! - `on_request` takes a snapshot when an operator asks for one.

mod compaction;
mod on_request;

use std::sync::Arc;

pub use self::on_request::SnapshotError;
use crate::cluster::node::Node;
use crate::locks::leader::LocalLeader;

pub(crate) struct Snapshots {
    node: Arc<Node>,
    leader: Arc<LocalLeader>,
}

impl Snapshots {
    pub(crate) fn new(node: Arc<Node>, leader: Arc<LocalLeader>) -> Self {
        Self { node, leader }
    }
}
