//! The signals, processes and files of this machine.
//!
//! Signals are received in two ways. [`Signals`] installs handlers, for `serve` and `dev`. [`Inbox`] blocks the signals
//! and takes them from a queue, for subcommands that have to know the sender or that start the user's command.
//! [`processes`] reads `/proc`, and [`mark`] tells which processes run under which `exec`. [`platform`] has the calls
//! that only Linux has, and their POSIX form.

mod files;
mod inbox;
pub(crate) mod mark;
mod notify;
mod parent;
pub(crate) mod platform;
pub(crate) mod processes;
mod signals;
pub(crate) mod unlocks;

pub(crate) use files::{check_can_create, further_descriptors, read_file, read_lossy};
pub(crate) use inbox::{Inbox, Received, Sender, end_by_interrupt};
pub(crate) use notify::ServiceManager;
pub(crate) use parent::after_parent;
pub(crate) use signals::{Signals, catch_for_a_node, is_ignored, listen};
