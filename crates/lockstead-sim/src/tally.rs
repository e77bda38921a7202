//! Counts of the rare paths that runs have reached. A clean run proves little about a path that it never took.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rare {
    RefusedBatch,
    UnknownOutcome,
    VoidBatch,
    SeveralInFlight,
    GiveBack,
    Restate,
    SnapshotBelowBuiltAt,
    LostWrites,
    RetryFoundGrant,
    RetryFoundPoolGrant,
    OrderJudged,
    LimitReached,
    KeyDenied,
    PeriodDone,
    Swap,
    WatchResumed,
    JointConsensus,
    Replacement,
    Upgrade,
    RaiseUnderWay,
    FullEntry,
    GiveBackJudged,
    SharedByOwner,
    KeptAsDone,
    JobPaused,
    JobSpans,
    SwapOfSeveral,
    CutAfterVote,
    CutAfterSnapshot,
    Move,
    UnsafeChange,
    CancelEndedHold,
    LateCopyRefused,
    PollsJudged,
    CommonFault,
    SmallRenewal,
    SeveralTogether,
    LockPaused,
    Superseded,
    SequenceGivenBack,
    WrongClockJudged,
    AcquireBehindRelease,
    Restore,
    Recovery,
    OldCopy,
    Revert,
    Divergence,
    ElectionJudged,
    RestartBesideFault,
    GuardExpired,
    GuardBroken,
    GuardsShare,
    CallDropped,
    CallServed,
    Detour,
    LateCleanUp,
    ReleaseUnderStep,
    LastStepEnded,
    LastStepExpired,
    ReleasedAcrossTerms,
    BreakUnderStep,
    LateStepRefused,
    OwnerWithSequence,
    UpgradeFinished,
    FinishInterrupted,
    NewUseByRequestId,
    UseNumberReset,
    ReleaseRepeated,
    LateReleaseRefused,
    LateReleaseByFenceRefused,
    LateReleaseAcrossTerms,
    UseAfterRestart,
    LateReleaseOfProgram,
}

