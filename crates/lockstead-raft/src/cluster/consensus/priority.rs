//! The members' `--leader-priority`, as this node last heard it. It orders the campaigns of an election, and the
//! successors of a leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use lockstead_core::NodeId;

use crate::config::LEADER_PRIORITY_DEFAULT;
use crate::transport::peer::lock;

/// Clones share their state.
#[derive(Clone)]
pub(crate) struct Priorities(Arc<Mutex<BTreeMap<NodeId, u64>>>);

impl Priorities {
    pub(crate) fn new(me: NodeId, own: u64) -> Self {
        Self(Arc::new(Mutex::new([(me, own)].into())))
    }

    /// A member that has not said its priority has the default, as those of earlier releases do.
    pub(crate) fn of(&self, id: NodeId) -> u64 {
        lock(&self.0).get(&id).copied().unwrap_or(LEADER_PRIORITY_DEFAULT)
    }

    pub(crate) fn set(&self, id: NodeId, priority: Option<u64>) {
        lock(&self.0).insert(id, priority.unwrap_or(LEADER_PRIORITY_DEFAULT));
    }
}
