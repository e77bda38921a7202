//! The holders of locks, in words.

pub(crate) mod file_locks;
pub(crate) mod labels;
pub(crate) mod refusal;
pub(crate) mod sharing;
