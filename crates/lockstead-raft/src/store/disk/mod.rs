//! The log on a real disk: sled, with a journal in front of it.

pub(super) mod backlog;
pub(super) mod filler;
pub(super) mod journal;
pub(super) mod recovery;
pub(super) mod sled_file;
pub(super) mod trees;
pub(super) mod writer;
