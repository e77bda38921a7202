//! The random histories of `model.rs`, and the script lines that their requests become.
//!
//! A request is drawn without fences. It gets them from the model at the start of its round, so an earlier request of
//! the same round can make it stale.
//!
//! Holds end at multiples of 200 ms and waits 100 ms later, so that the order within one moment rarely matters. A hold
//! that was waited for ends a few milliseconds later, and so with the waits. It ends first then.

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::model_locks::{Holder, Model};
use super::*;

#[derive(Clone, Debug)]
pub(super) enum Event {
    /// These waiting requests are cancelled, then these requests are decided together, after a refused batch or not.
    Round(Vec<Index>, Vec<Ask>, bool),
    Pass,
    /// A new leader has no waiters. It rebuilds its table from a snapshot and the log behind it.
    Failover,
    /// From now on, up to so many batches are in flight.
    Lag(usize),
}

#[derive(Clone, Debug)]
pub(super) enum Ask {
    /// A script line without its number.
    Acquire(String),
    /// A request for one of the holds: its verb, and the words after the fence.
    OnHold(Index, &'static str, &'static str),
    /// A request for one of the holds that have an owner: the words after the owner. `STEP` stands for one of its steps,
    /// and `FENCE` for its fence.
    OnOwned(Index, Index, String),
    /// A cancel of these locks with this request id. It keeps one of the holds, or none.
    Cancel(&'static str, &'static str, Option<Index>),
    /// A reset or forget, with a fence that is so far below the job's last start.
    Job(&'static str, u64, &'static str),
    /// A reset of a lock's number, with a fence that is so far below that of its grant.
    Reset(&'static str, u64),
    /// A swap with this request id, or else with a new one.
    Swap(Option<&'static str>, Vec<SwapStep>),
    /// An exact repeat of the n-th newest swap.
    SwapAgain(usize),
}

#[derive(Clone, Debug)]
pub(super) struct SwapStep {
    lock: &'static str,
    expect: Expect,
    /// As in a script; empty for a step that only looks.
    change: String,
    /// Whether the change is sent even if it does not suit what is expected, which makes the swap malformed.
    is_forced: bool,
}

#[derive(Clone, Copy, Debug)]
enum Expect {
    /// The lock as it is at the start of the round.
    Current,
    Free,
    /// What the n-th newest step that expected an open hold of this lock expected.
    Earlier(usize),
    /// The current fence with the newest swap's id. That is right if that swap retimes the lock.
    Retimed,
    /// The next fence with the newest swap's id. That is right if that swap takes the lock earlier in the round.
    JustTaken,
}

/// A limit for full batches, and the events.
pub(super) fn history(ask: impl Strategy<Value = Ask>) -> impl Strategy<Value = (usize, Vec<Event>)> {
    let cancels = prop_oneof![3 => Just(Vec::new()), 1 => prop::collection::vec(any::<Index>(), 1..3)];
    let round = (cancels, prop::collection::vec(ask, 0..6), any::<bool>());
    let event = prop_oneof![
        12 => round.prop_map(|(cancels, asks, is_refused)| Event::Round(cancels, asks, is_refused)),
        6 => Just(Event::Pass),
        1 => Just(Event::Failover),
        3 => (0_usize..8).prop_map(Event::Lag),
    ];
    (prop_oneof![Just(32_768_usize), 1_usize..400], prop::collection::vec(event, 1..60))
}

/// An acquire, release, renewal or break.
pub(super) fn lock_ask() -> impl Strategy<Value = Ask> {
    prop_oneof![
        8 => acquire_line(&["K", "K", "K", "L", "L", "M", "K+L", "L+K", "L+M", "M+K", "K+L+M"], &["-", "-", "-", "A", "B"]),
        4 => on_hold("release", &[""]),
        1 => on_hold("renew", &["ttl=1000"]),
        1 => on_hold("break", &["", "", "dead"]),
    ]
}

/// As [`lock_ask`], with pools. Sets have no owner here: a grant from a pool frees several queues at once, and then no
/// rule says which of an owner's waiters is the first to be told of their common hold.
pub(super) fn pool_ask() -> impl Strategy<Value = Ask> {
    prop_oneof![
        6 => acquire_line(&["K|L", "K|L", "L|K", "M|L", "K|L|M", "K|L|M", "M|K|L", "K|"], &["-"]),
        4 => acquire_line(&["K", "K", "L", "M"], &["-", "-", "A"]),
        3 => acquire_line(&["K+L", "L+M", "M+K", "K+L+M"], &["-"]),
        5 => on_hold("release", &[""]),
        1 => on_hold("renew", &["ttl=1000"]),
        1 => on_hold("break", &["", "", "dead"]),
    ]
}

/// Acquires that reuse a few request ids, and cancels of those.
pub(super) fn cancel_ask() -> impl Strategy<Value = Ask> {
    let id = || select(&["R", "S", "T", "U", "V", "W", "X", "Y"][..]);
    let with_id = (prop_oneof![4 => pool_ask(), 1 => job_ask()], id()).prop_map(|(ask, id)| match ask {
        Ask::Acquire(line) if !line.contains("rid=") => Ask::Acquire(format!("{line} rid={id}")),
        other => other,
    });
    let locks = select(&["K", "L", "K+L", "K|L|M", "M|L|K"][..]);
    let cancel =
        (locks, id(), prop::option::of(any::<Index>())).prop_map(|(locks, id, kept)| Ask::Cancel(locks, id, kept));
    prop_oneof![16 => with_id, 1 => swap_ask(), 2 => cancel]
}

/// Acquires with sequence numbers, pauses, resumes and resets, among all other requests.
pub(super) fn note_ask() -> impl Strategy<Value = Ask> {
    let (lock, id) = (select(&["K", "K", "L", "M"][..]), select(&["", "rid=T", "rid=U", "rid=V"][..]));
    let numbered = (select(&["K", "K", "K", "L", "K+L", "M+K"][..]), 0_u64..6, id, id_and_times())
        .prop_map(|(locks, number, id, rest)| Ask::Acquire(format!("acquire - {locks} seq={number} {rest} {id}")));
    let change = select(&["pause", "pause for=200", "pause for=600", "resume", "resume"][..]);
    prop_oneof![
        8 => numbered,
        4 => (lock.clone(), change).prop_map(|(lock, change)| Ask::Acquire(format!("note {lock} {change}"))),
        1 => (lock, select(&[0, 0, 1][..])).prop_map(|(lock, below)| Ask::Reset(lock, below)),
        3 => on_hold("release", &[""]),
        1 => select(&["T", "U", "V"][..]).prop_map(|id| Ask::Cancel("K", id, None)),
        8 => cancel_ask(),
        1 => swap_ask(),
    ]
}

/// Acquires of owners, their steps, and the ends of their holds.
pub(super) fn pipeline_ask() -> impl Strategy<Value = Ask> {
    prop_oneof![
        5 => acquire_line(&["K", "K", "L", "M", "K+L", "M+L"], &["A", "B", "C"]),
        16 => step_ask(),
        1 => on_hold("release", &[""]),
        1 => on_hold("renew", &["ttl=1000", "ttl=200"]),
    ]
}

/// Acquires of owners with and without sequence numbers, among steps, pauses and resets.
pub(super) fn build_ask() -> impl Strategy<Value = Ask> {
    let (owner, locks) = (select(&["A", "A", "B"][..]), select(&["K", "K", "K", "L", "K+L"][..]));
    let acquire = (owner, locks, prop::option::weighted(0.8, 0_u64..4), id_and_times()).prop_map(
        |(owner, locks, number, rest)| {
            let number = number.map_or_default(|number| format!("seq={number}"));
            Ask::Acquire(format!("acquire {owner} {locks} {number} {rest}"))
        },
    );
    prop_oneof![
        16 => acquire,
        8 => step_ask(),
        4 => on_hold("release", &[""]),
        2 => select(&["K", "K", "L"][..]).prop_map(|lock| Ask::Reset(lock, 0)),
        1 => select(&["note K pause for=200", "note L pause for=400"][..]).prop_map(|line| Ask::Acquire(line.to_owned())),
        1 => lock_ask(),
    ]
}

/// Acquires that join holds by owner or request id, mostly as new uses, and releases with right and wrong numbers.
pub(super) fn use_ask() -> impl Strategy<Value = Ask> {
    let acquire = prop_oneof![4 => pipeline_ask(), 2 => cancel_ask(), 1 => job_ask()];
    let acquire = (acquire, select(&["new-use", "new-use", "new-use", ""][..])).prop_map(|(ask, word)| match ask {
        Ask::Acquire(line) if line.starts_with("acquire") => Ask::Acquire(format!("{line} {word}")),
        other => other,
    });
    let by_fence = (any::<Index>(), any::<Index>(), 0..3)
        .prop_map(|(hold, step, number)| Ask::OnOwned(hold, step, format!("release #FENCE use={number}")));
    let again = select(&["A K", "B L", "- M rid=R", "- K|L rid=R", "- L period=3 rid=R"][..]);
    prop_oneof![
        8 => acquire,
        6 => again.prop_map(|line| Ask::Acquire(format!("acquire {line} new-use"))),
        3 => on_hold("release", &["", "use=1", "use=1 result=done", "use=2", "use=3"]),
        1 => by_fence,
    ]
}

/// A request about steps. Most are for a hold that exists. The others may find one that is granted in their round.
fn step_ask() -> impl Strategy<Value = Ask> {
    let id = || (0..24).prop_map(|number| format!("s{number}"));
    let ttl = || select(&["", "", "ttl=200", "ttl=400", "ttl=1000"][..]);
    let change = prop_oneof![
        8 => (id(), ttl()).prop_map(|(id, ttl)| format!("begin {id} {ttl}")),
        4 => (select(&["renew", "renew", "begin"][..]), ttl()).prop_map(|(verb, ttl)| format!("{verb} STEP {ttl}")),
        7 => select(&["end STEP", "end STEP", "release #FENCE", "release #FENCE", "release #1", "find"][..]).prop_map(str::to_owned),
        1 => (select(&["end", "renew"][..]), id()).prop_map(|(verb, id)| format!("{verb} {id}")),
    ];
    prop_oneof![
        12 => (any::<Index>(), any::<Index>(), change).prop_map(|(hold, step, change)| Ask::OnOwned(hold, step, change)),
        1 => (select(&["K A", "K B", "L A"][..]), select(&["begin", "begin", "end"][..]), id())
            .prop_map(|(hold, verb, id)| Ask::Acquire(format!("step {hold} {verb} {id}"))),
    ]
}

/// A run of a job, its end, or an operator's change.
pub(super) fn job_ask() -> impl Strategy<Value = Ask> {
    let change = (select(&["K", "K", "L", "M"][..]), select(&[0, 0, 0, 1][..]), select(&["reset", "forget"][..]));
    prop_oneof![
        6 => run_line().prop_map(Ask::Acquire),
        4 => on_hold("release", &["result=done", "result=done", "result=done", "result=failed", "result=3"]),
        1 => (run_line(), select(&["", "", "hourly", "overdue=5"][..]))
            .prop_map(|(line, more)| Ask::Acquire(format!("{} {more}", line.replace("acquire", "declare")))),
        1 => select(&["pause K", "pause L", "resume K", "resume K", "resume L"][..]).prop_map(|line| Ask::Acquire(format!("{line} -"))),
        2 => change.prop_map(|(lock, below, action)| Ask::Job(lock, below, action)),
    ]
}

/// A swap, or a repeat of one. Acquires use the request id `R` too.
pub(super) fn swap_ask() -> impl Strategy<Value = Ask> {
    let locks =
        select(&["K", "K", "K", "L", "L", "L", "M", "M", "M", "K+L", "L+K", "M+L", "K+M", "L+M+K", "K+L+M", "K+K"][..]);
    let expect = prop_oneof![
        12 => Just(Expect::Current),
        1 => Just(Expect::Free),
        1 => (0_usize..3).prop_map(Expect::Earlier),
        1 => Just(Expect::Retimed),
        1 => Just(Expect::JustTaken),
    ];
    let timed = (select(&["take", "retime", "retime"][..]), 1_u64..8, select(&["", ",label=x", ",label=y"][..]));
    let change = prop_oneof![
        1 => Just(String::new()),
        1 => Just(",end".to_owned()),
        3 => timed.prop_map(|(verb, ttl, label)| format!(",{verb}={}{label}", ttl * 200)),
    ];
    let steps = prop::collection::vec((expect, change, prop::bool::weighted(0.03)), 3);
    let id = select(&[None, None, None, None, None, Some("R"), Some("T")][..]);
    let swap = (id, locks, steps).prop_map(|(id, locks, steps)| {
        let step = |(lock, (expect, change, is_forced))| SwapStep { lock, expect, change, is_forced };
        Ask::Swap(id, locks.split('+').zip(steps).map(step).collect())
    });
    prop_oneof![5 => swap, 1 => (0_usize..4).prop_map(Ask::SwapAgain)]
}

fn on_hold(verb: &'static str, rests: &'static [&'static str]) -> impl Strategy<Value = Ask> {
    (any::<Index>(), select(rests)).prop_map(move |(index, rest)| Ask::OnHold(index, verb, rest))
}

fn acquire_line(locks: &'static [&str], owners: &'static [&str]) -> impl Strategy<Value = Ask> {
    let share =
        select(&["", "shared", "shared", "shared", "of=2", "of=4", "of=4", "of=4 permits=3", "of=8 permits=2"][..]);
    (select(locks), share, select(owners), id_and_times())
        .prop_map(|(locks, share, owner, rest)| Ask::Acquire(format!("acquire {owner} {locks} {share} {rest}")))
}

/// A success for period 61 or 62 is too far ahead of the clock during the first seconds of a history.
fn run_line() -> impl Strategy<Value = String> {
    let period = prop_oneof![20 => 0_u64..8, 1 => 61_u64..63];
    let zone =
        prop_oneof![6 => Just(""), 1 => select(&["zone=Other", "zone=Other agreeing=UTC", "agreeing=Other"][..])];
    (select(&["K", "K", "K", "L"][..]), period, zone, id_and_times())
        .prop_map(|(lock, period, zone, rest)| format!("acquire - {lock} period={period} {zone} {rest}"))
}

fn id_and_times() -> impl Strategy<Value = String> {
    let id = select(&["", "", "", "", "rid=R", "rid=S queued=600"][..]);
    (id, 1_u64..8, select(&[0, 100, 500, 1_100, 3_100][..]), select(&[0, 0, 0, 400][..]))
        .prop_map(|(id, ttl, wait, delay)| format!("{id} ttl={} wait={wait} delay={delay}", ttl * 200))
}

/// The clients of a history. They remember their swaps, for repeats and stale expectations.
#[derive(Default)]
pub(super) struct Clients {
    /// The request id and the script line of each swap, oldest first.
    swaps: Vec<(String, String)>,
    /// The lock and the expectation of each step that expected an open hold, oldest first.
    opens: Vec<(&'static str, String)>,
}

impl Clients {
    /// The script line of a request, without its number. `None` if the hold or swap that it refers to does not exist.
    pub(super) fn line(&mut self, ask: &Ask, model: &Model) -> Option<String> {
        match ask {
            Ask::Acquire(line) => Some(line.clone()),
            Ask::OnHold(index, verb, rest) => {
                let hold = model.holds.get(index.index(model.holds.len().max(1)))?;
                Some(format!("{verb} {} #{} {rest}", hold.asked.terms().locks().last()?.name(), hold.fence.0))
            }
            Ask::OnOwned(hold, step, change) => {
                let owned: Vec<_> = model.holds.iter().filter(|hold| hold.asked.owner.is_some()).collect();
                let Holder { fence, asked, pipeline, .. } = owned.get(hold.index(owned.len().max(1)))?;
                let step = pipeline.steps.keys().nth(step.index(pipeline.steps.len().max(1)));
                let change = change.replace("STEP", step.map_or("none", String::as_str));
                let change = change.replace("FENCE", &fence.0.to_string());
                let lock = asked.terms().locks().last()?.name();
                Some(format!("step {lock} {} {change}", asked.owner.as_ref()?.as_str()))
            }
            Ask::Cancel(locks, id, kept) => {
                let kept = kept.and_then(|kept| model.holds.get(kept.index(model.holds.len().max(1))));
                Some(format!("cancel {locks} rid={id} except={}", kept.map_or(0, |hold| hold.fence.0)))
            }
            Ask::Job(lock, below, action) => {
                let started = model.jobs.get(&lock_key(lock)).map_or(1, |job| job.last_start.fence.0.max(1));
                Some(format!("job {lock} #{} {action}", started - below))
            }
            Ask::Reset(lock, below) => {
                let fence = model.highest(&lock_key(lock)).map_or(1, |(_, fence)| fence.0);
                Some(format!("note {lock} reset #{}", fence - below))
            }
            Ask::Swap(id, steps) => {
                let id = id.map_or_else(|| format!("s{}", self.swaps.len()), str::to_owned);
                let steps: Vec<_> = steps.iter().map(|step| self.step(step, model)).collect();
                let line = format!("swap {id} {}", steps.join(" "));
                self.swaps.push((id, line.clone()));
                Some(line)
            }
            Ask::SwapAgain(newest) => self.swaps.iter().nth_back(*newest).map(|(_, line)| line.clone()),
        }
    }

    fn step(&mut self, SwapStep { lock, expect, change, is_forced }: &SwapStep, model: &Model) -> String {
        let current = model.standing(&lock_key(lock));
        let newest_id = self.swaps.last().map_or("none", |(id, _)| id);
        let earlier = |newest| self.opens.iter().filter(|(other, _)| other == lock).nth_back(newest);
        let expected = match (expect, &current) {
            (Expect::Free, _) => "free".to_owned(),
            (Expect::Earlier(newest), _) => earlier(*newest).map_or("taken", |(_, expected)| expected).to_owned(),
            (Expect::Retimed, Standing::Open { fence, .. }) => format!("#{}{newest_id}", fence.0),
            (Expect::JustTaken, _) => format!("#{}{newest_id}", model.fences.last.0 + 1),
            (Expect::Current | Expect::Retimed, _) => show_expected(&current),
        };
        if expected.starts_with('#') {
            self.opens.push((lock, expected.clone()));
        }
        format!("{lock},{expected}{}", if *is_forced { change.clone() } else { suitable_change(&expected, change) })
    }
}

/// A standing as a step of a script expects it.
pub(super) fn show_expected(standing: &Standing) -> String {
    match standing {
        Standing::Free => "free".to_owned(),
        Standing::Taken => "taken".to_owned(),
        Standing::Open { fence, request_id } => {
            format!("#{}{}", fence.0, request_id.as_str().rsplit(' ').next().unwrap())
        }
    }
}

/// The nearest change that is well formed: a free lock can only be taken, and a taken one only looked at.
pub(super) fn suitable_change(expected: &str, change: &str) -> String {
    match expected {
        "taken" => String::new(),
        "free" => change.replace("retime", "take").replace(",end", ""),
        _ => change.to_owned(),
    }
}
