//! Bugs that can be switched on, so that the tests that look for bugs can show that they find real ones.
//!
//! `LOCKSTEAD_BUG` names one of them; only builds with debug assertions read it. Each is a mistake that a change could
//! make: one place goes wrong, and everything else is as it should be.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use lockstead_core::jobs::RunResult;
use lockstead_core::{Batch, Caller, DropReason, Extent, Fence, Live, LockKey, Op, Record, Share, Table, Terms};
use openraft::EntryPayload;
use openraft::storage::IOFlushed;
use tokio::time::Instant;

use crate::OpenError;
use crate::types::{BatchBytes, Entry, TypeConfig};

const VARIABLE: &str = "LOCKSTEAD_BUG";

/// How much later than it says the log is written ([`Bug::AckBeforeSync`]).
pub(crate) const WRITE_LAG: Duration = Duration::from_millis(300);
/// How long a batch is waited for ([`Bug::BatchGivenUp`]).
pub(crate) const BATCH_PATIENCE: Duration = Duration::from_millis(150);
/// How long lies between deciding and proposing ([`Bug::WithdrawnProposed`]).
pub(crate) const PROPOSE_LAG: Duration = Duration::from_millis(2);
/// Half the time a follower applies nothing, for so long ([`Bug::LeadsTooEarly`]).
const APPLY_PAUSE: Duration = Duration::from_millis(300);
/// How much faster than a clock a node's own clock runs ([`Bug::FollowerExpires`]).
const OWN_CLOCK_RATE: u32 = 2;

/// A bug that can be switched on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// A node that does not lead ends holds by its own clock, which runs fast, without a log entry.
    FollowerExpires,
    /// A new leader starts its lease clock at zero: time stands still until that has caught up with the table.
    LeaseRestarts,
    /// Refusals and reads are answered without a quorum round.
    StaleDenial,
    /// A batch is given up within its term, and its requests are decided afresh, though it may still commit.
    BatchGivenUp,
    /// A request whose connection died is neither cancelled nor is its grant given back.
    DeadWaiterGranted,
    /// A node that does not lead forgets the request ids of holds.
    RequestIdForgotten,
    /// The log says that entries are durable a while before it writes them.
    AckBeforeSync,
    /// Nothing is synced: journal and database are left to the system.
    NoSync,
    /// A new leader decides without a quorum round, before everything committed is applied.
    LeadsTooEarly,
    /// A request withdrawn between decision and proposal is proposed all the same, and its grant is not given back.
    WithdrawnProposed,
    /// A lock that is broken is free at once, although its holder may still count on it.
    BreakFrees,
    /// Whoever is waiting or on the way as a key is revoked still gets its lock: keys are judged on arrival alone.
    KeysOnArrival,
    /// A node that does not lead forgets that keys were revoked.
    RevocationForgotten,
    /// A semaphore grants one permit more than its limit.
    PermitTooMany,
    /// A request for several locks gets only the first half of them.
    HalfOfSet,
    /// A successful run is recorded as a failure, so that its period succeeds twice.
    DoubleSuccess,
}

const NAMED: [(&str, Bug); 16] = [
    ("follower-expires", Bug::FollowerExpires),
    ("lease-restarts", Bug::LeaseRestarts),
    ("stale-denial", Bug::StaleDenial),
    ("batch-given-up", Bug::BatchGivenUp),
    ("dead-waiter-granted", Bug::DeadWaiterGranted),
    ("request-id-forgotten", Bug::RequestIdForgotten),
    ("ack-before-sync", Bug::AckBeforeSync),
    ("no-sync", Bug::NoSync),
    ("leads-too-early", Bug::LeadsTooEarly),
    ("withdrawn-proposed", Bug::WithdrawnProposed),
    ("break-frees", Bug::BreakFrees),
    ("keys-on-arrival", Bug::KeysOnArrival),
    ("revocation-forgotten", Bug::RevocationForgotten),
    ("permit-too-many", Bug::PermitTooMany),
    ("half-of-set", Bug::HalfOfSet),
    ("double-success", Bug::DoubleSuccess),
];

static ON: OnceLock<Option<Bug>> = OnceLock::new();

