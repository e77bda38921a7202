//! The setup of logging. Log lines go to stderr through a queue, so logging never blocks.

use std::io::{self, Write};
use std::sync::LazyLock;

use clap::ValueEnum;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::SubscriberBuilder;
use tracing_subscriber::fmt::format::{DefaultFields, Format};

use super::escapes::requoted;
use super::lines::LineQueue;
use super::screen::{Reader, Screen};

/// The queue for everything that this process writes to stderr. A direct write could block for ever.
pub(crate) static STDERR: LazyLock<LineQueue> = LazyLock::new(|| LineQueue::to(io::stderr()));

/// [`STDERR`], if anything has used it. A command that has said nothing need not start its thread only to exit.
pub(crate) fn stderr_if_used() -> Option<&'static LineQueue> {
    LazyLock::get(&STDERR)
}

/// For whom log lines are written.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum LogFormat {
    /// People.
    Text,
    /// Programs.
    Json,
}

/// Starts logging for a node.
pub(crate) fn start_for_a_node(format: LogFormat, filter: EnvFilter) {
    let builder = to_stderr(filter);
    match format {
        LogFormat::Text => builder.init(),
        LogFormat::Json => builder.json().init(),
    }
    // Only sled logs through the `log` crate. Below `warn` it logs keys and values, which contain lock tokens.
    log::set_max_level(log::max_level().min(log::LevelFilter::Warn));
}

/// Starts logging for a subcommand that is a client. It shows only warnings, such as why a request takes long.
pub(crate) fn start_for_a_client() {
    // `exec` says by itself that its lock is lost, or that its schedule looks wrong.
    let filter = EnvFilter::new(
        "warn,lockstead_client::renewer::hold=off,lockstead_client::renewer::renewer=off,\
         lockstead_client::guard::end=off,lockstead_client::protocol::schedule=off",
    );
    to_stderr(filter).without_time().with_target(false).with_writer(|| Wrapping).init();
}

/// A writer to [`STDERR`] that adapts names and long lines to its reader. The log formatter writes whole lines.
struct Wrapping;

impl Write for Wrapping {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = requoted(&String::from_utf8_lossy(line), Reader::of_messages());
        STDERR.put(Screen::of_stderr().map(|screen| screen.wrap(&text)).unwrap_or(text).into_bytes());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn to_stderr(filter: EnvFilter) -> SubscriberBuilder<DefaultFields, Format, EnvFilter, fn() -> &'static LineQueue> {
    let stderr: fn() -> &'static LineQueue = || &STDERR;
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(stderr)
        .with_ansi(Screen::of_stderr().is_some_and(|screen| screen.has_colour))
        // The subscriber would print its own errors directly to stderr, and panic if that fails.
        .log_internal_errors(false)
}
