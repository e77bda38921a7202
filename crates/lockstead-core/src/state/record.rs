//! What the log carries: batches of idempotent records.
//!
//! The leader decides, the log carries facts: a record says what is now true, and applying it decides nothing.
//!
//! Layout of an encoded batch: its [`Level`] as one byte, the term and the lease time as 8 little-endian bytes each, then the
//! records one after another in bincode's standard configuration, up to the end.

use serde::ser::SerializeStruct as _;
use serde::{Deserialize, Serialize, Serializer};

use super::jobs::{Job, JobExtra, JobNotes, RunResult};
use super::keys::Key;
use super::notes::LockNotes;
use super::terms::{Extent, Terms, Via};
use crate::base::encoding;
use crate::base::level::Level;
use crate::base::name::{BreakReason, KeyName, LockKey, Metadata, OwnerName, RequestId};
use crate::base::units::{Fence, LeaseTime, Token, Ttl, WallTime};
pub use crate::compat::SessionId;
use crate::formats::v0;

/// The version byte of a batch of level 1.
pub const BATCH_VERSION: u8 = 1;
/// No batch encodes to more than this, in bytes.
pub const BATCH_BYTES_MAX: usize = 64 * 1_024;
/// The most that the records of one request, expiry or grant encode to, in bytes.
pub const REQUEST_BYTES_MAX: usize = 32 * 1_024;
/// Bytes of an encoded batch before its first record.
pub const BATCH_HEADER_BYTES: usize = 17;

/// How a hold shares its lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Alone.
    #[default]
    Exclusive,
    /// With other shared holds.
    Shared,
}

/// One holder's possession of one or several locks, whole; or what is left of it after it ended against its will.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "StoredHold")]
pub struct Hold {
    /// The lock that is held; of several, the first by name.
    pub lock: LockKey,
    /// Rises with every grant; with `lock` it names the hold.
    pub fence: Fence,
    /// The secret that proves the hold.
    pub token: Token,
    /// The name that the caller chose for itself.
    pub owner: Option<OwnerName>,
    /// The id under which a retry finds this hold again.
    pub request_id: Option<RequestId>,
    /// The key that it was taken with, if one was needed.
    pub key: Option<KeyName>,
    /// How the hold shares its lock.
    pub mode: Mode,
    /// Its further locks, its share of a semaphore, and its protocol.
    pub extent: Extent,
    /// The TTL last granted.
    pub ttl: Ttl,
    /// When the hold may be dropped, in lease time.
    pub deadline: LeaseTime,
    /// How long the lock stays taken after this hold has ended against its will, in milliseconds.
    pub delay_ms: u64,
    /// When the hold was granted, on the leader's wall clock, for people.
    pub acquired_at: WallTime,
    /// Labels of the caller.
    pub metadata: Metadata,
    /// The hold has ended against its will, and only keeps its lock taken until its deadline.
    pub cooldown: Option<Box<Cooldown>>,
    /// The work is done, and the hold only keeps its lock until its deadline.
    pub done: bool,
    /// Level 4: how long its holder had waited for it, for the history.
    pub waited_ms: u32,
}

/// A hold in the log. One without an extent has the same bytes at levels 1 and 2.
#[derive(Deserialize)]
#[serde(rename = "Hold")]
struct StoredHold {
    lock: LockKey,
    fence: Fence,
    token: Token,
    owner: Option<OwnerName>,
    request_id: Option<RequestId>,
    key: Option<KeyName>,
    mode: StoredMode,
    ttl: Ttl,
    deadline: LeaseTime,
    delay_ms: u64,
    acquired_at: WallTime,
    metadata: Metadata,
    cooldown: Option<Box<Cooldown>>,
    done: bool,
}

#[derive(Serialize, Deserialize)]
enum StoredMode {
    Exclusive,
    Shared,
    /// Level 2.
    Extended(Mode, Extent),
    /// Level 4.
    WithExtras(Mode, Extent, Vec<HoldExtra>),
}

/// A stored field of a hold that needs level 4. New kinds are added at the end.
#[derive(Serialize, Deserialize)]
enum HoldExtra {
    WaitedMs(u32),
}

