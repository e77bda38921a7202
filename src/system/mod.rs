//! Signals and processes.

pub(crate) mod files;
pub(crate) mod inbox;
pub(crate) mod mark;
pub(crate) mod processes;
pub(crate) mod signals;
