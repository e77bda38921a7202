//! The check that a leader's log continues what this node knows to be committed.
//!
//! Raft guarantees that as long as no quorum forgets. So openraft skips a leader's entries up to its own commit index, and
//! acknowledges them unseen. But a quorum whose disks were put back to snapshots writes a second history, and a node with
//! a later snapshot would mix the two.
//!
//! Invariants:
//! 1. Only a leader whose vote is not older than this node's can stop it. A deposed leader may lack committed entries.
//! 2. No entry is removed before the leader has shown an entry that matches. The operator may recover from this log, and
//!    its uncommitted tail may hold acknowledged grants.
//! 3. Once the logs are found to differ, this node takes nothing more from any leader, and a file keeps it from starting
//!    again. A later look could miss the difference, once the leader has purged the entries that show it.

use std::cmp::Ordering;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{self, AtomicBool};

use openraft::RaftState;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;

use super::raft::Raft;
use crate::error::{OpenError, StopReason, stop};
use crate::host::Files;
use crate::storage::store::LogStore;
use crate::types::{CommittedLeaderId, LogId, LogIds, SnapshotMeta, TypeConfig, Vote};

/// Clones share their state.
#[derive(Clone)]
pub(crate) struct Divergence {
    raft: Raft,
    log: LogStore,
    /// The snapshot with which this process started has the residue of the entries up to this index, which the log may
    /// lack. None of them has a later term than this.
    residue: LogId,
    finding: Arc<Finding>,
}

/// The fact that the logs differ, in memory and in a file.
pub(crate) struct Finding {
    files: Arc<dyn Files>,
    path: PathBuf,
    is_made: AtomicBool,
    stop_reason: watch::Sender<Option<StopReason>>,
}

/// A node's log, as far as the check needs it.
struct OwnLog {
    vote: Vote,
    ids: LogIds,
    committed: Option<LogId>,
    residue: LogId,
}

impl Finding {
    pub(crate) fn new(files: Arc<dyn Files>, path: PathBuf, stop_reason: watch::Sender<Option<StopReason>>) -> Self {
        Self { files, path, is_made: AtomicBool::new(false), stop_reason }
    }

    /// Refuses a start if an earlier process has made the finding. Blocks.
    pub(crate) fn check_none_in(files: &dyn Files, path: PathBuf) -> Result<(), OpenError> {
        match files.read(&path) {
            Ok(why) => Err(OpenError::Stopped(StopReason::Diverged(String::from_utf8_lossy(&why).into_owned()))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(source) => Err(OpenError::Io { path, source }),
        }
    }

    /// Writes the file, and then stops the node.
    fn make(self: Arc<Self>, why: String) {
        if self.is_made.swap(true, atomic::Ordering::SeqCst) {
            return;
        }
        self.files.clone().run_blocking(Box::new(move || {
            if let Err(error) = self.files.write_whole(&self.path, "tmp", why.as_bytes()) {
                tracing::error!("{} can't be written, so don't start this node again: {error}", self.path.display());
            }
            stop(&self.stop_reason, StopReason::Diverged(why));
        }));
    }
}

impl Divergence {
    /// `built_at` is that of the snapshot with which this process has started. No leader may have called it yet.
    pub(crate) fn new(raft: Raft, log: LogStore, built_at: u64, finding: Finding) -> Self {
        let term = log.vote().map_or(0, |vote| vote.leader_id.term);
        Self { raft, log, residue: LogId::new(CommittedLeaderId::new(term), built_at), finding: Arc::new(finding) }
    }

    pub(crate) fn is_found(&self) -> bool {
        self.finding.is_made.load(atomic::Ordering::SeqCst)
    }

    /// Stops this node if an append contradicts its committed log.
    ///
    /// Returns the entry before the append's first if this node has another one at that index. The caller must then
    /// report a conflict itself, because openraft would cut the log there (invariant 2).
    pub(crate) async fn check_append(&self, rpc: &AppendEntriesRequest<TypeConfig>) -> Result<Option<LogId>, String> {
        // Nearly every append continues the end of the log, and then all entries before it match.
        let continues_log = |before: LogId| Some(before) == self.log.last() && before.index() >= self.residue.index();
        if rpc.prev_log_id.is_some_and(continues_log) && !self.is_found() {
            return Ok(None);
        }
        let entries = rpc.entries.iter().map(|entry| entry.log_id);
        let own = self.own_log().await?;
        self.check(&own, rpc.vote, rpc.prev_log_id.into_iter().chain(entries).chain(rpc.leader_commit))?;
        let has_another = |before: &LogId| own.ids.get(before.index()).is_some_and(|found| found != *before);
        Ok(rpc.prev_log_id.filter(|before| rpc.vote >= own.vote && has_another(before)))
    }

    /// Stops this node if a snapshot contradicts its committed log. Each start of a node writes a membership, so that
    /// of the snapshot is often among the first entries of a second history.
    pub(crate) async fn check_snapshot(&self, leader: Vote, meta: &SnapshotMeta) -> Result<(), String> {
        let theirs = [meta.last_log_id, *meta.last_membership.log_id()];
        self.check(&self.own_log().await?, leader, theirs.into_iter().flatten())
    }