/// Writes a `StoredHold` without making one, because a hold is encoded whenever its size is needed.
impl Serialize for Hold {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Every field is named, so that a new one can't be left out of the log. `StoredHold` is released and can't gain
        // a field: store it in a new variant of `HoldExtra`, and give that a level in `Record::level`.
        let Hold {
            lock,
            fence,
            token,
            owner,
            request_id,
            key,
            mode,
            extent,
            ttl,
            deadline,
            delay_ms,
            acquired_at,
            metadata,
            cooldown,
            done,
            waited_ms,
        } = self;
        let mode = match mode {
            _ if *waited_ms > 0 => StoredMode::WithExtras(*mode, extent.clone(), vec![HoldExtra::WaitedMs(*waited_ms)]),
            _ if !extent.is_empty() => StoredMode::Extended(*mode, extent.clone()),
            Mode::Exclusive => StoredMode::Exclusive,
            Mode::Shared => StoredMode::Shared,
        };
        let mut stored = serializer.serialize_struct("Hold", 14)?;
        stored.serialize_field("lock", lock)?;
        stored.serialize_field("fence", fence)?;
        stored.serialize_field("token", token)?;
        stored.serialize_field("owner", owner)?;
        stored.serialize_field("request_id", request_id)?;
        stored.serialize_field("key", key)?;
        stored.serialize_field("mode", &mode)?;
        stored.serialize_field("ttl", ttl)?;
        stored.serialize_field("deadline", deadline)?;
        stored.serialize_field("delay_ms", delay_ms)?;
        stored.serialize_field("acquired_at", acquired_at)?;
        stored.serialize_field("metadata", metadata)?;
        stored.serialize_field("cooldown", cooldown)?;
        stored.serialize_field("done", done)?;
        stored.end()
    }
}

impl From<StoredHold> for Hold {
    fn from(stored: StoredHold) -> Self {
        let StoredHold { lock, fence, token, owner, request_id, key, mode, .. } = stored;
        let StoredHold { ttl, deadline, delay_ms, acquired_at, metadata, cooldown, done, .. } = stored;
        let (mode, extent, extras) = match mode {
            StoredMode::Exclusive => (Mode::Exclusive, Extent::default(), Vec::new()),
            StoredMode::Shared => (Mode::Shared, Extent::default(), Vec::new()),
            StoredMode::Extended(mode, extent) => (mode, extent, Vec::new()),
            StoredMode::WithExtras(mode, extent, extras) => (mode, extent, extras),
        };
        let waited_ms = extras.first().map_or(0, |HoldExtra::WaitedMs(waited_ms)| *waited_ms);
        Self {
            lock,
            fence,
            token,
            owner,
            request_id,
            key,
            mode,
            extent,
            ttl,
            deadline,
            delay_ms,
            acquired_at,
            metadata,
            cooldown,
            done,
            waited_ms,
        }
    }
}

/// Why a hold ended against its will.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cooldown {
    /// Its deadline passed.
    Expired,
    /// An operator broke it.
    Broken(BreakReason),
}

impl Hold {
    /// Which locks it takes, and how much of each.
    #[must_use]
    pub fn terms(&self) -> Terms<'_> {
        self.extent.terms(&self.lock, self.mode)
    }

    /// Whether a Redis client holds it, so that a swap can change it. False for a cooldown, which nobody holds.
    #[must_use]
    pub fn is_redis(&self) -> bool {
        self.terms().via == Via::Redis && self.cooldown.is_none()
    }

    /// Whether this owner, with this key, can go on with it.
    pub(crate) fn belongs_to(&self, owner: &OwnerName, key: Option<&KeyName>) -> bool {
        self.owner.as_ref() == Some(owner) && self.cooldown.is_none() && self.is_of(key)
    }

    /// Whether a caller with this key can go on with it. A hold that was taken without one belongs to the first that
    /// does.
    pub(crate) fn is_of(&self, key: Option<&KeyName>) -> bool {
        self.key.is_none() || self.key.as_ref() == key
    }

    /// How long the hold lasts from `now` on, in milliseconds. Never above its TTL, though its deadline counts from the
    /// latest that the clock may turn out to have said.
    pub(crate) fn left_ms(&self, now: LeaseTime) -> u64 {
        let left_ms = self.deadline.ms_since(now);
        if self.cooldown.is_some() { left_ms } else { left_ms.min(self.ttl.as_ms()) }
    }

    /// The part of [`Record::restated_bytes`] that a renewal can change.
    pub(crate) fn timing_bytes(&self) -> u64 {
        encoding::encoded_bytes(&(self.ttl, self.deadline)) as u64
    }

    /// What is left of the hold: it belongs to nobody, and keeps its lock taken until `deadline`. The owner is still
    /// named, for people. `token` is one that nobody is given.
    pub(crate) fn cooled_down(self, why: Cooldown, deadline: LeaseTime, token: Token) -> Self {
        let cooldown = Some(Box::new(why));
        Self { token, request_id: None, delay_ms: 0, deadline, cooldown, done: false, ..self }
    }
}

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

