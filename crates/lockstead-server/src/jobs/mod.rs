//! The schedules of jobs.
//!
//! The core can't read cron expressions or time zones, so the node that gets a request does that. [`timetable`]
//! computes the periods of a schedule, and is public because the command line uses it too.

pub mod timetable;
