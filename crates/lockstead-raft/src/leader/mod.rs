//! What this node does while it leads: one task for each term ([`task`]), which decides all requests.

pub(crate) mod linger;
pub(crate) mod queue;
pub(crate) mod restating;
pub(crate) mod task;
mod verdict;

use std::sync::Arc;

use lockstead_core::HoldOff;
use tokio::sync::{mpsc, watch};

use crate::consensus::term::{Term, TermEnd};
use crate::error::StopReason;
use crate::identity::Identity;
use crate::leader::queue::{Inbox, LeaderQueue};
use crate::leader::task::LeaderTask;
use crate::replica::Replica;

/// The most requests that wait for the task; beyond it their senders wait.
const QUEUE_MAX: usize = 16_384;

/// Runs a [`LeaderTask`] in each term in which this node leads.
pub(crate) struct Leading {
    pub(crate) replica: Arc<Replica>,
    pub(crate) queue: watch::Sender<Option<LeaderQueue>>,
}

impl Leading {
    /// Runs until it is dropped, or the node has to stop.
    pub(crate) async fn run(self) {
        let mut last_term = 0;
        while let Some(term) = Term::begun_after(&self.replica.raft, last_term).await {
            last_term = term.number();
            // Before the first grant of a cluster with one node: if its log is lost later, it must not pass for a new node.
            if let Err(why) = self.replica.node.keep(Identity::set_has_log).await {
                return self.replica.stop(StopReason::Storage(why.to_string()));
            }
            if let TermEnd::Fatal(why) = self.serve(term).await {
                return self.replica.stop(StopReason::Fatal(why));
            }
        }
    }

    /// Nobody gets a lock for a while after a restore or a recovery; that must not look like a fault.
    fn announce_hold_off(&self) {
        let hold_off_ms = self.replica.machine.with(|state| state.table.no_grant_before().ms_since(state.table.time()));
        if hold_off_ms > 0 {
            tracing::warn!(hold_off_ms, "{}", HoldOff::notice(hold_off_ms));
        }
    }

    async fn serve(&self, term: Term) -> TermEnd {
        let number = term.number();
        tracing::info!("this node is the leader now (term {number})");
        let end = self.decide(term).await;
        tracing::info!("this node is no longer the leader (term {number} ended)");
        tracing::debug!(?end, "how the term ended");
        end
    }

    async fn decide(&self, term: Term) -> TermEnd {
        let (requests_in, requests) = mpsc::channel(QUEUE_MAX);
        let (notes_in, notes) = mpsc::unbounded_channel();
        let number = term.number();
        let mut task = match LeaderTask::open(Arc::clone(&self.replica), term, Inbox { requests, notes }).await {
            Ok(task) => task,
            Err(end) => return end,
        };
        self.announce_hold_off();
        self.queue.send_replace(Some(LeaderQueue { term: number, requests: requests_in, notes: notes_in }));
        let end = task.serve().await;
        self.queue.send_replace(None);
        task.close();
        end
    }
}
