//! The signals, processes and files of this machine.
//!
//! Signals are received in two ways. [`Signals`] installs handlers, for `serve` and `dev`. [`Inbox`] blocks the signals
//! and reads them from a signalfd, for subcommands that have to know the sender or that start the user's command.
//! [`processes`] reads `/proc`, and [`mark`] tells which processes run under which `exec`.

mod files;
mod inbox;
pub(crate) mod mark;
mod parent;
pub(crate) mod processes;
mod signals;

pub(crate) use files::{read_file, read_lossy};
pub(crate) use inbox::{Inbox, Received, Sender, end_by_interrupt, let_through};
pub(crate) use parent::after_parent;
pub(crate) use signals::{Signals, catch_for_a_node, end_with_parent, is_ignored, listen};
