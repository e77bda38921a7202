//! Text, log lines and exit codes.

pub(crate) mod exit;
pub(crate) mod lines;
pub(crate) mod logging;
pub(crate) mod stdout;
pub(crate) mod table;
pub(crate) mod text;
