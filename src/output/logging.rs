//! Where log lines go: to stderr, and nothing waits until they are there.

use std::io::{self, IsTerminal};
use std::sync::LazyLock;

use clap::ValueEnum;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::SubscriberBuilder;
use tracing_subscriber::fmt::format::{DefaultFields, Format};

use super::lines::LineQueue;

/// All that this process writes to stderr goes through here: whoever writes there directly may wait for ever.
pub(crate) static STDERR: LazyLock<LineQueue> = LazyLock::new(|| LineQueue::to(io::stderr()));

/// For whom log lines are written.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum LogFormat {
    /// People.
    Text,
    /// Programs.
    Json,
}

/// A node logs to stderr.
pub(crate) fn start_for_a_node(format: LogFormat, filter: EnvFilter) {
    let builder = to_stderr(filter);
    match format {
        LogFormat::Text => builder.init(),
        LogFormat::Json => builder.json().init(),
    }
    // All that comes by way of `log` is sled's, which writes keys and values, and so tokens, at the levels below.
    log::set_max_level(log::max_level().min(log::LevelFilter::Warn));
}

/// A command says on stderr, in one short line, why it takes long.
pub(crate) fn start_for_a_client() {
    // `exec` says by itself that its lock is lost, or that its schedule looks wrong.
    let filter = EnvFilter::new("warn,lockstead_client::hold=off,lockstead_client::schedule=off");
    to_stderr(filter).without_time().with_target(false).init();
}

fn to_stderr(filter: EnvFilter) -> SubscriberBuilder<DefaultFields, Format, EnvFilter, fn() -> &'static LineQueue> {
    let stderr: fn() -> &'static LineQueue = || &STDERR;
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(stderr)
        .with_ansi(io::stderr().is_terminal())
        // It would say them on stderr by itself, and end the process if that fails.
        .log_internal_errors(false)
}