    /// Asks openraft, because its metrics and the log store may lag behind its vote and its commit index.
    async fn own_log(&self) -> Result<OwnLog, String> {
        let residue = self.residue;
        let copy = move |state: &RaftState<TypeConfig>| OwnLog {
            vote: *state.vote_ref(),
            ids: state.log_ids.clone(),
            committed: state.local_committed().copied(),
            residue,
        };
        self.raft.with_raft_state(copy).await.map_err(|error| error.to_string())
    }

    fn check(&self, own: &OwnLog, leader: Vote, theirs: impl Iterator<Item = LogId>) -> Result<(), String> {
        if let Some(why) = own.contradiction(leader, theirs) {
            self.finding.clone().make(why);
        }
        if self.is_found() {
            Err("this node stops: its committed log differs from the leader's".to_owned())
        } else {
            Ok(())
        }
    }
}

impl OwnLog {
    /// Says why a leader that has these entries can't have all that this node has committed.
    fn contradiction(&self, leader: Vote, mut theirs: impl Iterator<Item = LogId>) -> Option<String> {
        let (id, term) = (leader.leader_id.voted_for, leader.leader_id.term);
        match leader.partial_cmp(&self.vote) {
            Some(Ordering::Less) => None,
            None => {
                Some(format!("node {id} leads in term {term}, which node {} has led", self.vote.leader_id.voted_for))
            }
            Some(Ordering::Equal | Ordering::Greater) => theirs.find_map(|theirs| {
                let (theirs, own) = (described(theirs), described(self.excluding(theirs)?));
                Some(format!("node {id} has {theirs}, but this node has committed {own}"))
            }),
        }
    }

    /// A committed entry that can't be in one log with `theirs`. The terms in a log never fall.
    fn excluding(&self, theirs: LogId) -> Option<LogId> {
        let committed = self.committed?;
        let same_index = self.ids.get(theirs.index()).filter(|own| own.index() <= committed.index());
        if let Some(own) = same_index {
            return (own != theirs).then_some(own);
        }
        let are_out_of_order =
            |first: LogId, second: LogId| first.index() <= second.index() && term(first) > term(second);
        if are_out_of_order(committed, theirs) {
            return Some(committed);
        }
        let mut compacted = self.ids.purged().copied().into_iter().chain([self.residue]);
        compacted.find(|own| are_out_of_order(theirs, *own))
    }
}

fn term(entry: LogId) -> u64 {
    entry.committed_leader_id().term
}

fn described(entry: LogId) -> String {
    format!("entry {} of term {}", entry.index(), term(entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new_term_index(term, index)
    }

    /// Node 1 has led term 4. The log is purged up to entry 10, has term 2 up to 20, and is committed up to 30 of 40.
    fn own() -> OwnLog {
        let ids = LogIds::new(Some(id(2, 10)), [id(2, 20), id(4, 40)]);
        OwnLog { vote: Vote::new_committed(4, 1), ids, committed: Some(id(4, 30)), residue: id(4, 0) }
    }

    fn contradicts(own: &OwnLog, theirs: LogId) -> bool {
        own.contradiction(Vote::new_committed(6, 2), [theirs].into_iter()).is_some()
    }

    #[test]
    fn a_higher_or_lower_log_id_in_the_committed_log_is_another_history() {
        for theirs in [id(3, 5), id(1, 10), id(3, 15), id(1, 15), id(2, 21), id(5, 30), id(3, 31), id(3, 90)] {
            assert!(contradicts(&own(), theirs), "{theirs}");
        }
    }

    #[test]
    fn purged_entries_an_uncommitted_tail_and_a_longer_log_are_no_contradiction() {
        for theirs in [id(0, 0), id(1, 5), id(2, 5), id(2, 10), id(2, 20), id(4, 30), id(5, 31), id(4, 90), id(6, 90)] {
            assert!(!contradicts(&own(), theirs), "{theirs}");
        }
    }

    #[test]
    fn the_residue_of_a_snapshot_counts_as_committed() {
        let own = OwnLog { residue: id(4, 50), ..own() };
        let found = [id(5, 35), id(5, 50), id(4, 50), id(5, 51)].map(|theirs| contradicts(&own, theirs));
        assert_eq!(found, [true, true, false, false]);
    }

    #[test]
    fn a_deposed_leader_may_have_any_log_but_a_term_has_one_leader() {
        let verdict = |term, leader| own().contradiction(Vote::new_committed(term, leader), [id(3, 25)].into_iter());
        assert_eq!(verdict(3, 2), None);
        assert_eq!(verdict(4, 2).unwrap(), "node 2 leads in term 4, which node 1 has led");
        assert_eq!(
            verdict(5, 2).unwrap(),
            "node 2 has entry 25 of term 3, but this node has committed entry 25 of term 4"
        );
    }
}
