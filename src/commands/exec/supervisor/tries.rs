//! The loops of exec: `--retries`, `--repeat`, and the periods of a schedule.

use std::ops::ControlFlow;
use std::time::Duration;

use lockstead_client::api::rfc3339;
use rustix::process::{Signal, getppid};
use tokio::time::{Instant, sleep, sleep_until};

use super::Supervisor;
use crate::commands::exec::declare::Declaration;
use crate::commands::exec::retry::Earlier;
use crate::commands::exec::schedule::{Schedule, Turn};
use crate::output::{Exit, Failure, format_duration, quoted, say};
use crate::system::{Sender, end_by_interrupt};

/// With `--repeat`, the command is started at most this often: one that fails at once must not keep the cluster busy.
const START_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The pause before the first retry. It doubles with each further one.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_mins(5);

/// The end of one try and its retries.
enum Tried {
    /// The command has run. This is the exit of its last run.
    Ran(Exit),
    /// The command has not run, or was interrupted or has lost its lock between two runs. This is the reason.
    Refused(Exit),
}

impl Supervisor<'_> {
    pub(in crate::commands::exec) async fn run(
        mut self,
        scheduled: Option<(Schedule, Declaration<'_>)>,
    ) -> Result<Exit, Failure> {
        let exit = match scheduled {
            None => self.run_now(None).await?,
            Some((schedule, declaration)) if self.args.repeat => self.run_each_period(schedule, declaration).await,
            Some((schedule, declaration)) => self.run_present_period(&schedule, declaration).await?,
        };
        // Outside a terminal, a caller that has sent the signal itself gets the exit code.
        let is_not_from_caller = self.interruption.is_some_and(|it| it.sender != Sender::Process(getppid()));
        let had_terminal = self.terminal.as_ref().is_some_and(|terminal| terminal.was_lent.get());
        if exit == Signal::INT.into() && (is_not_from_caller || had_terminal) {
            end_by_interrupt();
        }
        Ok(exit)
    }

    /// Runs the command once, or with `--repeat` again and again.
    async fn run_now(&mut self, turn: Option<&Turn>) -> Result<Exit, Failure> {
        Ok(loop {
            let started = Instant::now();
            let exit = match self.try_with_retries(turn).await? {
                Tried::Ran(exit) => exit,
                Tried::Refused(exit) => break exit,
            };
            // A command that can't be run now can't be run a second later.
            if !self.args.repeat || self.interruption.is_some() || matches!(exit.code(), 126 | 127 | 129..=131) {
                break exit;
            }
            tokio::select! {
                () = sleep_until(started + START_INTERVAL_MIN) => {}
                exit = self.until_interrupted() => break exit,
            }
        })
    }

    /// The acquire makes the job known, so only `--overdue-after` needs a declaration.
    async fn run_present_period(
        &mut self,
        schedule: &Schedule,
        mut declaration: Declaration<'_>,
    ) -> Result<Exit, Failure> {
        if self.args.overdue_after.is_some() {
            tokio::select! {
                sent = declaration.send() => if let Err(refusal) = sent {
                    // The acquire has the last word.
                    say(&format!("warning: {}", refusal.message));
                },
                exit = self.until_interrupted() => return Ok(exit),
            }
        }
        drop(declaration);
        self.run_now(Some(&schedule.present_turn())).await
    }

    /// Tries each period once. Ends only at a signal, or at an error that the next period would have too.
    async fn run_each_period(&mut self, mut schedule: Schedule, mut declaration: Declaration<'_>) -> Exit {
        // A service manager takes exit code 143 for a failure, and nothing has failed if no command was running.
        let stopped = |exit: Exit| if exit == Signal::TERM.into() { Exit::Done } else { exit };
        if !self.args.quiet {
            say(&format!("{} {}", quoted(&self.args.name), schedule.first_run()));
        }
        // With `--catch-up` the first run begins at once, and would change the schedule before the declaration does.
        if self.args.catch_up {
            tokio::select! {
                sent = declaration.send() => if let Err(refusal) = sent {
                    return refusal.report();
                },
                exit = self.until_interrupted() => return stopped(exit),
            }
        }
        loop {
            let turn = tokio::select! {
                biased;
                exit = self.until_interrupted() => return stopped(exit),
                turn = schedule.next_turn() => turn,
                refusal = declaration.until_refused() => Err(refusal),
            };
            let turn = match self.check_inputs().and(turn) {
                Ok(turn) => turn,
                Err(failure) => return failure.report(),
            };
            let exit = match self.try_with_retries(Some(&turn)).await.unwrap_or_else(|it| Tried::Refused(it.report())) {
                Tried::Refused(exit) if self.interruption.is_some() => return stopped(exit),
                Tried::Refused(exit) if [Exit::Usage, Exit::Refused].map(Exit::code).contains(&exit.code()) => {
                    return exit;
                }
                Tried::Refused(exit) if exit.code() == Exit::Busy.code() => continue,
                Tried::Ran(exit) if exit.code() != 0 && self.interruption.is_none() => {
                    if let Some(why) = self.inputs.obstacle_to_retry() {
                        return Failure::new(exit, format!("the run has failed, and --repeat ends: {why}")).report();
                    }
                    exit
                }
                Tried::Ran(exit) | Tried::Refused(exit) => exit,
            };
            if self.interruption.is_some() {
                return exit;
            }
            if let Err(used_up) = self.check_inputs() {
                return used_up.report();
            }
            if exit.code() != 0 {
                let (period, code) = (rfc3339(turn.at), exit.code());
                say(&format!(
                    "the try for the period {period} ended with exit code {code}: going on with the next period"
                ));
            }
        }
    }

    /// Fails if further periods would be recorded for runs without their input.
    fn check_inputs(&self) -> Result<(), Failure> {
        self.inputs.used_up().map_or(Ok(()), |why| Err(Failure::usage(why)))
    }

    /// Takes the lock and runs the command. After a failure it does both again, as often as `--retries` allows. The lock is
    /// free during each pause, so the failure is on record, and a host that waits may run the job meanwhile.
    async fn try_with_retries(&mut self, turn: Option<&Turn>) -> Result<Tried, Failure> {
        let (mut pause, retries) = (RETRY_PAUSE_MIN, self.args.retries);
        let mut earlier = Earlier::default();
        let mut ran = match self.take_lock(turn, &earlier).await? {
            ControlFlow::Continue(lock) => {
                earlier.add(&lock.name, lock.fence);
                self.run_job(lock, 0).await?
            }
            ControlFlow::Break(exit) => return Ok(Tried::Refused(exit)),
        };
        for retry in 1..=retries {
            if !ran.wants_retry {
                break;
            }
            let failed = format!("the command failed with exit code {}", ran.exit.code());
            if let Some(why) = self.inputs.obstacle_to_retry() {
                say(&format!("{failed}, and is not retried: {why}"));
                break;
            }
            if turn.is_some_and(|turn| !turn.allows_retry_after(pause)) {
                say(&format!("{failed}, and it is too late in its period for a retry"));
                break;
            }
            say(&format!("{failed}: retry {retry} of {retries} in {}", format_duration(pause)));
            tokio::select! {
                () = sleep(pause) => pause = RETRY_PAUSE_MAX.min(pause * 2),
                signal = self.until_interrupted() => return Ok(Tried::Refused(signal)),
            }
            match self.take_lock(turn, &earlier).await.unwrap_or_else(|failure| ControlFlow::Break(failure.report())) {
                ControlFlow::Continue(lock) => {
                    earlier.add(&lock.name, lock.fence);
                    ran = self.run_job(lock, retry).await?;
                }
                ControlFlow::Break(signal) if self.interruption.is_some() => return Ok(Tried::Refused(signal)),
                // The cluster may be back for the next retry.
                ControlFlow::Break(refusal) if refusal.code() == Exit::Unavailable.code() => {}
                // The hold of `--owner` has ended.
                ControlFlow::Break(lost) if lost.code() == Exit::Lost.code() => return Ok(Tried::Refused(lost)),
                ControlFlow::Break(_) => break,
            }
        }
        Ok(Tried::Ran(ran.exit))
    }
}