impl Bug {
    /// Whether this bug is switched on; never in a release build.
    pub(crate) fn is_on(self) -> bool {
        cfg!(debug_assertions) && ON.get() == Some(&Some(self))
    }
}

/// Reads which bug is to be on, and says so loudly. A release build does not look.
///
/// # Errors
/// [`OpenError::Bug`] for a name that is none.
pub(crate) fn read() -> Result<(), OpenError> {
    if !cfg!(debug_assertions) {
        return Ok(());
    }
    let said = std::env::var_os(VARIABLE).unwrap_or_default();
    let bug = parse(&said.to_string_lossy())?;
    ON.get_or_init(|| bug);
    if let Some(bug) = bug {
        tracing::warn!(?bug, "A BUG IS SWITCHED ON ({VARIABLE}): this node breaks its promises on purpose");
    }
    Ok(())
}

fn parse(said: &str) -> Result<Option<Bug>, OpenError> {
    if said.is_empty() {
        return Ok(None);
    }
    let found = NAMED.iter().find(|(name, _)| *name == said);
    found
        .map(|(_, bug)| Some(*bug))
        .ok_or_else(|| OpenError::Bug { said: said.to_owned(), allowed: NAMED.map(|(name, _)| name).join(", ") })
}

/// [`Bug::FollowerExpires`]: ends the holds whose TTL has passed by this node's own clock since it applied them.
pub(crate) fn end_by_own_clock(table: &mut Table, now: Instant) {
    /// By which log entry and when each hold was last applied here. A process is one node.
    static APPLIED: Mutex<BTreeMap<(LockKey, Fence), (u64, Instant)>> = Mutex::new(BTreeMap::new());
    let mut before = APPLIED.lock().unwrap_or_else(PoisonError::into_inner);
    let mut applied = BTreeMap::new();
    let mut records = Vec::new();
    for (stated_at, lock, fence) in table.by_statement() {
        let key = (lock.clone(), fence);
        let known = before.get(&key).filter(|(index, _)| *index == stated_at).map(|(_, since)| *since);
        let since = known.unwrap_or(now);
        let passed_ms = ((now - since) * OWN_CLOCK_RATE).as_millis();
        if table.holds(lock).iter().any(|hold| hold.fence == fence && passed_ms >= u128::from(hold.ttl.as_ms())) {
            records.push(Record::Drop { lock: lock.clone(), fence, reason: DropReason::Expired });
        }
        applied.insert(key, (stated_at, since));
    }
    *before = applied;
    let (term, time) = (0, table.time());
    table.apply(0, term, Batch { term, time, records });
}

/// [`Bug::LeadsTooEarly`]: how long a follower waits now before it applies an entry.
pub(crate) fn until_applying(now: Instant) -> Duration {
    static FIRST: OnceLock<Instant> = OnceLock::new();
    let round = APPLY_PAUSE * 2;
    let passed = now.saturating_duration_since(*FIRST.get_or_init(|| now));
    let into_round = Duration::from_nanos(u64::try_from(passed.as_nanos() % round.as_nanos()).unwrap_or(0));
    APPLY_PAUSE.saturating_sub(into_round)
}

/// The entry as a node that does not lead applies it, less what it forgets.
pub(crate) fn forgetful(mut entry: Entry) -> Entry {
    if let EntryPayload::Normal(bytes) = &mut entry.payload
        && let Ok(mut batch) = Batch::decode(&bytes.0)
    {
        if Bug::RequestIdForgotten.is_on() {
            forget_request_ids(&mut batch.records);
        }
        if Bug::RevocationForgotten.is_on() {
            batch.records.retain(|record| !matches!(record, Record::Key(key) if key.is_revoked()));
        }
        *bytes = BatchBytes(batch.encode().into());
    }
    entry
}

fn forget_request_ids(records: &mut [Record]) {
    for record in records {
        if let Record::Hold(hold) | Record::Restate(Live::Hold(hold)) = record {
            hold.request_id = None;
        }
    }
}

/// [`Bug::AckBeforeSync`]: says that an append is durable; what is left says nothing when it is.
pub(crate) fn acknowledge(append: IOFlushed<TypeConfig>) -> IOFlushed<TypeConfig> {
    append.io_completed(Ok(()));
    IOFlushed::noop()
}

