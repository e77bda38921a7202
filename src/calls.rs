//! What the commands that call a cluster have in common.

use std::env;
use std::ffi::OsString;
use std::future::Future;
use std::io;
use std::path::Path;
use std::time::Duration;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use lockstead_client::{CallError, Client, ClientConfig, Credentials, Endpoint, Key};
use lockstead_core::ClusterId;
use nix::sys::signal::Signal::{SIGINT, SIGTERM};
use rustix::process::{Signal, getppid};
use tokio::sync::watch;

use crate::options::{duration, endpoints};
use crate::output::exit::{Exit, Failure};
use crate::output::{logging, text};
use crate::system::inbox::{Inbox, Received, Sender, end_by_interrupt};

tokio::task_local! {
    /// The first signal that asked for the end. One that comes between two calls ends the next one.
    static ASKED_TO_END: watch::Receiver<Option<Received>>;
}

/// How to reach a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Nodes {
    /// At least one.
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) access: Access,
    pub(crate) timeout: Duration,
}

/// How to reach a cluster, as given.
#[derive(Args)]
#[command(next_help_heading = "Cluster")]
struct NodesArgs {
    /// Nodes of one cluster, separated by commas. Any of them finds the leader.
    #[arg(
        long,
        env = "LOCKSTEAD_ENDPOINTS",
        value_name = "URLS",
        value_parser = endpoints::Parser(|text| Endpoint::parse_list(&text.to_string_lossy())),
        default_value = endpoints::DEFAULT
    )]
    endpoints: Vec<EndpointList>,
    #[command(flatten)]
    access: Access,
    /// Start no new request after this time, not counting the wait for a lock. If a request is still unanswered at that
    /// moment, wait up to 6s longer for its answer.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "10s")]
    timeout: Duration,
}

/// One value of `--endpoints`. With this name clap takes it for one value, not for a group of them.
type EndpointList = Vec<Endpoint>;

impl Args for Nodes {
    fn augment_args(command: Command) -> Command {
        NodesArgs::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        NodesArgs::augment_args_for_update(command)
    }
}

impl FromArgMatches for Nodes {
    fn from_arg_matches(given: &ArgMatches) -> Result<Self, clap::Error> {
        let NodesArgs { endpoints, access, timeout } = NodesArgs::from_arg_matches(given)?;
        Ok(Self { endpoints: endpoints.concat(), access, timeout })
    }

    fn update_from_arg_matches(&mut self, given: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(given).map(|nodes| *self = nodes)
    }
}

/// What a cluster with TLS wants to see. The key itself is no option: every user of the machine could read it there.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Cluster")]
pub(crate) struct Access {
    /// For https:// addresses: the file with the certificate of the cluster's CA [default: what the system trusts].
    #[arg(long, env = "LOCKSTEAD_CA", value_name = "FILE")]
    ca: Option<OsString>,
    /// The file with the key of this program. It is read again when the key is refused [default: the key in the variable `LOCKSTEAD_KEY`].
    #[arg(long, env = "LOCKSTEAD_KEY_FILE", value_name = "FILE")]
    key_file: Option<OsString>,
    /// The file with the administrator's certificate, instead of a key.
    #[arg(long, env = "LOCKSTEAD_CERT", hide_env_values = true, value_name = "FILE")]
    cert: Option<OsString>,
}

impl Access {
    /// What a client of these nodes needs.
    pub(crate) fn credentials(&self, nodes: &[Endpoint]) -> Result<Credentials, Failure> {
        let [ca, cert, key_file] = [&self.ca, &self.cert, &self.key_file].map(|file| {
            // An empty variable is as good as none.
            file.as_deref().filter(|file| !file.is_empty()).map(Path::new)
        });
        let key = match key_file {
            Some(file) => Some(Key::File(file.to_owned())),
            None => env::var("LOCKSTEAD_KEY").ok().filter(|key| !key.is_empty()).map(|key| Key::Secret(key.into())),
        };
        Credentials::read(nodes, ca, cert, key).map_err(Failure::usage)
    }
}

