//! The inputs that come with a question to the view: the time, and this node's own state.

use std::collections::BTreeMap;
use std::time::Duration;

use lockstead_core::{NodeId, WallTime};
use tokio::time::Instant;

use crate::types::RaftMetrics;

/// One moment on this node's clocks.
#[derive(Clone, Copy)]
pub(crate) struct Now {
    pub(crate) instant: Instant,
    /// Reports age by `CLOCK_BOOTTIME`, because the peers' clocks run on while this machine is suspended.
    pub(crate) boottime_us: u64,
    pub(crate) wall: WallTime,
}

/// This node's own state at one moment.
pub(crate) struct OwnState {
    pub(crate) now: Now,
    pub(crate) raft: RaftMetrics,
    pub(crate) active_leader: Option<NodeId>,
    /// If this node leads, the age of the last heartbeat that each peer has answered.
    pub(crate) heartbeat_ages: BTreeMap<NodeId, Duration>,
    /// The usual time of a sync.
    pub(crate) sync_time: Duration,
    /// The time for which the oldest change of the log has waited for the disk.
    pub(crate) unsynced_age: Duration,
    /// The damage to the data directory, if there is any.
    pub(crate) data_loss: Option<String>,
    /// The objection of a voter, for which this node abstains.
    pub(crate) doubt: Option<String>,
}
