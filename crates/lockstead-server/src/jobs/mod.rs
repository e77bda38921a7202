//! Scheduled jobs.

pub(crate) mod scheduled;
pub mod timetable;
