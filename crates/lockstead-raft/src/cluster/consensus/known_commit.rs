//! The highest log index that another voter had applied when this node started.
//!
//! Raft elects no candidate that lacks a committed entry, as long as no voter forgets. But a quorum whose disks were put
//! back to a snapshot would elect one of its own, and grant locks that a running voter knows to be held. So a node asks
//! the others before its first vote, and supports no log that is shorter than what one of them has applied. Without such
//! a rollback this changes no election, because that log could not win.

use std::future::pending;
use std::time::Duration;

use lockstead_core::NodeId;
use tokio::sync::watch;

use super::start_point::StartPoint;
use crate::transport::peer::{CallLinks, LinkError, PeerAnswer, PeerCall};
use crate::types::Member;

/// Clones share their state.
#[derive(Clone)]
pub(crate) struct KnownCommit {
    /// The index, and the voter that has reported it.
    highest: watch::Sender<(u64, NodeId)>,
    links: CallLinks,
    start_point: StartPoint,
    time_max: Duration,
}

impl KnownCommit {
    /// A voter that is silent for `time_max` doesn't count.
    pub(crate) fn new(links: CallLinks, start_point: StartPoint, time_max: Duration) -> Self {
        Self { highest: watch::Sender::default(), links, start_point, time_max }
    }

    /// Asks one voter, unless this node has met a leader since its start. A voter below level 3 can't be asked.
    pub(super) async fn ask(&self, id: NodeId, member: &Member) -> Result<(), LinkError> {
        if self.start_point.index().is_some() {
            return Ok(());
        }
        let answer = self.links.ask(id, member, PeerCall::Progress, self.time_max, pending()).await?;
        if let PeerAnswer::Progress(signs) = answer {
            self.highest.send_modify(|highest| *highest = (signs.applied, id).max(*highest));
        }
        Ok(())
    }

    /// Checks that a log which ends at this index may lead. The error says why not.
    pub(super) fn check(&self, last_index: u64) -> Result<(), String> {
        let (applied, voter) = *self.highest.borrow();
        if last_index >= applied {
            return Ok(());
        }
        Err(format!("the log ends at entry {last_index}, but node {voter} has applied entry {applied}"))
    }
}
