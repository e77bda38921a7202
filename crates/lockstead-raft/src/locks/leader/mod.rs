//! The leader: one task for each term in which this node leads ([`task`]), which decides all requests.
//!
//! The other rooms reach that task only through [`LocalLeader`].

mod census;
mod flights;
mod insight;
mod linger;
mod local;
mod pace;
mod queue;
mod quorum;
mod restating;
mod task;

use std::sync::Arc;

use lockstead_core::HoldOff;
use tokio::sync::watch;
use tokio::time::timeout;

pub(crate) use self::local::{DRAIN_GRACE, LocalLeader, Undecided};
pub(crate) use self::queue::{Decision, Inbox, LeaderQueue, Note, QueuedRequest, pair};
pub(crate) use self::quorum::{Confirmation, Proposal, Quorum, RaftQuorum, Verdict};
pub(crate) use self::restating::RestatingRule;
use self::task::LeaderTask;
use crate::cluster::consensus::{Term, TermEnd, resign};
use crate::cluster::node::Node;
use crate::error::StopReason;
use crate::storage::identity::Identity;

/// Runs a [`LeaderTask`] in each term in which this node leads.
pub(crate) struct Leading {
    pub(crate) node: Arc<Node>,
    pub(crate) quorum: Box<dyn Quorum>,
    pub(crate) restating: RestatingRule,
}

impl Leading {
    /// Runs until it is dropped or the node has to stop. While a task takes requests, its queue is published in
    /// `queue`.
    pub(crate) async fn run(self, queue: watch::Sender<Option<LeaderQueue>>) {
        let mut last_term = 0;
        while let Some(term) = Term::begun_after(&self.node.raft, self.node.roles.clone(), last_term).await {
            last_term = term.number();
            // The node records that it has a log before it grants anything. Otherwise the only node of a cluster could
            // lose its log later and pass for a new node.
            if let Err(why) = self.node.write_identity(Identity::set_has_log).await {
                return self.node.stop(StopReason::Storage(why.to_string()));
            }
            if let TermEnd::Fatal(why) = self.serve(term, &queue).await {
                return self.node.stop(StopReason::Fatal(why));
            }
            self.leave_term(last_term).await;
        }
    }

    /// Makes sure that a term ends with its task. A term has only one task, so a node that went on leading would grant
    /// nothing, and its heartbeats would keep the others from electing a successor.
    async fn leave_term(&self, number: u64) {
        let Some(mut term) = Term::current(&self.node.raft).filter(|term| term.number() == number) else { return };
        // Usually the task has only learnt of the end before openraft's metrics did.
        if timeout(self.node.timing.answer(), term.lost()).await.is_err() {
            tracing::warn!("this node gives up leadership, because an entry in its log was not applied");
            let _stopped = resign(&self.node.raft, number).await;
        }
    }

    /// Logs a warning if no locks are granted yet after a restore or a recovery, so that this doesn't look like a
    /// fault.
    fn announce_hold_off(&self) {
        let hold_off_ms = self.node.machine.with(|state| state.table.no_grant_before().ms_since(state.table.time()));
        if hold_off_ms > 0 {
            tracing::warn!(hold_off_ms, "{}", HoldOff::notice(hold_off_ms));
        }
    }

    async fn serve(&self, term: Term, queue: &watch::Sender<Option<LeaderQueue>>) -> TermEnd {
        let number = term.number();
        tracing::info!("this node is the leader now (term {number})");
        let end = self.decide(term, queue).await;
        tracing::info!("this node is no longer the leader (term {number} ended)");
        tracing::debug!(?end, "how the term ended");
        end
    }

    async fn decide(&self, term: Term, queue: &watch::Sender<Option<LeaderQueue>>) -> TermEnd {
        let (open_queue, inbox) = LeaderQueue::new(term.number(), &self.node.host.bounds);
        let mut task = match LeaderTask::open(self, term, inbox).await {
            Ok(task) => task,
            Err(end) => return end,
        };
        self.announce_hold_off();
        queue.send_replace(Some(open_queue));
        let end = self.node.metrics.work.run(task.serve()).await;
        queue.send_replace(None);
        task.close();
        end
    }
}
