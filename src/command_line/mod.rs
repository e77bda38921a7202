//! The command line as a whole.
//!
//! [`args`] lists the subcommands, and [`help`] groups them by purpose. [`read`] parses the arguments, the environment
//! and the configuration file of `serve`, and warns of likely mistakes. [`mistakes`] prints errors and the help, and
//! [`summary`] makes the short help of `-h`. The tests in `reference.rs` generate the reference pages in docs/ from the
//! same definitions.

mod args;
mod help;
mod input;
mod mistakes;
#[cfg(test)]
mod reference;
mod summary;

#[cfg(test)]
pub(crate) use args::parse;
pub(crate) use args::{Cli, Command};
pub(crate) use help::command;
pub(crate) use input::read;
