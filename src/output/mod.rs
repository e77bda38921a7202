//! Everything that the program tells its caller: text, tables, log lines and exit codes.
//!
//! Results go to stdout. Messages ([`say`]) and log lines go to stderr through one queue, so that a slow reader never
//! blocks the program. Text that came from somebody else is escaped before it is shown. A subcommand ends with an
//! [`Exit`], or with a [`Failure`] if it has a message for the user.

mod addresses;
mod exit;
mod lines;
pub(crate) mod logging;
pub(crate) mod stdout;
mod table;
mod text;

pub(crate) use addresses::{Addresses, addresses_in, with_addresses};
pub(crate) use exit::{Exit, Failure, say};
pub(crate) use lines::LineQueue;
pub(crate) use table::table;
pub(crate) use text::{escaped, format_duration, format_ms, quoted, shell_word};
