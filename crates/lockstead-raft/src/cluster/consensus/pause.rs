//! The pauses in the heartbeats of a leader without a quorum. Without them, the followers that it still reaches would
//! never elect another leader.
//!
//! openraft's own pauses would hold entries back too. A voter that comes back with a shorter log can't be elected, so
//! it would restore the quorum only when the pause is over.

use std::sync::Mutex;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::Instant;

use super::raft::{Raft, is_sole_voter};
use crate::cluster::timing::Timing;
use crate::transport::peer::{Pause, lock};

/// Tells whether this leader's heartbeats pause now. It does not hold on to `raft`, whose network keeps it.
pub(crate) fn heartbeat_pause(raft: &Raft, timing: Timing) -> Pause {
    let (metrics, last_change) = (raft.metrics(), Mutex::new(((0, None), Instant::now())));
    Box::new(move || {
        let (acknowledged, is_sole_voter) = {
            let metrics = metrics.borrow_watched();
            ((metrics.current_term, metrics.last_quorum_acked), is_sole_voter(&metrics))
        };
        // A quorum's answer counts from its arrival, and not from its call. After a long sync the lease has lapsed, but
        // the next heartbeat renews it.
        let mut last_change = lock(&last_change);
        if last_change.0 != acknowledged {
            *last_change = (acknowledged, Instant::now());
        }
        !is_sole_voter && is_paused(timing, last_change.1.elapsed())
    })
}

/// Once no quorum has answered for a lease, pauses take turns with times of the same length in which heartbeats are sent.
fn is_paused(timing: Timing, silence: Duration) -> bool {
    let periods = |lapsed: Duration| lapsed.as_millis() / timing.heartbeat_pause().as_millis();
    silence.checked_sub(timing.lease()).is_some_and(|lapsed| periods(lapsed).is_multiple_of(2))
}
