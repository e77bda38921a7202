//! The frames of Raft calls.
//!
//! Nodes of different releases exchange them, so their layout is defined here and not by openraft's derives. A version of
//! openraft that changes an append, a vote or a snapshot answer no longer compiles until it gets a conversion. Golden bytes
//! pin the rest: transfers, and the votes, log ids and entries that the log stores too.

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::types::{Entry, LogId, SnapshotData, SnapshotMeta, TypeConfig, Vote};

/// A call, under its number on the connection.
#[derive(Serialize, Deserialize)]
pub(super) enum RaftCall {
    Append(#[serde(with = "AppendCall")] AppendEntriesRequest<TypeConfig>),
    Vote(VoteCall),
    PreVote(VoteCall),
    Snapshot(SnapshotCall),
    Transfer(TransferLeaderRequest<TypeConfig>),
}

impl RaftCall {
    /// The vote of the candidate or the leader that calls.
    pub(super) fn vote(&self) -> &Vote {
        match self {
            Self::Append(rpc) => &rpc.vote,
            Self::Vote(rpc) | Self::PreVote(rpc) => &rpc.vote,
            Self::Snapshot(call) => &call.vote,
            Self::Transfer(rpc) => rpc.from_leader(),
        }
    }
}

/// A whole snapshot.
#[derive(Serialize, Deserialize)]
pub(super) struct SnapshotCall {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    #[serde(with = "snapshot_bytes")]
    pub(super) data: SnapshotData,
}

/// The answer, by the kind of the call.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum RaftAnswer {
    Append(AppendAnswer),
    Vote(#[serde(with = "VoteAnswer")] VoteResponse<TypeConfig>),
    PreVote(#[serde(with = "VoteAnswer")] VoteResponse<TypeConfig>),
    Snapshot(#[serde(with = "SnapshotAnswer")] SnapshotResponse<TypeConfig>),
    Transfer(TransferLeaderResponse<TypeConfig>),
    /// No answer yet: the call's bytes are still arriving, or the disk is still at work.
    Progress,
}

/// The frame of [`RaftAnswer::Progress`]. It has no call's number, because that may not have been read yet.
pub(super) const PROGRESS: (u64, Result<RaftAnswer, String>) = (0, Ok(RaftAnswer::Progress));

#[derive(Serialize, Deserialize)]
#[serde(remote = "AppendEntriesRequest<TypeConfig>")]
struct AppendCall {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

/// A request for a vote or a pre-vote.
#[derive(Serialize, Deserialize)]
pub(crate) struct VoteCall {
    pub(super) vote: Vote,
    last_log_id: Option<LogId>,
    /// A leader has asked for this election, so its lease does not hold the vote back.
    is_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for VoteCall {
    fn from(VoteRequest { vote, last_log_id, leadership_transfer_from }: VoteRequest<TypeConfig>) -> Self {
        Self { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl VoteCall {
    /// The index of the candidate's last entry.
    pub(crate) fn last_index(&self) -> u64 {
        self.last_log_id.as_ref().map_or(0, LogId::index)
    }

    /// The request to a node whose vote is `own`.
    ///
    /// The frame does not say which leader has asked for a transfer. It is that of the term before the candidate's, and
    /// a term has only one.
    pub(crate) fn request(self, own: Vote) -> VoteRequest<TypeConfig> {
        let Self { vote, last_log_id, is_transfer } = self;
        let has_asked = is_transfer && own.committed && vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
        VoteRequest { vote, last_log_id, leadership_transfer_from: has_asked.then_some(own) }
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum AppendAnswer {
    Success,
    /// No release sends this.
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendAnswer {
    /// A follower takes all entries of an append, or none.
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl RaftAnswer {
    /// The result of an append of the entries after `prev` up to `last`, or `None` if this can't be its answer.
    pub(super) fn of_append(&self, prev: Option<LogId>, last: Option<LogId>) -> Option<AppendResult<TypeConfig>> {
        let Self::Append(answer) = self else { return None };
        match answer {
            AppendAnswer::Success => Some(Ok(last)),
            AppendAnswer::PartialSuccess(_) => None,
            AppendAnswer::Conflict => prev.map(|log_id| Err(AppendError::Conflict { log_id, hint: None })),
            AppendAnswer::HigherVote(vote) => Some(Err(AppendError::HigherVote(*vote))),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "VoteResponse<TypeConfig>")]
struct VoteAnswer {
    vote: Vote,
    vote_granted: bool,
    last_log_id: Option<LogId>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "SnapshotResponse<TypeConfig>")]
struct SnapshotAnswer {
    vote: Vote,
}

/// A byte string at once; serde's own way for `Vec<u8>` goes byte by byte.
mod snapshot_bytes {
    use std::fmt;

    use serde::de::{Error, Visitor};
    use serde::{Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        struct Bytes;
        impl Visitor<'_> for Bytes {
            type Value = Vec<u8>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
                Ok(bytes)
            }
        }
        deserializer.deserialize_byte_buf(Bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_leader_that_has_asked_for_it() {
        let leader = Vote::new_committed(4, 1);
        let asked_by = |from: Option<Vote>, own| {
            let sent = VoteRequest { vote: Vote::new(5, 2), last_log_id: None, leadership_transfer_from: from };
            VoteCall::from(sent).request(own).leadership_transfer_from
        };
        assert_eq!(asked_by(Some(leader), leader), Some(leader));
        assert_eq!(asked_by(None, leader), None);
        for other in [Vote::new_committed(3, 1), Vote::new_committed(5, 3), Vote::new(4, 3)] {
            assert_eq!(asked_by(Some(leader), other), None, "{other}");
        }
    }
}
