//! The log lines of `--log-locks`.
//!
//! A hold has a line for each of its locks, and each line has all its labels. That is too much work for the apply step,
//! which only queues the hold. A task renders the lines on a blocking thread, in the order of the log.

use std::fmt::Write as _;
use std::sync::Arc;

use lockstead_api::rfc3339;
use lockstead_core::history::PastHold;
use lockstead_core::jobs::RunResult;
use lockstead_core::{BreakReason, Hold, KeyName, LockKey, OwnerName, WallTime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tracing::{info, warn};

use crate::host::Host;

/// The limit of the queue, in bytes of memory. Holds that don't fit get no lines.
const QUEUED_BYTES_MAX: usize = 32 << 20;
/// A hold counts once more for each group of this many locks. That bounds the time to empty the queue at a stop.
const LOCKS_PER_COPY: usize = 8;
/// The most items that are rendered in one go.
const ITEMS_AT_ONCE: usize = 256;

/// The sending end of the queue. Dropping it lets the task write what is left and end.
pub(crate) struct LockLog {
    prefixes: Arc<[String]>,
    queue: mpsc::UnboundedSender<Item>,
    room: Arc<Semaphore>,
    /// The last item is a gap, so a further gap need not be queued.
    is_in_gap: bool,
}

enum Item {
    /// A grant, with its period if it is a run of a job.
    Granted(Hold, Option<WallTime>, OwnedSemaphorePermit),
    Ended(PastHold, OwnedSemaphorePermit),
    /// Lines are missing, for this reason.
    Gap(&'static str),
}

impl LockLog {
    /// Makes the queue for the locks with these prefixes, and the task that writes its lines.
    pub(crate) fn new(host: Host, prefixes: &[String]) -> (Self, impl Future<Output = ()> + use<>) {
        let (prefixes, (queue, mut queued)) = (Arc::<[String]>::from(prefixes), mpsc::unbounded_channel());
        let room = Arc::new(Semaphore::new(QUEUED_BYTES_MAX));
        let log = Self { prefixes: Arc::clone(&prefixes), queue, room, is_in_gap: false };
        let writer = async move {
            let mut items = Vec::new();
            while queued.recv_many(&mut items, ITEMS_AT_ONCE).await > 0 {
                let (items, prefixes) = (std::mem::take(&mut items), Arc::clone(&prefixes));
                let written = host.unblock(move || items.into_iter().for_each(|item| item.write(&prefixes)));
                // This fails only if the runtime shuts down.
                let _stopping = written.await;
            }
        };
        (log, writer)
    }

    pub(super) fn granted(&mut self, hold: &Hold, period: Option<WallTime>) {
        self.add(hold, |room| Item::Granted(hold.clone(), period, room));
    }

    pub(super) fn ended(&mut self, past: &PastHold) {
        self.add(&past.hold, |room| Item::Ended(past.clone(), room));
    }

    pub(super) fn gap(&mut self, why: &'static str) {
        if !std::mem::replace(&mut self.is_in_gap, true) {
            let _stopping = self.queue.send(Item::Gap(why));
        }
    }

    fn add(&mut self, hold: &Hold, item: impl FnOnce(OwnedSemaphorePermit) -> Item) {
        let lines = logged_names(hold, &self.prefixes).count();
        if lines == 0 {
            return;
        }
        let bytes = u32::try_from(hold.memory_bytes() * lines.div_ceil(LOCKS_PER_COPY)).unwrap_or(u32::MAX);
        let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(bytes) else {
            return self.gap("they came faster than this node could write them");
        };
        self.is_in_gap = false;
        let _stopping = self.queue.send(item(room));
    }
}

impl Item {
    fn write(self, prefixes: &[String]) {
        match self {
            Self::Granted(hold, period, _room) => write_lines(&hold, period, None, prefixes),
            Self::Ended(past, _room) => {
                let period = past.details.as_ref().and_then(|details| details.period);
                write_lines(&past.hold, period, Some(&past), prefixes);
            }
            Self::Gap(why) => warn!(target: "holds", "lines about locks are missing here, because {why}"),
        }
    }
}

fn logged_names<'a>(hold: &'a Hold, prefixes: &'a [String]) -> impl Iterator<Item = &'a str> {
    let is_logged = |name: &&str| prefixes.iter().any(|prefix| name.starts_with(prefix.as_str()));
    hold.terms().locks().map(LockKey::name).filter(is_logged)
}

/// Logs a grant or an end. Both formats of the log escape strings, so users' text can't forge a line.
fn write_lines(hold: &Hold, period: Option<WallTime>, end: Option<&PastHold>, prefixes: &[String]) {
    let labels = hold.metadata.len_bytes().map(|_| labels_as_json(hold));
    let details = end.and_then(|end| end.details.as_deref());
    let (period, result) = (period.map(rfc3339), details.and_then(|details| details.result));
    let at = rfc3339(end.map_or(hold.acquired_at, |end| end.ended_at));
    for name in logged_names(hold, prefixes) {
        info!(
            target: "holds",
            lock = name,
            fence = hold.fence.0,
            owner = hold.owner.as_ref().map(OwnerName::as_str),
            key = hold.key.as_ref().map(KeyName::as_str),
            labels = labels.as_ref().map(tracing::field::display),
            at,
            held_ms = end.map(PastHold::held_ms),
            why = end.map(|end| end.ending.as_str()),
            reason = hold.break_reason().map(BreakReason::as_str),
            broken_by = details.and_then(|details| details.broken_by.as_ref()).map(KeyName::as_str),
            holder_is_dead = hold.has_dead_holder().then_some(true),
            period,
            result = result.map(RunResult::as_str),
            exit_code = result.and_then(RunResult::exit_code),
            "{}",
            if end.is_some() { "ended" } else { "granted" },
        );
    }
}

/// JSON leaves most control and direction characters as they are. They are escaped here, as the log does in strings.
fn labels_as_json(hold: &Hold) -> String {
    let json = hold.metadata.labels().into_iter().collect::<serde_json::Value>().to_string();
    let mut escaped = String::with_capacity(json.len());
    for letter in json.chars() {
        if matches!(letter, ' '..='~') || letter.escape_debug().len() == 1 {
            escaped.push(letter);
            continue;
        }
        for unit in letter.encode_utf16(&mut [0; 2]) {
            let _infallible = write!(escaped, "\\u{unit:04x}");
        }
    }
    escaped
}
