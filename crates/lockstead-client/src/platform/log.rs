//! The queue for the log events of background tasks.
//!
//! A subscriber may block, as on a full pipe. That would stop a renewer, and the other tasks of its thread. So these
//! events are logged by a thread that exists only while some wait.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use tracing::level_filters::LevelFilter;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Level, Span, dispatcher};

/// Further events are dropped while so many wait.
const QUEUE_LEN_MAX: usize = 10_000;
/// It is short, because during an exit the other threads work on, even if their lock is lost.
const FLUSH_TIME_MAX: Duration = Duration::from_millis(100);

static QUEUE: Mutex<Queue> = Mutex::new(Queue { events: VecDeque::new(), has_writer: false });
static WRITER_HAS_ENDED: Condvar = Condvar::new();

thread_local! {
    static FLUSH: Flush = const { Flush };
}

type Event = Box<dyn FnOnce() + Send>;

struct Queue {
    events: VecDeque<Event>,
    has_writer: bool,
}

/// Waits briefly for the writer when it is dropped. Rust has no other hook for the exit.
struct Flush;

/// Runs `log`, which logs one warning, in the writer's thread. It keeps the caller's subscriber and span.
pub(crate) fn warn_later(log: impl FnOnce() + Send + 'static) {
    later(Level::WARN, log);
}

/// The same for an event of the level debug.
pub(crate) fn debug_later(log: impl FnOnce() + Send + 'static) {
    later(Level::DEBUG, log);
}

fn later(level: Level, log: impl FnOnce() + Send + 'static) {
    let subscriber = dispatcher::get_default(Dispatch::clone);
    // As long as nobody sets a subscriber, `tracing` may pass events to the crate `log`, whose logger can block too.
    let may_reach_logger = level == Level::WARN && subscriber.is::<NoSubscriber>();
    if level > LevelFilter::current() && !may_reach_logger {
        return log();
    }
    flush_when_this_thread_ends();
    let span = Span::current();
    let event: Event = if may_reach_logger {
        Box::new(log)
    } else {
        Box::new(move || dispatcher::with_default(&subscriber, || span.in_scope(log)))
    };
    let mut queue = queue();
    if queue.events.len() < QUEUE_LEN_MAX {
        queue.events.push_back(event);
    }
    if !queue.has_writer {
        // If no thread can be started, the next event tries again.
        queue.has_writer = thread::Builder::new().name("lockstead-log".to_owned()).spawn(write_all).is_ok();
    }
}

/// Makes the end of the calling thread wait briefly for queued events, because the program may end with it.
pub(crate) fn flush_when_this_thread_ends() {
    let _is_ending_already = FLUSH.try_with(|_| {});
}

fn write_all() {
    while let Some(event) = next() {
        let _a_panic_costs_one_event = catch_unwind(AssertUnwindSafe(event));
    }
    WRITER_HAS_ENDED.notify_all();
}

/// If this returns `None`, the writer must end.
fn next() -> Option<Event> {
    let mut queue = queue();
    queue.has_writer = !queue.events.is_empty();
    queue.events.pop_front()
}

fn queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for Flush {
    fn drop(&mut self) {
        drop(WRITER_HAS_ENDED.wait_timeout_while(queue(), FLUSH_TIME_MAX, |queue| queue.has_writer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_leaves_its_thread_even_without_a_subscriber() {
        let (sender, logged_by) = std::sync::mpsc::channel();
        warn_later(move || sender.send(thread::current().id()).unwrap());
        assert_ne!(logged_by.recv().unwrap(), thread::current().id());
    }

    #[test]
    fn a_stalled_log_delays_the_end_of_a_thread_by_less_than_a_second() {
        let (_stalls_until_dropped, stall) = std::sync::mpsc::channel::<()>();
        warn_later(move || assert!(stall.recv().is_err()));

        // A busy machine can only lengthen a wait, so one short wait is proof enough.
        let has_ended_soon = (0..30).any(|_| {
            let started = tokio::time::Instant::now();
            thread::spawn(flush_when_this_thread_ends).join().unwrap();
            started.elapsed() < Duration::from_secs(1)
        });
        assert!(has_ended_soon);
    }
}
