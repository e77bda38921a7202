//! The record of a run: its true time, its lines, its counts of rare paths, and its first violation.
//!
//! A run has one thread, and the record belongs to that thread. So the nodes' log lines and panics find it too.

use std::cell::RefCell;
use std::fmt::{self, Write as _};
use std::sync::Once;

use lockstead_core::LockKey;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

use crate::report::{Line, Rule, Topic, Violation};
use crate::tally::{Rare, Tally};

/// Names further log lines of the nodes for the trace, as `RUST_LOG` does. Those of openraft show the real time.
const LOG_VARIABLE: &str = "LOCKSTEAD_SIM_LOG";
const LINES_AT_ONCE_MAX: usize = 100_000;

#[derive(Default)]
pub(crate) struct Record {
    pub(crate) now_ms: u64,
    /// The machine whose process is running, or 0.
    machine: usize,
    pub(crate) lines: Vec<Line>,
    pub(crate) tally: Tally,
    pub(crate) violation: Option<Violation>,
}

thread_local! {
    static RECORD: RefCell<Option<Record>> = const { RefCell::new(None) };
}

/// Begins this thread's record.
pub(crate) fn begin() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(install);
    RECORD.set(Some(Record::default()));
}

/// Ends this thread's record. Whatever is noted afterwards is dropped.
pub(crate) fn end() -> Record {
    RECORD.take().unwrap_or_default()
}

fn with<T>(change: impl FnOnce(&mut Record) -> T) -> Option<T> {
    RECORD.try_with(|record| record.try_borrow_mut().ok()?.as_mut().map(change)).ok().flatten()
}

/// The true time, in milliseconds since the run began.
pub(crate) fn now() -> u64 {
    with(|record| record.now_ms).unwrap_or(0)
}

pub(crate) fn advance() {
    with(|record| record.now_ms += 1);
}

/// Says whose log lines follow.
pub(crate) fn enter(machine: usize) {
    with(|record| record.machine = machine);
}

/// # Panics
/// If one millisecond has so many lines that a task must be in an endless loop. The panic ends that task.
pub(crate) fn note(topic: Topic, text: String) {
    let spins = with(|record| {
        record.lines.push(Line { at_ms: record.now_ms, topic, text });
        record.lines.iter().nth_back(LINES_AT_ONCE_MAX).is_some_and(|line| line.at_ms == record.now_ms)
    });
    assert!(spins != Some(true), "a task spins, and never lets time pass");
}

/// Whether a line so far is like this.
pub(crate) fn has_line(is_so: impl Fn(&str) -> bool) -> bool {
    with(|record| record.lines.iter().any(|line| is_so(&line.text))) == Some(true)
}

pub(crate) fn count(path: Rare) {
    with(|record| record.tally.count(path));
}

/// Ends the run, unless an earlier violation has.
pub(crate) fn fail(rule: Rule, lock: Option<&LockKey>, text: String) {
    with(|record| {
        record.violation.get_or_insert(Violation { at_ms: record.now_ms, rule, lock: lock.cloned(), text });
    });
}

pub(crate) fn has_failed() -> bool {
    with(|record| record.violation.is_some()).unwrap_or(true)
}

pub(crate) fn further_targets() -> Result<Targets, String> {
    let Some(text) = std::env::var_os(LOG_VARIABLE).filter(|text| !text.is_empty()) else { return Ok(Targets::new()) };
    text.to_string_lossy().parse().map_err(|why| format!("{LOG_VARIABLE} must be like lockstead_raft=debug: {why}"))
}

fn install() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match with(|record| record.machine) {
        Some(0) => fail(Rule::NoPanic, None, format!("the simulator {panic}")),
        Some(machine) => fail(Rule::NoPanic, None, format!("m{machine} {panic}")),
        None => usual(panic),
    }));
    let targets = Targets::new()
        .with_target("lockstead_raft", Level::INFO)
        .with_target("lockstead_raft::locks::leader::task", Level::DEBUG)
        .with_target("lockstead_sim_client", Level::DEBUG)
        .with_targets(further_targets().unwrap_or_default());
    let subscriber = tracing_subscriber::registry().with(targets).with(NodeLog);
    tracing::subscriber::set_global_default(subscriber).expect("nothing else in this process takes log lines");
}

/// Puts the nodes' log lines into the record.
struct NodeLog;

impl<S: Subscriber> Layer<S> for NodeLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // The tasks of a process that has ended are dropped in no fixed order, and a dead process writes no log.
        let Some(machine @ 1..) = with(|record| record.machine) else { return };
        let mut fields = Fields(String::new());
        event.record(&mut fields);
        let text = fields.0;
        // A refused batch leaves nothing else behind.
        if text.contains("a batch was refused") {
            count(Rare::RefusedBatch);
        }
        let is_of_node = !event.metadata().target().starts_with("lockstead_sim_client");
        let topic = if is_of_node && *event.metadata().level() <= Level::INFO { Topic::Cluster } else { Topic::Other };
        note(topic, format!("m{machine}:{text}"));
    }
}

struct Fields(String);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let written = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
        written.expect("a string takes every write");
    }
}
