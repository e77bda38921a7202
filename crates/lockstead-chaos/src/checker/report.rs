//! What a check found.

use std::fmt::{self, Display, Formatter};

use serde::{Serialize, Serializer};

use crate::history::{Call, Write};

/// What a check found, as a whole.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Report {
    /// How many locks there were.
    pub locks: usize,
    /// How many calls had an answer about their lock.
    pub decided: usize,
    /// How many states the searches went through.
    pub states: u64,
    /// How long the check took.
    pub seconds: f64,
    /// All that must not be; the linearizability of a lock is given up at its first violation.
    pub violations: Vec<Violation>,
    /// The locks for which the time was too short.
    pub undecided: Vec<String>,
}

/// The conclusion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Everything was checked, nothing was found.
    Ok,
    /// There is a violation.
    Violation,
    /// Nothing was found, but not everything could be checked in the time given, or no call had an answer about its
    /// lock.
    Undecided,
}

/// What was violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    /// Two holds of one lock, both of them confirmed by the service at the same time.
    TwoHolders,
    /// A grant before the hold before it can have ended.
    EarlyGrant,
    /// A grant with a fence that is not above an earlier one.
    FenceFell,
    /// One fence for two grants.
    FenceTwice,
    /// A fence that was shown, but that no request can have been granted.
    FenceOfNobody,
    /// A hold that was gone before its deadline.
    LostGrant,
    /// A renewal, a release or a break acknowledged for a hold that was over.
    AckAfterEnd,
    /// An acquire denied because of a hold that was over.
    StaleDenial,
    /// A read that showed a hold that was over.
    StaleRead,
    /// A retry of a request that was granted something else than the request.
    RetryForgotten,
    /// A request denied because of its own hold.
    DeniedByOwnHold,
    /// Another TTL, or another rest of it, than was asked for or told before.
    WrongTtl,
    /// A hold that was shown, or still worked, later than it may last.
    LateExpiry,
    /// A grant to a waiter whose client had gone long before.
    GrantedToTheGone,
    /// A waiter that did not get a lock that nobody can have held.
    Blocked,
    /// A request that did not end by its own deadline.
    Overdue,
    /// A broken connection or a 5xx that nothing excuses.
    BrokenAnswer,
    /// Two clients that counted on one lock at the same time, or more than its limit allows.
    Overlap,
    /// A guarded register that accepted a fence below one that it had accepted before.
    RegisterFell,
    /// A guarded register that refused a fence although it had seen none above it: an error of the run itself.
    RegisterRefused,
    /// An answer whose holders take more permits than the limit of one of them.
    OverLimit,
    /// A hold that was shown with other locks, other permits or another limit than it was granted.
    WrongTerms,
    /// Two successful runs of a job in one period.
    DoubleSuccess,
    /// A run that was granted after its period, or a later one, had succeeded.
    RunAfterSuccess,
    /// An `already_done` or a job record that tells of a success which no release can have caused.
    SuccessOfNobody,
    /// A job record that lacks a success which was known before.
    SuccessForgotten,
}

/// Every kind with its name in reports, in the order of [`Kind`].
const NAMES: [(Kind, &str); 26] = [
    (Kind::TwoHolders, "two holders"),
    (Kind::EarlyGrant, "early grant"),
    (Kind::FenceFell, "fence fell"),
    (Kind::FenceTwice, "one fence twice"),
    (Kind::FenceOfNobody, "fence of nobody"),
    (Kind::LostGrant, "lost grant"),
    (Kind::AckAfterEnd, "acknowledged after the end"),
    (Kind::StaleDenial, "stale denial"),
    (Kind::StaleRead, "stale read"),
    (Kind::RetryForgotten, "retry forgotten"),
    (Kind::DeniedByOwnHold, "denied by its own hold"),
    (Kind::WrongTtl, "wrong ttl"),
    (Kind::LateExpiry, "late expiry"),
    (Kind::GrantedToTheGone, "granted to the gone"),
    (Kind::Blocked, "waiter blocked by nobody"),
    (Kind::Overdue, "request past its deadline"),
    (Kind::BrokenAnswer, "broken answer"),
    (Kind::Overlap, "clients overlap"),
    (Kind::RegisterFell, "register accepted a lower fence"),
    (Kind::RegisterRefused, "register refused a fence for no reason"),
    (Kind::OverLimit, "over the limit"),
    (Kind::WrongTerms, "wrong terms"),
    (Kind::DoubleSuccess, "double success"),
    (Kind::RunAfterSuccess, "run after a success"),
    (Kind::SuccessOfNobody, "success of nobody"),
    (Kind::SuccessForgotten, "success forgotten"),
];

