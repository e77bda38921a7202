//! Exec's answers to a lock that is taken, alike for clusters and files.

use std::time::Duration;

use super::args::ExecArgs;
use crate::exit::{Exit, Failure, say};
use crate::text::quoted;

/// How long exec waits for a lock before it says who has it.
pub(super) const SAY_AFTER: Duration = Duration::from_secs(1);

/// Somebody else has the job.
pub(super) fn busy(args: &ExecArgs, message: &str) -> Exit {
    if !args.quiet {
        say(message);
    }
    if args.skip_ok { Exit::Done } else { Exit::Busy }
}

/// An exec around this one has the lock.
pub(super) fn nested(name: &str) -> Failure {
    Failure::usage(format!("this runs under the lock {} already, and would wait for itself", quoted(name)))
}
