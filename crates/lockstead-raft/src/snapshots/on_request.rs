//! A snapshot that an operator asks for: the leader restates every live record, then the node asked builds and purges.
//!
//! Each step may be repeated. A call that ran out of time leaves the leader restating; the next call joins that.

use std::time::Duration;

use lockstead_api::SnapshotAnswer;
use tokio::time::{Instant, sleep, timeout_at};

use super::Snapshots;
use crate::peer::{LinkError, PeerAnswer, PeerCall, Restated};
use crate::store::Machine;

/// How long to wait before something is looked at once more.
const AGAIN_AFTER: Duration = Duration::from_millis(20);
/// How long a purge may take to happen; replication that is under way may hold it up.
const PURGE_TIME_MAX: Duration = Duration::from_secs(2);

/// Why a snapshot on request was not taken. Asking again is harmless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// No leader with a quorum was found in time.
    #[error("no leader with a majority was found in time; no snapshot was taken")]
    NoLeader,
    /// This node has not replayed enough of the log. Ask another, or later.
    #[error("this node is still reading the log")]
    CatchingUp,
    /// It takes longer than the request may; what was begun goes on.
    #[error("the snapshot is not done yet; ask again to wait for it")]
    NotInTime,
}

impl Snapshots {
    /// Has the leader restate every live record, then takes a snapshot here and purges the log behind it.
    pub(crate) async fn snapshot(&self, time_max: Duration) -> Result<SnapshotAnswer, SnapshotError> {
        let ends = Instant::now() + time_max;
        if !self.node.machine.with(Machine::is_complete) {
            return Err(SnapshotError::CatchingUp);
        }
        let Restated { upto, applied } = self.restated(ends).await?;
        let label = timeout_at(ends, self.built(upto, applied)).await.map_err(|_| SnapshotError::NotInTime)??;
        self.purge_to(label, ends).await;
        let snapshot = self.node.machine.with(Machine::snapshot_view).ok_or(SnapshotError::NotInTime)?;
        Ok(SnapshotAnswer {
            index: snapshot.index,
            built_at: snapshot.built_at,
            purged_to: self.node.log.purged().map_or(0, |purged| purged.index()),
            bytes: snapshot.bytes,
        })
    }

    /// Has the leader restate, wherever it is.
    async fn restated(&self, ends: Instant) -> Result<Restated, SnapshotError> {
        let (mut leaders, mut begun) = (self.node.leaders(ends), false);
        while let Some(leader) = leaders.next().await {
            match self.node.ask(&leader, PeerCall::Restate, ends, |time_left| self.leader.restate(time_left)).await {
                Ok(PeerAnswer::Restated(restated)) => return Ok(restated),
                Ok(PeerAnswer::OutcomeUnknown) | Err(LinkError::Lost) => begun = true,
                Ok(_) | Err(LinkError::NotSent) => {}
            }
        }
        Err(if begun { SnapshotError::NotInTime } else { SnapshotError::NoLeader })
    }

    /// Waits until `applied` is, and takes a snapshot whose label is `upto` or above; gives that label.
    async fn built(&self, upto: u64, applied: u64) -> Result<u64, SnapshotError> {
        loop {
            let (reached, newest) = self.node.machine.with(|state| (state.applied_index(), state.snapshot_view()));
            if let Some(snapshot) = newest.filter(|snapshot| snapshot.index >= upto) {
                return Ok(snapshot.index);
            }
            if reached >= applied {
                // One that is being built already may be of an earlier moment: then the next look asks again.
                self.node.raft.trigger().snapshot().await.map_err(|_| SnapshotError::NotInTime)?;
            }
            sleep(AGAIN_AFTER).await;
        }
    }

    async fn purge_to(&self, label: u64, ends: Instant) {
        let upto = self.purge_end(label, label);
        let purged = async {
            while self.node.log.purged().is_none_or(|purged| purged.index() < upto) {
                if self.node.raft.trigger().purge_log(upto).await.is_err() {
                    return;
                }
                sleep(AGAIN_AFTER).await;
            }
        };
        // What is not purged by then is purged by the compaction's own rounds.
        let _ = timeout_at(ends.min(Instant::now() + PURGE_TIME_MAX), purged).await;
    }
}
