//! Signal handlers.

use std::future::poll_fn;
use std::task::Poll;

use lockstead_raft::Tls;
use rustix::process::Signal as Number;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::processes::own_status;
use crate::output::{Exit, Failure};

/// A set of signals that are caught from the moment when this value is made.
pub(crate) struct Signals(Vec<(Number, Signal)>);

impl Signals {
    /// Catches SIGINT and SIGTERM.
    pub(crate) fn catch() -> Result<Self, Failure> {
        Self::catch_all([Number::INT, Number::TERM])
    }

    /// Also catches SIGHUP, which arrives when the terminal is closed.
    pub(crate) fn catch_with_hangup() -> Result<Self, Failure> {
        let (mut signals, mut hangup) = (Self::catch()?, Self::catch_unless_ignored(&[Number::HUP])?);
        signals.0.append(&mut hangup.0);
        Ok(signals)
    }

    /// Catches these signals, except those that were ignored when the process started, as SIGHUP is under `nohup`.
    fn catch_unless_ignored(numbers: &[Number]) -> Result<Self, Failure> {
        Self::catch_all(numbers.iter().copied().filter(|number| !is_ignored(*number)))
    }

    fn catch_all(numbers: impl IntoIterator<Item = Number>) -> Result<Self, Failure> {
        let caught = numbers.into_iter().map(|number| Ok((number, listen(SignalKind::from_raw(number.as_raw()))?)));
        caught.collect::<Result<_, _>>().map(Self)
    }

    /// Waits for the next signal.
    pub(crate) async fn next(&mut self) -> Number {
        poll_fn(|context| {
            let came =
                |(number, signal): &mut (Number, Signal)| signal.poll_recv(context).is_ready().then_some(*number);
            self.0.iter_mut().find_map(came).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Ends the process at the next signal, whatever it is doing.
    pub(crate) fn end_at_next(mut self) {
        tokio::spawn(async move { Exit::from(self.next().await).now() });
    }
}

/// Catches the signals that must not end a node. SIGHUP reloads its certificates. SIGXFSZ is caught so that a write
/// beyond the file size limit fails with an error.
pub(crate) fn catch_for_a_node(tls: Option<Tls>) -> Result<(), Failure> {
    let _caught_from_now_on = listen(SignalKind::from_raw(Number::XFSZ.as_raw()))?;
    let mut hangup = listen(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            if let Some(tls) = &tls {
                tls.reload();
                let result = if tls.has_refused_files() { "can't be used, see the last error" } else { "are in use" };
                tracing::info!("SIGHUP: the certificates on disk {result}. New options need a restart");
            } else {
                tracing::info!("SIGHUP is ignored: new options need a restart");
            }
        }
    });
    Ok(())
}

pub(crate) fn listen(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::new(Exit::Internal, format!("signals cannot be caught: {error}")))
}

/// Whether this process was started with the signal ignored; `false` if `/proc` doesn't say.
pub(crate) fn is_ignored(signal: Number) -> bool {
    let status = own_status();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // The lowest bit is that of signal 1.
    let bit = 1 << (signal.as_raw() - 1);
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & bit != 0)
}