/// One log entry of ours: the records decided together. Without records it is a tick.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The term in which it was decided; in an entry of another term it is void.
    pub term: u64,
    /// The lease time of the decision.
    pub time: LeaseTime,
    /// The facts, in order.
    pub records: Vec<Record>,
}

/// Bytes that are no batch of this version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The header is cut off.
    #[error("a batch of {0} bytes is too short")]
    Short(usize),
    /// Another version wrote it.
    #[error("batch version {0} is unknown: a newer version of Lockstead wrote it")]
    Version(u8),
    /// A record does not decode.
    #[error("record {position} of a batch does not decode: {why}")]
    Record {
        /// Its place in the batch, from 0.
        position: usize,
        /// What the decoder says.
        why: String,
    },
}

impl Batch {
    /// Its bytes, at the lowest level that can carry its records.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let level = self.records.iter().map(Record::level).max().unwrap_or_default();
        let mut encoder = BatchEncoder::at_level(level, self.term, self.time);
        for record in &self.records {
            encoder.push(record);
        }
        encoder.into_bytes()
    }

    /// Reads what [`Batch::encode`] or a [`BatchEncoder`] wrote.
    ///
    /// # Errors
    /// [`BatchError`] if the bytes are not a whole batch of a known version.
    pub fn decode(bytes: &[u8]) -> Result<Self, BatchError> {
        let Some((header, mut rest)) = bytes.split_at_checked(BATCH_HEADER_BYTES) else {
            return Err(BatchError::Short(bytes.len()));
        };
        let decode_record = match Level::of_encoded(header) {
            Level::ONE => v0::decode_record,
            Level::TWO | Level::THREE | Level::FOUR | Level::FIVE => encoding::decode_first,
            Level(unknown) => return Err(BatchError::Version(unknown)),
        };
        let mut records = Vec::new();
        while !rest.is_empty() {
            let (record, used) =
                decode_record(rest).map_err(|why| BatchError::Record { position: records.len(), why })?;
            records.push(record);
            rest = &rest[used..];
        }
        Ok(Self { term: read_u64(&header[1..9]), time: LeaseTime(read_u64(&header[9..17])), records })
    }
}

fn read_u64(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte))
}

/// Builds an encoded batch record by record, so that its size is known at each step and nothing is encoded twice.
#[derive(Clone, Debug)]
pub struct BatchEncoder {
    bytes: Vec<u8>,
    records: usize,
}

impl BatchEncoder {
    /// A batch of level 1 without records.
    #[must_use]
    pub fn new(term: u64, time: LeaseTime) -> Self {
        Self::at_level(Level::ONE, term, time)
    }

    /// A batch without records. Applying it raises the cluster to `level`.
    #[must_use]
    pub fn at_level(level: Level, term: u64, time: LeaseTime) -> Self {
        let mut bytes = Vec::with_capacity(1_024);
        bytes.push(level.0);
        bytes.extend(term.to_le_bytes());
        bytes.extend(time.0.to_le_bytes());
        Self { bytes, records: 0 }
    }

    /// Adds one record.
    ///
    /// # Panics
    /// If the record needs a higher level than the batch has: older nodes could not read it.
    pub fn push(&mut self, record: &Record) {
        assert!(record.level() <= Level::of_encoded(&self.bytes), "a record needs a higher level than its batch");
        encoding::encode_onto(&mut self.bytes, record);
        self.records += 1;
    }

    /// How many records it has.
    #[must_use]
    pub fn records(&self) -> usize {
        self.records
    }

    /// How many bytes it has, header included.
    #[must_use]
    pub fn len_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The bytes that go into the log.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}
