//! Descriptions of the holders and waiters of locks, worded alike in every subcommand.
//!
//! [`labels`] makes the labels that identify this program's own holds, and turns those of other holds into words.
//! [`sharing`] describes the terms of a hold, [`file_locks`] the holder of a file lock, and [`refused_line`] a refusal.
//! [`foreign`] recognises Terraform and Redis clients, and [`details`] lays out all of this for a terminal.

pub(crate) mod details;
pub(crate) mod file_locks;
mod foreign;
pub(crate) mod labels;
mod refusal;
pub(crate) mod sharing;

pub(crate) use refusal::{none_is_free, refused_line};
