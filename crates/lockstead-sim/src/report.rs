//! The result of a run, and its form for people.

use std::collections::BTreeSet;
use std::fmt;

use lockstead_core::LockKey;

use crate::tally::Tally;

/// The short trace of a failure has this many lines about the cluster, about the lock, and about each request named.
const SHOWN_LINES: usize = 10;

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The name of the planted bug. It is empty without one.
    pub bug: &'static str,
    /// The configuration that the seed has picked.
    pub plan: String,
    /// The simulated time, in milliseconds.
    pub simulated_ms: u64,
    /// All that happened.
    pub trace: Vec<Line>,
    /// The rare paths that were reached.
    pub tally: Tally,
    /// The violation that ended the run, if any.
    pub violation: Option<Violation>,
}

/// A line of the trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    pub(crate) at_ms: u64,
    pub(crate) topic: Topic,
    pub(crate) text: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Topic {
    /// A fault, an operator's action, or a node's log line.
    Cluster,
    /// A request or a record about these locks.
    Locks(Vec<LockKey>),
    Other,
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub(crate) at_ms: u64,
    /// The promise.
    pub rule: Rule,
    pub(crate) lock: Option<LockKey>,
    pub(crate) text: String,
}

/// A promise that the simulator checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Holders never overlap, unless they agreed to share and stay within their limits.
    Exclusion,
    /// A lock stays taken until its holder's time and its delay are over, and lease time needs a quorum.
    NoEarlyEnd,
    /// No hold ends before its live steps, unless a break says that they are dead. A released hold takes no new step, and
    /// ends with its last one.
    Steps,
    /// No release ends a use that began after its call was over. Only an acquire changes a hold's use number, and only a
    /// release with that number counts.
    Uses,
    /// A hold has the terms that were asked for, a request gets one lock of a pool, and no answer promises more than its
    /// TTL.
    Terms,
    /// The limits on locks and jobs hold.
    Limits,
    /// Each grant has a higher fencing token than all before it.
    RisingFences,
    /// No waiter is served later because of one that came later.
    Order,
    /// Reads and refusals show the state at some moment of their call, and each refusal has a true reason.
    Linearizable,
    /// A watcher gets each event once, in order.
    Watch,
    /// A request that was refused has no effect, and a grant that reached nobody is given back.
    NoGhostHolds,
    /// Nothing is granted to a revoked key.
    Keys,
    /// A period that has succeeded is not run again, and a job's record has the results that clients have reported.
    OneSuccess,
    /// A paused lock is granted to nobody, and no sequence number after a higher one.
    Notes,
    /// Replicas have the same log and the same table, and a term has one leader.
    Agreement,
    /// A quorum has each leader's votes, and each committed entry, on disk.
    Durable,
    /// Without faults, what is due happens at once: a grant to a waiter that fits, and the end of a wait or a hold.
    Prompt,
    /// A guard is lost only for a true reason, says so at once, and stays lost.
    Losses,
    /// A call of the real client ends in time. If the cluster is well, it gets its lock or a true refusal.
    Served,
    /// No snapshot holds a lock.
    BareSnapshots,
    /// A majority whose nodes reach each other grants locks, and ends expired ones, within a bound. No node
    /// says that all is well when it is not.
    Progress,
    /// No node stops by itself, unless it was removed or wiped.
    NoExit,
    /// Nothing panics, and no leader's second check fails.
    NoPanic,
}

impl Report {
    /// The violation, the last lines that may explain it, and the command that replays the run. `None` for a clean run.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        let Violation { at_ms, rule, lock, text } = self.violation.as_ref()?;
        let last = |is_wanted: &dyn Fn(&Line) -> bool| {
            let lines = self.trace.iter().enumerate().rev().filter(|(_, line)| is_wanted(line));
            lines.take(SHOWN_LINES).map(|(number, _)| number).collect::<BTreeSet<_>>()
        };
        let mut shown = last(&|line| line.topic == Topic::Cluster);
        shown
            .extend(last(&|line| matches!((&line.topic, lock), (Topic::Locks(all), Some(lock)) if all.contains(lock))));
        for request in requests_in(text) {
            shown.extend(last(&|line| requests_in(&line.text).any(|named| named == request)));
        }
        let lines: Vec<_> = shown.into_iter().map(|number| self.trace[number].to_string()).collect();
        let verdict = Line { at_ms: *at_ms, topic: Topic::Other, text: format!("VIOLATION of {rule:?}: {text}") };
        let (seed, plan, replay) = (self.seed, &self.plan, replay_command(self.seed, self.bug));
        Some(format!("seed {seed}: {plan}\n{}\n{verdict}\nReplay it: {replay}", lines.join("\n")))
    }
}

/// The numbers of the requests that a text names.
fn requests_in(text: &str) -> impl Iterator<Item = &str> {
    text.split("request ").skip(1).filter_map(|rest| rest.split(|letter: char| !letter.is_ascii_digit()).next())
}

/// The command that replays a run, and prints its whole trace.
#[must_use]
pub fn replay_command(seed: u64, bug: &str) -> String {
    let bug = if bug.is_empty() { String::new() } else { format!(" --bug {bug}") };
    format!("cargo run --profile sim -p lockstead-sim -- --seed {seed}{bug} --trace")
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>8}  {}", Seconds(self.at_ms).to_string(), self.text)
    }
}

/// A moment of true time, as the trace shows it.
pub(crate) struct Seconds(pub(crate) u64);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}", self.0 / 1_000, self.0 % 1_000)
    }
}
