//! Reads that cost the leader's deciding task nothing, or little.
//!
//! A node may answer from its own table once it has applied the log up to a *read point*: an index up to which the log was
//! committed when a majority confirmed the leader, after the question. A node asks for one at a time, and it serves all
//! questions that came before.

use std::time::Duration;

use lockstead_core::{Table, Waits};
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::error::SubmitError;
use crate::leader::queue::Note;
use crate::peer::{PeerAnswer, PeerCall};
use crate::replica::Replica;

impl Replica {
    /// Shows this node's table as it is at some moment after the call, in `time_left` at most. `show` is called once, and
    /// holds up every change of the table meanwhile.
    ///
    /// # Errors
    /// [`SubmitError::NoLeader`], or [`SubmitError::CatchingUp`] if this node is too far behind.
    pub async fn read<T>(&self, show: impl FnOnce(&Table) -> T, time_left: Duration) -> Result<T, SubmitError> {
        self.catch_up(Duration::ZERO, time_left).await?;
        self.read_now(show)
    }

    /// Waits until this node has applied all that was committed `age_max` before the call, in `time_left` at most.
    ///
    /// # Errors
    /// As [`Replica::read`].
    pub async fn catch_up(&self, age_max: Duration, time_left: Duration) -> Result<(), SubmitError> {
        let called = Instant::now();
        let ends = called + time_left;
        let index = {
            let mut latest = timeout_at(ends, self.read_point.lock()).await.map_err(|_| SubmitError::NoLeader)?;
            match *latest {
                Some((asked, index)) if asked + age_max > called => index,
                _ => {
                    let asked = Instant::now();
                    let PeerAnswer::ReadPoint { index } = self.ask_leaders(PeerCall::ReadPoint, ends).await? else {
                        return Err(SubmitError::NoLeader);
                    };
                    *latest = Some((asked, index));
                    index
                }
            }
        };
        let mut metrics = self.raft.metrics();
        while !self.machine.with(|state| state.is_complete() && state.applied_index() >= index) {
            let changed = timeout_at(ends, metrics.changed()).await;
            if !matches!(changed, Ok(Ok(()))) {
                return Err(SubmitError::CatchingUp);
            }
        }
        Ok(())
    }

    /// Who waits for what, with `shown_max` locks at most.
    ///
    /// # Errors
    /// [`SubmitError::NoLeader`].
    pub async fn waits(&self, shown_max: usize, time_left: Duration) -> Result<Waits, SubmitError> {
        match self.ask_leaders(PeerCall::Waits { shown_max }, Instant::now() + time_left).await? {
            PeerAnswer::Waits(waits) => Ok(waits),
            _ => Err(SubmitError::NoLeader),
        }
    }

    /// Asks whoever leads until one answers.
    async fn ask_leaders(&self, call: PeerCall, ends: Instant) -> Result<PeerAnswer, SubmitError> {
        let mut leaders = self.leaders(ends);
        while let Some(leader) = leaders.next().await {
            if let Ok(answer @ (PeerAnswer::ReadPoint { .. } | PeerAnswer::Waits(_))) =
                self.ask(&leader, call.clone(), ends).await
            {
                return Ok(answer);
            }
        }
        Err(SubmitError::NoLeader)
    }

    /// Up to where the log is committed, if this node leads.
    pub(crate) async fn committed_here(&self) -> PeerAnswer {
        match self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(round) => PeerAnswer::ReadPoint { index: round.read_log_id().index() },
            Err(_) => PeerAnswer::NotLeader,
        }
    }

    /// Who waits for what, if this node leads.
    pub(crate) async fn waits_here(&self, shown_max: usize) -> PeerAnswer {
        let Some(queue) = self.own_queue().await else { return PeerAnswer::NotLeader };
        let (waits_in, waits) = oneshot::channel();
        // No receiver: the term has just ended, and nobody answers.
        let _ = queue.notes.send(Note::ShowWaits { shown_max, to: waits_in });
        let Ok(waits) = waits.await else { return PeerAnswer::NotLeader };
        // A majority has to confirm the term, or another leader may have other waiters.
        match self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(round) if **round.read_log_id().committed_leader_id() == queue.term => PeerAnswer::Waits(waits),
            _ => PeerAnswer::NotLeader,
        }
    }
}