/// Goes wrong with a request that reaches the leader ([`Bug::BreakFrees`], [`Bug::KeysOnArrival`],
/// [`Bug::PermitTooMany`], [`Bug::HalfOfSet`], [`Bug::DoubleSuccess`]).
pub(crate) fn on_arrival(by: &mut Caller, op: &mut Op, is_known: impl FnOnce(&Caller) -> bool) {
    if let Op::Break(breaking) = op {
        breaking.holder_is_dead |= Bug::BreakFrees.is_on();
    }
    if let Op::Acquire(acquire) = op
        && (Bug::PermitTooMany.is_on() || Bug::HalfOfSet.is_on())
    {
        acquire.extent = wrong_extent(acquire.terms());
    }
    if let Op::Release(release) = op
        && Bug::DoubleSuccess.is_on()
    {
        release.result = release.result.and(Some(RunResult::Failed));
    }
    if Bug::KeysOnArrival.is_on() && is_known(by) {
        *by = Caller::Trusted;
    }
}

fn wrong_extent(terms: Terms<'_>) -> Extent {
    let (mut share, mut further) = (terms.share, terms.further().cloned().collect::<Vec<_>>());
    if Bug::HalfOfSet.is_on() {
        further.truncate(further.len() / 2);
    } else if let Some(limit @ 2..) = share.limit() {
        share = Share::semaphore(share.permits(), limit + 1).unwrap_or(share);
    }
    Extent::new(share, further)
}

#[cfg(test)]
mod tests {
    use lockstead_core::{Hold, LeaseTime, LockName, Metadata, Mode, RequestId, Token, Ttl, WallTime};

    use super::*;

    fn hold() -> Hold {
        Hold {
            lock: LockKey::in_default(&LockName::parse("a").unwrap()),
            fence: Fence(1),
            token: Token([1; 16]),
            owner: None,
            request_id: Some(RequestId::parse("0123456789abcdef").unwrap()),
            key: None,
            mode: Mode::Exclusive,
            ttl: Ttl::DEFAULT,
            deadline: LeaseTime(30_000),
            delay_ms: 0,
            acquired_at: WallTime(0),
            metadata: Metadata::default(),
            cooldown: None,
            done: false,
            extent: Extent::default(),
        }
    }

    fn batch() -> Batch {
        Batch { term: 1, time: LeaseTime(0), records: vec![Record::Hold(hold())] }
    }

    #[test]
    fn a_fast_clock_ends_a_hold_at_half_its_ttl_unless_it_is_stated_again() {
        let (mut table, start) = (Table::default(), Instant::now());
        let live_at = |table: &mut Table, ms| {
            end_by_own_clock(table, start + Duration::from_millis(ms));
            table.live_records()
        };
        table.apply(1, 1, batch());
        assert_eq!(live_at(&mut table, 0), 1);
        assert_eq!(live_at(&mut table, 14_999), 1);
        table.apply(2, 1, batch());
        assert_eq!(live_at(&mut table, 15_000), 1);
        assert_eq!(live_at(&mut table, 29_999), 1);
        assert_eq!(live_at(&mut table, 30_000), 0);
    }

    #[test]
    fn a_follower_applies_only_half_of_the_time() {
        let start = Instant::now();
        let pauses_ms =
            [0, 100, 299, 300, 599, 600, 750].map(|ms| until_applying(start + Duration::from_millis(ms)).as_millis());
        assert_eq!(pauses_ms, [300, 200, 1, 0, 0, 300, 150]);
    }

    #[test]
    fn request_ids_are_forgotten_and_nothing_else() {
        let mut records = batch().records;
        forget_request_ids(&mut records);
        assert_eq!(records, [Record::Hold(Hold { request_id: None, ..hold() })]);
    }

    #[test]
    fn each_bug_is_switched_on_by_its_name_and_none_without_one() {
        for (name, bug) in NAMED {
            assert_eq!(parse(name).unwrap(), Some(bug));
        }
        assert_eq!(parse("").unwrap(), None);
    }

    #[test]
    fn an_unknown_bug_is_refused_with_the_names_of_all() {
        let why = parse("Stale-Denial").unwrap_err().to_string();
        assert!(why.contains("\"Stale-Denial\""), "{why}");
        assert!(NAMED.iter().all(|(name, _)| why.contains(name)), "{why}");
    }
}
