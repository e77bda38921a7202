//! A piece of work: a command, a script or a transaction. It takes effect at once, or not at all.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use lockstead_core::LockKey;
use lockstead_core::swap::{Change, Standing, Step};
use tokio::sync::OwnedSemaphorePermit;

use super::budgets::Budgets;
use super::channels;
use super::command::{Command, Kind, integer};
use super::draft::Draft;
use super::failure::Failure;
use super::key::Key;
use super::resp::Reply;
use super::scripts::{Invocation, Scripts};
use crate::unsent::SHORT_BYTES_MAX;

/// The size limit for the reply of a transaction.
const REPLY_BYTES_MAX: usize = 4 << 20;

pub(super) enum Work {
    One(Call),
    /// The calls between `MULTI` and `EXEC`, and the watched locks as `WATCH` found them.
    Transaction(Vec<Call>, Vec<(LockKey, Standing)>),
}

pub(super) enum Call {
    /// A command, and its database.
    Command(u8, Command),
    /// A script, and the database in which it starts.
    Script(u8, Arc<Invocation>),
    /// A call whose reply depends on no key.
    Answered(Reply),
}

/// The result of a piece of work, if its locks are as in its draft.
pub(super) struct Evaluated {
    /// `None` if the work was not run, because its locks should be read first.
    pub(super) reply: Option<Reply>,
    pub(super) draft: Draft,
    /// The steps of the swap that makes the reply true.
    pub(super) steps: Vec<Step>,
    /// A transaction needs it for a long reply.
    _permit: Option<OwnedSemaphorePermit>,
}

impl Call {
    /// A command as a call. `None` if only a session can run it.
    pub(super) fn new(database: u8, command: &Command, scripts: &Scripts) -> Option<Self> {
        let call = match command.kind() {
            Ok(Kind::OnDraft(_)) if command.name != "select" => Ok(Self::Command(database, command.clone())),
            Ok(Kind::Script) => invocation(command, scripts).map(|script| Self::Script(database, Arc::new(script))),
            _ => return None,
        };
        Some(call.unwrap_or_else(|failure| Self::Answered(Reply::Error(failure))))
    }

    /// The keys that it names.
    pub(super) fn keys(&self) -> Vec<&[u8]> {
        match self {
            Self::Command(_, command) => command.keys().collect(),
            Self::Script(_, invocation) => invocation.keys.iter().map(Vec::as_slice).collect(),
            Self::Answered(_) => Vec::new(),
        }
    }

    /// Runs it. After an error, the draft may have some of its changes.
    async fn run(&self, draft: &mut Draft, scripts: &Scripts) -> Result<Reply, Failure> {
        match self {
            Self::Command(database, command) => {
                draft.database = *database;
                draft.run(command)
            }
            Self::Script(database, invocation) => {
                draft.database = *database;
                scripts.evaluate(invocation, draft).await
            }
            Self::Answered(Reply::Error(failure)) => Err(failure.clone()),
            Self::Answered(reply) => Ok(reply.clone()),
        }
    }
}

fn invocation(command: &Command, scripts: &Scripts) -> Result<Invocation, Failure> {
    let [script, count, rest @ ..] = &command.arguments[..] else {
        return Err(Failure::wrong_arguments(&command.name));
    };
    let split = usize::try_from(integer(count)?).ok().and_then(|count| rest.split_at_checked(count));
    let (keys, arguments) =
        split.ok_or_else(|| Failure::general("the number of keys must be from 0 to the number of arguments"))?;
    keys.iter().try_for_each(|key| channels::check_object(key))?;
    let script =
        if command.name == "eval" { scripts.load(script)?.0 } else { scripts.find(script).ok_or(Failure::NoScript)? };
    Ok(Invocation { script, keys: keys.to_vec(), arguments: arguments.to_vec() })
}

impl Work {
    pub(super) fn is_script(&self) -> bool {
        matches!(self, Self::One(Call::Script(..)))
    }

