//! Bugs of a leader, planted between its task and Raft.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, ready};
use lockstead_core::{Batch, BatchEncoder, DropReason, LeaseTime, Level, Record};
use openraft::EntryPayload;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep, timeout};

use super::kind::Bug;
use crate::cluster::consensus::TermEnd;
use crate::cluster::node::Node;
use crate::locks::leader::{Confirmation, Proposal, Quorum, Verdict};
use crate::types::CommittedLeaderId;

/// The time after which [`Bug::BatchGivenUp`] gives an entry up.
const PATIENCE: Duration = Duration::from_millis(150);
/// [`Bug::FrequentRefusals`] refuses one in so many entries.
const REFUSED_ONE_IN: u64 = 10;

pub(super) struct FaultyQuorum {
    bug: Bug,
    real: Box<dyn Quorum>,
    node: Arc<Node>,
    /// The moment at which a lease clock that restarted at zero would reach the table's time.
    clock_caught_up: Mutex<Instant>,
}

impl FaultyQuorum {
    pub(super) fn new(bug: Bug, real: Box<dyn Quorum>, node: Arc<Node>) -> Self {
        Self { bug, real, node, clock_caught_up: Mutex::new(Instant::now()) }
    }

    fn refuses(&self) -> bool {
        matches!(self.bug, Bug::FrequentRefusals | Bug::DecidesBeforeAppend)
            && self.node.host.entropy.u64().is_multiple_of(REFUSED_ONE_IN)
    }

    fn refusal(&self) -> Proposal {
        if self.bug == Bug::FrequentRefusals {
            return Proposal::Refused;
        }
        // The task hears of the refusal only after it has gone on.
        let index = self.node.raft.metrics().borrow_watched().last_log_index.unwrap_or(0) + 1;
        Proposal::Appended { index, verdict: Box::pin(sleep(PATIENCE).map(|()| Ok(Verdict::Refused))) }
    }

    /// The latest lease time in the log. The entries that this node has not applied yet will move the table up to it.
    fn logged_time(&self) -> LeaseTime {
        let (applied, time) = self.node.machine.with(|state| (state.applied_index(), state.table.time()));
        let entries = self.node.log.read(applied + 1, u64::MAX, u64::MAX).unwrap_or_default();
        let times = entries.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(bytes) => Batch::decode(&bytes.0).ok().map(|batch| batch.time),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        });
        times.fold(time, Ord::max)
    }
}

impl Quorum for FaultyQuorum {
    fn catch_up(&self, term: u64) -> BoxFuture<'_, Confirmation> {
        match self.bug {
            Bug::LeadsTooEarly => Box::pin(ready(Confirmation::Confirmed)),
            _ => self.real.catch_up(term),
        }
    }

    fn committed_time(&self) -> LeaseTime {
        let time = if self.bug == Bug::LeadsTooEarly { self.logged_time() } else { self.real.committed_time() };
        *self.clock_caught_up.lock().unwrap_or_else(PoisonError::into_inner) =
            Instant::now() + Duration::from_millis(time.0);
        time
    }

    fn confirm(&self, term: u64) -> BoxFuture<'_, Confirmation> {
        match self.bug {
            // Without any pause, a leader whose entries are refused would try again and again in no time.
            Bug::StaleDenial => Box::pin(sleep(Duration::from_millis(1)).map(|()| Confirmation::Confirmed)),
            _ => self.real.confirm(term),
        }
    }

    fn propose(&self, term: CommittedLeaderId, entry: Vec<u8>) -> BoxFuture<'_, Result<Proposal, TermEnd>> {
        Box::pin(async move {
            if self.refuses() {
                return Ok(self.refusal());
            }
            let entry = if self.bug == Bug::ReleaseIgnoresSteps { end_released_holds(entry) } else { entry };
            match (self.bug, self.real.propose(term, entry).await?) {
                (Bug::BatchGivenUp, Proposal::Appended { index, verdict }) => {
                    let in_time = |verdict| Proposal::Appended { index, verdict: Box::pin(ready(verdict)) };
                    Ok(timeout(PATIENCE, verdict).await.map_or(Proposal::Refused, in_time))
                }
                // Every table has applied index 0, so the arbiter forgets the entry at once.
                (Bug::FlightsUnseen, Proposal::Appended { verdict, .. }) => {
                    Ok(Proposal::Appended { index: 0, verdict })
                }
                (_, proposal) => Ok(proposal),
            }
        })
    }

    fn last_ack(&self) -> (Option<Duration>, bool) {
        let is_behind = Instant::now() < *self.clock_caught_up.lock().unwrap_or_else(PoisonError::into_inner);
        // Lease time stands still without acknowledgements.
        if self.bug == Bug::LeaseRestarts && is_behind { (None, false) } else { self.real.last_ack() }
    }
}

/// Rewrites an entry, so that it ends each hold that it would keep for its steps.
fn end_released_holds(entry: Vec<u8>) -> Vec<u8> {
    let Ok(Batch { term, time, records }) = Batch::decode(&entry) else { return entry };
    let mut encoder = BatchEncoder::at_level(Level::of_encoded(&entry), term, time);
    for record in records {
        encoder.push(&match record {
            Record::Hold(hold) if hold.is_released() => {
                Record::Drop { lock: hold.lock, fence: hold.fence, reason: DropReason::Released }
            }
            other => other,
        });
    }
    encoder.into_bytes()
}