/// How to reach a cluster, and how to print what it answers.
#[derive(Args, Clone, Debug)]
pub(crate) struct Reach {
    #[command(flatten)]
    pub(crate) nodes: Nodes,
    /// Print the server's JSON answer unchanged, also when it is an error.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Reads the id of a cluster.
pub(crate) fn cluster_id(text: &str) -> Result<ClusterId, String> {
    text.to_ascii_lowercase().parse().map_err(|_| "allowed: 32 hex digits, as `lockstead status` shows them".to_owned())
}

/// A client of the endpoints given.
pub(crate) fn client(nodes: &Nodes) -> Result<Client, Failure> {
    let credentials = nodes.access.credentials(&nodes.endpoints)?;
    Ok(Client::new(nodes.endpoints.clone(), ClientConfig { timeout: nodes.timeout, credentials }))
}

/// Runs a command that calls a cluster.
pub(crate) fn block_on(command: impl Future<Output = Result<Exit, Failure>>) -> Result<Exit, Failure> {
    logging::start_for_a_call();
    on_this_thread(async {
        let inbox = Inbox::open([SIGINT, SIGTERM])?;
        let (end, asked_to_end) = watch::channel(None);
        tokio::spawn(async move { end.send_replace(Some(inbox.next().await)) });
        let exit = ASKED_TO_END.scope(asked_to_end.clone(), command).await.unwrap_or_else(Failure::report);
        // A caller that has sent the signal itself gets the exit code.
        let is_news_to_caller = asked_to_end.borrow().is_some_and(|it| it.sender != Sender::Process(getppid()));
        if exit == Signal::INT.into() && is_news_to_caller {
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
        failure = signal() => Err(failure),
    }
}

/// Waits until a signal has asked for the end.
pub(crate) async fn signal() -> Failure {
    let mut asked_to_end = ASKED_TO_END.with(Clone::clone);
    let received = asked_to_end.wait_for(Option::is_some).await.ok().and_then(|received| *received);
    Failure::new(received.map_or(Exit::Internal, |received| received.signal.into()), "ended by a signal")
}

/// As [`until_signal`], for a call whose refusal is printed with `--json`.
pub(crate) async fn ask<T>(reach: &Reach, call: impl Future<Output = Result<T, CallError>>) -> Result<T, Failure> {
    until_signal(async { call.await.map_err(|error| print_refusal(error, reach)) }).await
}

/// With `--json`, prints the API's answer as it came, also if it is a refusal of the request itself.
pub(crate) fn print_refusal(error: CallError, reach: &Reach) -> CallError {
    match &error {
        CallError::BadRequest(refusal) if reach.json => {
            // The exit code says it as well.
            let _unheard = text::print_line(&refusal.raw);
        }
        _ => {}
    }
    error
}

/// Prints an answer, unless a signal comes first: who reads stdout may not read on.
pub(crate) async fn print(answer: &[u8]) -> Result<(), Failure> {
    let answer = answer.to_owned();
    let printing = tokio::task::spawn_blocking(move || text::print_line(&answer));
    until_signal(async { printing.await.map_err(io::Error::other).flatten().map_err(|error| unprinted(&error)) }).await
}

/// A reader that went away is no fault: the shell sees what SIGPIPE would have shown it.
pub(crate) fn unprinted(error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::new(Exit::Signal(13), "nobody reads the answer"),
        _ => Failure::new(Exit::Internal, format!("the answer cannot be printed: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_id_is_taken_in_capitals_too() {
        let id = ClusterId(0x7b0d_00ff);
        assert_eq!((cluster_id(&id.to_string()), cluster_id(&id.to_string().to_uppercase())), (Ok(id), Ok(id)));
        assert!(cluster_id("7B0D").unwrap_err().contains("32 hex digits"));
    }
}