    pub(super) async fn evaluate(&self, mut draft: Draft, scripts: &Scripts, budgets: &Budgets) -> Evaluated {
        if let Some(draft) = self.to_read_first(&draft) {
            return Evaluated::unchanged(None, draft);
        }
        let reply = match self {
            Self::One(call) => call.run(&mut draft, scripts).await.map(|reply| (reply, None)),
            Self::Transaction(calls, watched) => {
                Box::pin(run_transaction(calls, watched, &mut draft, scripts, budgets)).await
            }
        };
        match reply.and_then(|reply| Ok((reply, draft.steps()?))) {
            Ok(((reply, permit), steps)) => {
                if let Self::One(Call::Script(_, invocation)) = self
                    && steps.iter().any(|step| matches!(step.change, Some(Change::Take(..))))
                {
                    invocation.script.is_worth_a_guess.store(true, Ordering::Relaxed);
                }
                Evaluated { reply: Some(reply), draft, steps, _permit: permit }
            }
            Err(failure) => Evaluated::unchanged(Some(Reply::Error(failure)), draft),
        }
    }

    /// A draft with the keys of a script that probably renews or releases them, if nothing is known about them yet.
    fn to_read_first(&self, draft: &Draft) -> Option<Draft> {
        let Self::One(Call::Script(database, invocation)) = self else { return None };
        // The first run shows whether a script takes locks, even if it never gets one.
        let is_first_run = !invocation.script.has_run.swap(true, Ordering::Relaxed);
        if is_first_run || invocation.script.is_worth_a_guess.load(Ordering::Relaxed) {
            return None;
        }
        let mut draft = draft.clone();
        draft.database = *database;
        (draft.include(invocation.locks()).is_ok() && draft.has_guess()).then_some(draft)
    }
}

/// Runs a transaction. If its reply turns out to be long, it starts again once it has a permit. So it keeps no reply in
/// memory while it waits for that.
async fn run_transaction(
    calls: &[Call],
    watched: &[(LockKey, Standing)],
    draft: &mut Draft,
    scripts: &Scripts,
    budgets: &Budgets,
) -> Result<(Reply, Option<OwnedSemaphorePermit>), Failure> {
    let mut is_unchanged = true;
    for (lock, standing) in watched {
        is_unchanged &= draft.lock(lock.clone())?.found.standing == *standing;
    }
    if !is_unchanged {
        return Ok((Reply::NilArray, None));
    }
    if let Some(reply) = run_calls(calls, draft, scripts, SHORT_BYTES_MAX).await? {
        return Ok((reply, None));
    }
    draft.roll_back(&[]);
    let permit = budgets.long_reply_permit().await?;
    let reply = run_calls(calls, draft, scripts, REPLY_BYTES_MAX).await?;
    Ok((reply.ok_or_else(|| Failure::refused("the reply of a transaction has at most 4 MiB"))?, Some(permit)))
}

/// Runs the calls of a transaction. `None` as soon as their replies take more than `bytes_max`.
async fn run_calls(
    calls: &[Call],
    draft: &mut Draft,
    scripts: &Scripts,
    bytes_max: usize,
) -> Result<Option<Reply>, Failure> {
    let (mut replies, mut bytes) = (Vec::new(), 0);
    for call in calls {
        let earlier = draft.keys().to_vec();
        let reply = match call.run(draft, scripts).await {
            Ok(reply) => reply,
            Err(failure) if failure.is_refusal() => return Err(failure),
            // As in Redis, the other calls take effect.
            Err(failure) => {
                draft.roll_back(&earlier);
                Reply::Error(failure)
            }
        };
        bytes += reply.bytes();
        if bytes > bytes_max {
            return Ok(None);
        }
        replies.push(reply);
    }
    Ok(Some(Reply::Array(replies)))
}

impl Evaluated {
    fn unchanged(reply: Option<Reply>, draft: Draft) -> Self {
        Self { reply, steps: draft.keys().iter().map(Key::unchanged_step).collect(), draft, _permit: None }
    }

    pub(super) fn writes(&self) -> bool {
        self.steps.iter().any(|step| step.change.is_some())
    }

    /// Whether the reply is true without a swap, because it only reads what the leader has just reported.
    pub(super) fn is_settled(&self) -> bool {
        self.reply.is_some() && !self.writes() && !self.draft.has_guess()
    }
}
