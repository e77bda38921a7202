//! The frames of Raft calls.
//!
//! Nodes of different releases exchange them, so their layout is defined here and not by openraft's derives. A version of
//! openraft that changes an append, a vote or a snapshot answer no longer compiles until it gets a conversion. Golden bytes
//! pin the rest: transfers, and the votes, log ids and entries that the log stores too.

use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::types::{Entry, LogId, SnapshotData, SnapshotMeta, TypeConfig, Vote};

/// A call, under its number on the connection.
#[derive(Serialize, Deserialize)]
pub(super) enum RaftCall {
    Append(#[serde(with = "AppendCall")] AppendEntriesRequest<TypeConfig>),
    Vote(#[serde(with = "VoteCall")] VoteRequest<TypeConfig>),
    PreVote(#[serde(with = "VoteCall")] VoteRequest<TypeConfig>),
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
    Append(#[serde(with = "AppendAnswer")] AppendEntriesResponse<TypeConfig>),
    Vote(#[serde(with = "VoteAnswer")] VoteResponse<TypeConfig>),
    PreVote(#[serde(with = "VoteAnswer")] VoteResponse<TypeConfig>),
    Snapshot(#[serde(with = "SnapshotAnswer")] SnapshotResponse<TypeConfig>),
    Transfer(TransferLeaderResponse<TypeConfig>),
    /// No answer yet: the call's bytes are still arriving, or the disk is still at work. Only a dialer of level 3 gets
    /// this.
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

#[derive(Serialize, Deserialize)]
#[serde(remote = "VoteRequest<TypeConfig>")]
struct VoteCall {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// The leader has asked for this election, so its lease does not hold the vote back.
    leadership_transfer: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "AppendEntriesResponse<TypeConfig>")]
enum AppendAnswer {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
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
