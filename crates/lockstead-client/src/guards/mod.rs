//! Guards and their renewals.
//!
//! A [`guard`] is what the program has, and a [`hold`] is the lock behind it. A [`renewer`] keeps many holds in its
//! [`timetable`], and sends those that are due as a group of [`renewals`].

pub(crate) mod guard;
pub(crate) mod hold;
pub(crate) mod keep;
pub(crate) mod renewals;
pub(crate) mod renewer;
pub(crate) mod timetable;
