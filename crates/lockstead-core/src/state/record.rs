//! The records of the log. Each is idempotent.
//!
//! The leader decides, the log carries facts: a record says what is now true, and applying it decides nothing.

use serde::{Deserialize, Serialize};

use super::hold::Hold;
use super::jobs::{Job, JobExtra, JobNotes, RunResult};
use super::keys::Key;
use super::notes::LockNotes;
use crate::base::encoding;
use crate::base::name::{KeyName, LockKey, RequestId};
use crate::base::units::{Fence, LeaseTime, Ttl, WallTime};

/// The most that the records of one request, expiry or grant encode to, in bytes.
pub const REQUEST_BYTES_MAX: usize = 32 * 1_024;

/// Why a hold ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DropReason {
    /// Its holder released it.
    Released,
    /// Its deadline passed.
    Expired,
    /// Its grant reached nobody.
    GivenBack,
    /// An operator broke it, and said that its holder is dead.
    Broken,
}

/// A record in force: a hold, or its cooldown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Live {
    /// A hold.
    Hold(Hold),
}

/// One fact. New kinds are added at the end: the position is part of the log's format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// This hold is in force: a grant, or a change of a hold.
    Hold(Hold),
    /// The hold (lock, fence) is over, on all its locks.
    Drop {
        /// The lock that was held; of several, the first.
        lock: LockKey,
        /// The fence of the hold.
        fence: Fence,
        /// Why it ended.
        reason: DropReason,
    },
    /// A live record said once more, so that older log entries can go.
    Restate(Live),
    /// This key is in force, or revoked.
    Key(Key),
    /// This is the record of a job.
    Job(Box<Job>),
    /// This job has no record any more.
    ForgetJob(LockKey),
    /// This job's record counts against the limit of this key, until it is forgotten.
    JobKey(LockKey, KeyName),
    /// As `Job`, for a record with notes.
    NotedJob(Box<(Job, JobNotes)>),
    /// The holds that end in this batch end at this cluster time. It is for the history, and changes nothing.
    EndTime(WallTime),
    /// The next record breaks a hold for the operator with this key. It is for the history, and changes nothing.
    BrokenBy(KeyName),
    /// The next `Drop` belongs to the swap with this request id. It lets a node find out that a swap was applied, and
    /// changes nothing.
    EndedBy(RequestId),
    /// As `NotedJob`, for a record with extras.
    ExtendedJob(Box<(Job, JobNotes, Vec<JobExtra>)>),
    /// The hold with this fence has this TTL and this deadline. It is no statement of the hold, which a replay may not
    /// have yet. Then it only tells the residue of its TTL.
    Renew {
        /// The fence of the hold.
        fence: Fence,
        /// Its TTL.
        ttl: Ttl,
        /// Its deadline.
        deadline: LeaseTime,
    },
    /// As `Drop`, with facts for the history.
    ExtendedDrop {
        /// As in `Drop`.
        lock: LockKey,
        /// As in `Drop`.
        fence: Fence,
        /// As in `Drop`.
        reason: DropReason,
        /// The further facts.
        extras: Vec<DropExtra>,
    },
    /// These are the notes on this lock. If they are empty, it has none any more.
    Notes(LockKey, Box<LockNotes>),
}

/// A fact about the end of a hold that needs level 4. New kinds are added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DropExtra {
    /// The result of work that was no run of a scheduled job.
    Result(RunResult),
}

impl Record {
    /// Bytes that a hold takes in a batch when it is restated.
    #[must_use]
    pub fn restated_bytes(hold: &Hold) -> u64 {
        // One byte says that it is a restatement, one of what.
        2 + encoding::encoded_bytes(hold) as u64
    }
}