impl Kind {
    /// All kinds.
    pub fn all() -> Vec<Self> {
        NAMES.iter().map(|(kind, _)| *kind).collect()
    }

    /// The name of the kind in reports.
    pub fn name(self) -> &'static str {
        NAMES[self as usize].1
    }
}

/// One violation, with the part of the history that shows it.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// What was violated.
    pub kind: Kind,
    /// The lock concerned.
    pub lock: String,
    /// What happened, for people.
    pub text: String,
    /// The calls that show it, by the time they were sent. These alone, with everything else about the lock taken as
    /// unknown, are already a violation, where the checker had the time to cut them down.
    pub calls: Vec<Call>,
    /// The writes that show it.
    pub writes: Vec<Write>,
}

impl Violation {
    pub(super) fn new(kind: Kind, lock: &str, text: String, calls: &[&Call]) -> Self {
        let mut calls: Vec<Call> = calls.iter().map(|call| (*call).clone()).collect();
        calls.sort_by_key(|call| (call.sent_us, call.id));
        calls.dedup_by_key(|call| call.id);
        Self { kind, lock: lock.to_owned(), text, calls, writes: Vec::new() }
    }

    pub(super) fn with_writes(mut self, writes: &[&Write]) -> Self {
        self.writes = writes.iter().map(|write| (*write).clone()).collect();
        self
    }
}

impl Report {
    /// The conclusion: a violation outweighs what is undecided. Without any answer there was nothing to check.
    pub fn verdict(&self) -> Verdict {
        let is_decided = self.undecided.is_empty() && self.decided > 0;
        match (self.violations.is_empty(), is_decided) {
            (false, _) => Verdict::Violation,
            (true, false) => Verdict::Undecided,
            (true, true) => Verdict::Ok,
        }
    }

    /// Writes it out, with so many violations more that are no matter of the history.
    pub(crate) fn write(&self, f: &mut Formatter<'_>, more: usize) -> fmt::Result {
        for violation in &self.violations {
            writeln!(f, "{violation}")?;
        }
        for lock in &self.undecided {
            writeln!(f, "undecided: lock {lock:?}")?;
        }
        let (violations, undecided) = (self.violations.len() + more, self.undecided.len());
        writeln!(
            f,
            "checked: {} answers about {} locks, {} states, {:.1} s: {violations} violations, {undecided} undecided",
            self.decided, self.locks, self.states, self.seconds
        )
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.write(f, 0)
    }
}

impl Display for Verdict {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ok => "no violation",
            Self::Violation => "VIOLATION",
            Self::Undecided => "undecided",
        })
    }
}

impl Serialize for Violation {
    /// As people read it.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Display for Violation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} of lock {:?}: {}", self.kind.name(), self.lock, self.text)?;
        for call in &self.calls {
            let elsewhere = if call.lock == self.lock { String::new() } else { format!(" (lock {:?})", call.lock) };
            writeln!(f, "  {call}{elsewhere}")?;
        }
        for Write { client, fence, at_us, accepted, .. } in &self.writes {
            let decision = if *accepted { "accepted" } else { "refused" };
            writeln!(f, "  {} client {client} write with fence {fence}: {decision}", seconds(*at_us))?;
        }
        Ok(())
    }
}

/// A moment for people, in seconds of the run.
pub(super) fn seconds(us: u64) -> String {
    format!("{}.{:06} s", us / 1_000_000, us % 1_000_000)
}
