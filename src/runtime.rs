//! What the commands that call a cluster have in common.

use std::future::Future;
use std::io;

use lockstead_client::CallError;
use nix::sys::signal::Signal::{SIGINT, SIGTERM};
use rustix::process::{Signal, getppid};
use serde::Serialize;
use tokio::sync::watch;

use crate::options::ApiArgs;
use crate::output::{Exit, Failure, logging, stdout};
use crate::system::{Inbox, Received, Sender, end_by_interrupt};

tokio::task_local! {
    /// The first signal that asked for the end. One that comes between two calls ends the next one.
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

/// Runs a command on the main thread alone: the kernel ends children together with the thread that started them.
pub(crate) fn on_this_thread(command: impl Future<Output = Result<Exit, Failure>>) -> Result<Exit, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::new(Exit::Internal, error))?;
    let exit = runtime.block_on(command);
    // A name look-up may still block a thread; nobody waits for it.
    runtime.shutdown_background();
    exit
}

/// A call, unless a signal comes first: then the call is dropped, which withdraws it.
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

/// As [`until_signal`], for a call whose refusal is printed with `--json`.
pub(crate) async fn ask<T>(api: &ApiArgs, call: impl Future<Output = Result<T, CallError>>) -> Result<T, Failure> {
    until_signal(async { call.await.map_err(|error| print_refusal(error, api)) }).await
}

/// With `--json`, prints the API's answer as it came, also if it is a refusal of the request itself.
pub(crate) fn print_refusal(error: CallError, api: &ApiArgs) -> CallError {
    match &error {
        CallError::BadRequest(refusal) if api.json => {
            // The exit code says it as well.
            let _unheard = stdout::print_line(&refusal.raw);
        }
        _ => {}
    }
    error
}

/// Prints an answer, unless a signal comes first: who reads stdout may not read on.
pub(crate) async fn print(answer: &[u8]) -> Result<(), Failure> {
    let answer = answer.to_owned();
    let printing = tokio::task::spawn_blocking(move || stdout::print_line(&answer));
    until_signal(async { printing.await.map_err(io::Error::other).flatten().map_err(|error| print_failure(&error)) })
        .await
}

/// Prints a value as one line of JSON.
pub(crate) async fn print_json(answer: &impl Serialize) -> Result<(), Failure> {
    print(&serde_json::to_vec(answer).map_err(|error| Failure::new(Exit::Internal, error))?).await
}

/// A reader that went away is no fault: the shell sees what SIGPIPE would have shown it.
pub(crate) fn print_failure(error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::new(Exit::Signal(13), "nobody reads the answer"),
        _ => Failure::new(Exit::Internal, format!("the answer cannot be printed: {error}")),
    }
}
