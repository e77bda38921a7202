//! The schedules of jobs.
//!
//! The core can't read cron expressions or time zones, so the node that gets a request does that. [`timetable`]
//! computes the periods of a schedule, and is public because the command line uses it too. `zones` checks a time zone
//! that a client has guessed, and `doubts` finds expressions that don't mean what they say. `overdue` caches the
//! times at which jobs become overdue, and `missed` finds the periods without a run.

mod doubts;
pub(crate) mod missed;
pub(crate) mod overdue;
pub mod timetable;
mod zones;
