//! Everything that the program tells its caller: text, tables, log lines and exit codes.
//!
//! Results go to stdout. Messages ([`say`]) and log lines go to stderr through one queue, so that a slow reader never
//! blocks the program. Text that came from somebody else is escaped before it is shown. A subcommand ends with an
//! [`Exit`], or with a [`Failure`] if it has a message for the user.
//!
//! A pipe gets the lines that scripts parse. A terminal ([`Screen`]) gets a layout for people that fits its width.

mod addresses;
mod escapes;
mod exit;
mod fields;
pub(crate) mod lines;
mod listing;
pub(crate) mod logging;
mod moments;
mod raw_json;
mod screen;
pub(crate) mod stdout;
mod table;
mod text;
mod wrap;

pub(crate) use addresses::{Addresses, addresses_in, with_addresses};
pub(crate) use escapes::{escaped, quoted};
pub(crate) use exit::{Exit, Failure, say};
pub(crate) use lines::LineQueue;
pub(crate) use listing::{Cell, Column, listing};
pub(crate) use moments::{ago, from_now, in_seconds, time_until};
pub(crate) use raw_json::{raw_items, with_items};
pub(crate) use screen::{Reader, Screen, Tone, fitted, pastable};
pub(crate) use table::{facts, table};
pub(crate) use text::{counted, duration_in_words, format_duration, format_ms, shell_word};
