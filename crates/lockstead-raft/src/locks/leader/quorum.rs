//! The leader task's interface to Raft: it proposes entries, and has its term confirmed.

use std::time::Duration;

use futures::future::BoxFuture;
use lockstead_core::{Applied, LeaseTime};
use openraft::ReadPolicy;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;

use crate::cluster::consensus::{Raft, TermEnd, last_quorum_ack};
use crate::storage::store::{Appended, StateMachine};
use crate::types::{BatchBytes, CommittedLeaderId, EntryApplied, TypeConfig};

/// The voters, as their leader reaches them. A future may wait for ever if the term is over, so the task drops it then.
pub(crate) trait Quorum: Send + Sync {
    /// As [`Quorum::confirm`], and also waits until this node has applied every committed entry.
    fn catch_up(&self, term: u64) -> BoxFuture<'_, Confirmation>;

    /// The lease time of the last committed entry. Valid once [`Quorum::catch_up`] has confirmed the term.
    fn committed_time(&self) -> LeaseTime;

    /// Asks a quorum whether this node still leads in `term` (Raft's `ReadIndex`).
    fn confirm(&self, term: u64) -> BoxFuture<'_, Confirmation>;

    /// Proposes an entry for this term only, and waits until it is in this node's log or is refused.
    fn propose(&self, term: CommittedLeaderId, entry: Vec<u8>) -> BoxFuture<'_, Result<Proposal, TermEnd>>;

    /// The age of the last acknowledgement by a quorum, and whether this node alone is a quorum.
    fn last_ack(&self) -> (Option<Duration>, bool);
}

/// The result of asking a quorum about a term.
pub(crate) enum Confirmation {
    Confirmed,
    /// This node leads, but in a later term.
    OtherTerm,
    /// No quorum answered, for this reason. Asking again may help.
    Failed(String),
}

/// The first result of proposing an entry.
pub(crate) enum Proposal {
    /// The entry is in this node's log at `index`, so no later entry can commit without it.
    Appended { index: u64, verdict: BoxFuture<'static, Result<Verdict, TermEnd>> },
    /// The entry has changed nothing, and never will.
    Refused,
}

/// The fate of a proposed entry.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Applied,
    /// The entry has changed nothing, and never will.
    Refused,
    /// The entry may still commit.
    Unknown,
}

/// The real quorum, through openraft.
pub(crate) struct RaftQuorum {
    pub(crate) raft: Raft,
    pub(crate) machine: StateMachine,
    pub(crate) appended: Appended,
}

impl Quorum for RaftQuorum {
    fn catch_up(&self, term: u64) -> BoxFuture<'_, Confirmation> {
        Box::pin(async move {
            let read = self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
            confirmation(term, read.map(|read| **read.committed_leader_id()))
        })
    }

    fn committed_time(&self) -> LeaseTime {
        self.machine.with(|state| {
            assert!(state.is_complete(), "a leader that applied all committed entries has passed built_at");
            state.table.time()
        })
    }

    fn confirm(&self, term: u64) -> BoxFuture<'_, Confirmation> {
        Box::pin(async move {
            let read = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
            confirmation(term, read.map(|read| **read.read_log_id().committed_leader_id()))
        })
    }

    fn propose(&self, term: CommittedLeaderId, entry: Vec<u8>) -> BoxFuture<'_, Result<Proposal, TermEnd>> {
        Box::pin(async move {
            let batch = BatchBytes(entry.into());
            let mut appended = self.appended.expect(&batch);
            let (responder, response) = ProgressResponder::<TypeConfig, _>::complete_only();
            self.raft.write(batch).with_leader(term).responder(responder).await?;
            let mut verdict: BoxFuture<'static, _> = Box::pin(async {
                let dropped = |_| TermEnd::Fatal("openraft dropped a batch without an answer".to_owned());
                Ok(verdict(&response.await.map_err(dropped)?.map(|response| response.data)))
            });
            let early = tokio::select! {
                biased;
                Ok(index) = &mut appended => return Ok(Proposal::Appended { index, verdict }),
                early = &mut verdict => early?,
            };
            if early == Verdict::Refused {
                return Ok(Proposal::Refused);
            }
            // Both came between two polls. If the log never sees the entry, the term is over, and so is this wait.
            let index = appended.await.map_err(|_| TermEnd::TermLost)?;
            Ok(Proposal::Appended { index, verdict: Box::pin(std::future::ready(Ok(early))) })
        })
    }

    fn last_ack(&self) -> (Option<Duration>, bool) {
        last_quorum_ack(&self.raft)
    }
}

fn confirmation(term: u64, confirmed_term: Result<u64, impl ToString>) -> Confirmation {
    match confirmed_term {
        Ok(confirmed) if confirmed == term => Confirmation::Confirmed,
        Ok(_) => Confirmation::OtherTerm,
        Err(why) => Confirmation::Failed(why.to_string()),
    }
}

/// An entry is surely refused only if openraft did not append it, or if it was applied and found void.
fn verdict(response: &Result<EntryApplied, ClientWriteError<TypeConfig>>) -> Verdict {
    match response {
        Ok(EntryApplied(Applied::Done)) => Verdict::Applied,
        Ok(EntryApplied(Applied::Void)) | Err(ClientWriteError::ForwardToLeader(_)) => Verdict::Refused,
        Err(_) => Verdict::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use openraft::errors::ForwardToLeader;

    use super::*;

    #[test]
    fn only_what_was_not_appended_or_is_void_is_surely_refused() {
        let verdicts = [
            Ok(EntryApplied(Applied::Done)),
            Ok(EntryApplied(Applied::Void)),
            Err(ClientWriteError::ForwardToLeader(ForwardToLeader::empty())),
            Err(ClientWriteError::LogEntryDiscarded(ForwardToLeader::empty())),
        ]
        .map(|answer| verdict(&answer));
        assert_eq!(verdicts, [Verdict::Applied, Verdict::Refused, Verdict::Refused, Verdict::Unknown]);
    }
}