const NAMED: [(Rare, &str); 73] = [
    (Rare::RefusedBatch, "a refused batch"),
    (Rare::UnknownOutcome, "an unknown outcome"),
    (Rare::VoidBatch, "a void batch"),
    (Rare::SeveralInFlight, "three or more batches in flight"),
    (Rare::GiveBack, "a give-back"),
    (Rare::Restate, "a restate"),
    (Rare::SnapshotBelowBuiltAt, "a snapshot installed below built_at"),
    (Rare::LostWrites, "a crash that lost unsynced writes"),
    (Rare::RetryFoundGrant, "a retry that found its grant"),
    (Rare::RetryFoundPoolGrant, "a retry that found its grant under a further name of a pool"),
    (Rare::OrderJudged, "a grant whose place in the queue was checked"),
    (Rare::LimitReached, "a limit reached"),
    (Rare::KeyDenied, "a revoked key refused"),
    (Rare::PeriodDone, "a period refused as done"),
    (Rare::Swap, "a swap"),
    (Rare::WatchResumed, "a watch resumed"),
    (Rare::JointConsensus, "a joint consensus"),
    (Rare::Replacement, "a wiped node replaced"),
    (Rare::Upgrade, "a level raised to the floor"),
    (Rare::RaiseUnderWay, "a leader lost before its raise of the level was committed"),
    (Rare::FullEntry, "a full entry"),
    (Rare::GiveBackJudged, "a give-back whose time was checked"),
    (Rare::SharedByOwner, "a hold that two callers of one owner share"),
    (Rare::KeptAsDone, "a lock refused as done"),
    (Rare::JobPaused, "a run refused as paused"),
    (Rare::JobSpans, "a job record with earlier spans"),
    (Rare::SwapOfSeveral, "a swap of several locks"),
    (Rare::CutAfterVote, "a power cut right after a vote"),
    (Rare::CutAfterSnapshot, "a power cut right after a snapshot"),
    (Rare::Move, "a node moved"),
    (Rare::UnsafeChange, "a change refused that would lose the quorum"),
    (Rare::CancelEndedHold, "a hold ended by a cancel"),
    (Rare::LateCopyRefused, "a copy refused as cancelled"),
    (Rare::PollsJudged, "a grant whose place was checked across polls"),
    (Rare::CommonFault, "grants while all new connections fail"),
    (Rare::SmallRenewal, "a small record for a renewal"),
    (Rare::SeveralTogether, "several grants in one batch of requests"),
    (Rare::LockPaused, "a lock refused as paused"),
    (Rare::Superseded, "a sequence number refused"),
    (Rare::SequenceGivenBack, "a sequence number given back"),
    (Rare::WrongClockJudged, "a grant whose time was checked after a clock had stepped"),
    (Rare::AcquireBehindRelease, "an owner's acquire that was checked against its release"),
    (Rare::Restore, "a restore"),
    (Rare::Recovery, "a recovery"),
    (Rare::OldCopy, "an old copy of a disk refused"),
    (Rare::Revert, "all disks put back"),
    (Rare::Divergence, "a node that stopped because its log differs"),
    (Rare::ElectionJudged, "an election whose terms were counted"),
    (Rare::RestartBesideFault, "a restart during a lasting fault"),
    (Rare::GuardExpired, "a guard that expired"),
    (Rare::GuardBroken, "a guard whose lock was broken"),
    (Rare::GuardsShare, "two guards with one token"),
    (Rare::CallDropped, "a call that its program dropped"),
    (Rare::CallServed, "a call whose result was checked in a calm"),
    (Rare::Detour, "a program that lost one node in a calm"),
    (Rare::LateCleanUp, "a hold that a client ended long after its caller"),
    (Rare::ReleaseUnderStep, "a release under a step"),
    (Rare::LastStepEnded, "a released hold that its last step ended"),
    (Rare::LastStepExpired, "a released hold whose last step expired"),
    (Rare::ReleasedAcrossTerms, "a released hold whose steps went on under the next leader"),
    (Rare::BreakUnderStep, "a break under a step"),
    (Rare::LateStepRefused, "a step's beginning refused after its end"),
    (Rare::OwnerWithSequence, "a grant with an owner and a sequence number"),
    (Rare::UpgradeFinished, "an upgrade finished"),
    (Rare::FinishInterrupted, "a node lost while an upgrade was being finished"),
    (Rare::NewUseByRequestId, "a new use by a request id, without an owner"),
    (Rare::UseNumberReset, "a use number reset"),
    (Rare::ReleaseRepeated, "a release repeated with the use number"),
    (Rare::LateReleaseRefused, "a late release by token refused after a later use began"),
    (Rare::LateReleaseByFenceRefused, "a late release by fence refused after a later use began"),
    (Rare::LateReleaseAcrossTerms, "a late release refused by a later leader than that of the use"),
    (Rare::UseAfterRestart, "a restarted program that got its hold back"),
    (Rare::LateReleaseOfProgram, "a program's late release refused after a later use began"),
];

/// How often each rare path was reached.
#[derive(Clone, Debug, Default)]
pub struct Tally(BTreeMap<Rare, u64>);

impl Tally {
    pub(crate) fn count(&mut self, path: Rare) {
        *self.0.entry(path).or_default() += 1;
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (path, count) in &other.0 {
            *self.0.entry(*path).or_default() += count;
        }
    }

    /// The names of the paths that were never reached.
    #[must_use]
    pub fn unreached(&self) -> Vec<&'static str> {
        NAMED.iter().filter(|(path, _)| !self.0.contains_key(path)).map(|(_, name)| *name).collect()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        NAMED.iter().try_for_each(|(path, name)| writeln!(f, "{:>10}  {name}", self.0.get(path).unwrap_or(&0)))
    }
}
