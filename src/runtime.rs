//! The runtime of the subcommands that send requests to a cluster.
//!
//! [`block_on`] runs such a subcommand and listens for SIGINT and SIGTERM. Inside it, [`ask`], [`until_signal`] and
//! [`print()`] end early when one of these signals arrives.

use std::future::Future;
use std::io;

use lockstead_client::CallError;
use nix::sys::signal::Signal::{SIGINT, SIGTERM};
use rustix::process::{Signal, getppid};
use serde::Serialize;
use tokio::sync::watch;

use crate::options::ApiArgs;
use crate::output::{Exit, Failure, fitted, logging, stdout};
use crate::system::{Inbox, Received, Sender, end_by_interrupt};

/// The exit code of SIGPIPE.
const CLOSED_PIPE: Exit = Exit::Signal(13);

tokio::task_local! {
    /// The first SIGINT or SIGTERM. It stays set, so a signal that arrives between two requests ends the second one.
    static ASKED_TO_END: watch::Receiver<Option<Received>>;
}

/// Runs a command that calls a cluster.
pub(crate) fn block_on(command: impl Future<Output = Result<Exit, Failure>>) -> Result<Exit, Failure> {
    logging::start_for_a_client();
    on_this_thread(async {
        let inbox = Inbox::open([SIGINT, SIGTERM])?;
        let (end, asked_to_end) = watch::channel(None);
        tokio::spawn(async move { end.send_replace(Some(inbox.next().await)) });
        let exit = ASKED_TO_END.scope(asked_to_end.clone(), command).await.unwrap_or_else(Failure::report);
        // A caller that has sent the signal itself gets the exit code.
        let is_not_from_caller = asked_to_end.borrow().is_some_and(|it| it.sender != Sender::Process(getppid()));
        if exit == Signal::INT.into() && is_not_from_caller {
            end_by_interrupt();
        }
        Ok(exit)
    })
}

/// Runs a command on the main thread only. The kernel sends a child its parent-death signal when the thread that
/// started it ends, so children must not be started from a worker thread.
pub(crate) fn on_this_thread(command: impl Future<Output = Result<Exit, Failure>>) -> Result<Exit, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::new(Exit::Internal, error))?;
    let exit = runtime.block_on(command);
    // A DNS lookup may still block a thread, and the exit must not wait for it.
    runtime.shutdown_background();
    exit
}

/// Awaits a request, unless a signal arrives first. Then the request is dropped, which withdraws it.
pub(crate) async fn until_signal<T, E: Into<Failure>>(call: impl Future<Output = Result<T, E>>) -> Result<T, Failure> {
    tokio::select! {
        biased;
        outcome = call => outcome.map_err(Into::into),
        failure = interrupted() => Err(failure),
    }
}

/// Waits until a signal has asked for the end.
pub(crate) async fn interrupted() -> Failure {
    let mut asked_to_end = ASKED_TO_END.with(Clone::clone);
    let received = asked_to_end.wait_for(Option::is_some).await.ok().and_then(|received| *received);
    Failure::new(received.map_or(Exit::Internal, |received| received.signal.into()), "ended by a signal")
}

/// As [`until_signal`], and with `--json` it also prints the response to a request that the node rejects.
pub(crate) async fn ask<T>(api: &ApiArgs, call: impl Future<Output = Result<T, CallError>>) -> Result<T, Failure> {
    until_signal(async { call.await.map_err(|error| print_refusal(error, api)) }).await
}

/// With `--json`, prints the body of an error response unchanged. Returns the error.
pub(crate) fn print_refusal(error: CallError, api: &ApiArgs) -> CallError {
    match &error {
        CallError::BadRequest(refusal) if api.json => {
            // If the body can't be printed, the exit code still reports the error.
            let _unheard = stdout::print_line(&refusal.raw);
        }
        _ => {}
    }
    error
}

/// Prints a line on stdout, unless a signal arrives first. The write blocks if the reader of stdout has stopped
/// reading.
pub(crate) async fn print(answer: &[u8]) -> Result<(), Failure> {
    let answer = answer.to_owned();
    let printing = tokio::task::spawn_blocking(move || stdout::print_line(&answer));
    until_signal(async { printing.await.map_err(io::Error::other).flatten().map_err(|error| print_failure(&error)) })
        .await
}

/// As [`print()`], for a token or a key that is shown only once. So a reader that has left is worth a message.
pub(crate) async fn print_secret(answer: &[u8]) -> Result<(), Failure> {
    print(answer).await.map_err(|failure| match failure.exit {
        CLOSED_PIPE => Failure::new(CLOSED_PIPE, "nobody reads the answer"),
        _ => failure,
    })
}

/// Prints text for people. Long lines are broken if stdout is a terminal.
pub(crate) async fn print_text(text: &str) -> Result<(), Failure> {
    print(fitted(text).as_bytes()).await
}

/// Prints a value as one line of JSON.
pub(crate) async fn print_json(answer: &impl Serialize) -> Result<(), Failure> {
    print(&serde_json::to_vec(answer).map_err(|error| Failure::new(Exit::Internal, error))?).await
}

/// The failure for a write to stdout. A reader may leave early, as `head` does, so a closed pipe gets no message.
pub(crate) fn print_failure(error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::new(CLOSED_PIPE, ""),
        _ => Failure::new(Exit::Internal, format!("the answer cannot be printed: {error}")),
    }
}
