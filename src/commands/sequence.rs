//! `lockstead sequence`: the numbers that `--sequence` leaves on locks.

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};
use lockstead_client::api::{LockPage, RESET_SEQUENCE_PATH, ResetSequenceBody, SequenceBody};
use lockstead_client::{Client, Freshness};
use serde_json::json;

use super::pause::change;
use crate::holders::labels;
use crate::holders::notes::{Notes, locks_with, sequence_line};
use crate::options::{ApiArgs, PrefixArgs, client, hint_at_name, hint_at_prefix, say_filtered};
use crate::output::{
    Cell, Column, Exit, Failure, Reader, Screen, ago, escaped, in_seconds, listing, quoted, say, table,
};
use crate::runtime::{ask, block_on, print, print_json, print_text};

pub(crate) const AFTER_HELP: &str = "Examples:
  lockstead sequence list
  lockstead sequence reset deploy/shop      # its pipelines count from 1 again
  lockstead sequence reset --prefix review/";

const RESET_EXIT_CODES: &str = "\
Exit codes:
  0   done
  1   no sequence number was found to reset
  69  no node answers, there is no quorum, or the outcome is unknown
  75  the lock was granted again meanwhile, and keeps its number";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum SequenceCommand {
    /// List each lock's sequence number, and who acquired the lock with it.
    List(ListArgs),
    /// Forget a lock's sequence number, so that any number is accepted.
    #[command(after_help = RESET_EXIT_CODES)]
    Reset(ResetArgs),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    prefix: PrefixArgs,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("locks").required(true))]
pub(crate) struct ResetArgs {
    /// The lock.
    #[arg(group = "locks")]
    name: Option<String>,
    /// Reset all locks whose names begin with this. --json prints a line for each.
    #[arg(long, group = "locks", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    #[command(flatten)]
    api: ApiArgs,
}

pub(crate) fn run(command: SequenceCommand) -> Result<Exit, Failure> {
    match command {
        SequenceCommand::List(args) => block_on(list(&args)),
        SequenceCommand::Reset(args) => block_on(reset(&args)),
    }
}

async fn list(ListArgs { prefix, api }: &ListArgs) -> Result<Exit, Failure> {
    let LockPage { locks, filtered, .. } = with_prefix(&client(&api.nodes)?, api, prefix.as_str()).await?;
    let numbers = locks.iter().filter_map(|lock| Some((&lock.name, lock.sequence.as_ref()?)));
    let who = |last: &SequenceBody| labels::in_short(None, &last.metadata);
    match Screen::of_stdout() {
        _ if api.json && filtered => print_json(&json!({"locks": locks, "next": null, "filtered": true})).await?,
        _ if api.json => print_json(&json!({"locks": locks, "next": null})).await?,
        _ if locks.is_empty() => print_text(&none_with(prefix.as_str())).await?,
        Some(screen) => {
            let [lock, sequence] = ["lock", "sequence"].map(Column::essential);
            let columns = [lock, sequence, Column::optional("granted", 2), Column::optional("to", 1).shortened_to(24)];
            let rows = numbers.map(|(name, last)| {
                [Cell::name(name), last.number.to_string().into(), ago(&last.acquired_at).into(), who(last).into()]
            });
            print(listing(screen, columns, &rows.collect::<Vec<_>>()).as_bytes()).await?;
        }
        None => {
            let rows =
                numbers.map(|(name, last)| [last.number.to_string(), in_seconds(&last.acquired_at), escaped(name)]);
            let headings = ["sequence", "granted", "lock"].map(str::to_owned);
            print(table(&std::iter::once(headings).chain(rows).collect::<Vec<_>>()).as_bytes()).await?;
        }
    }
    Ok(Exit::Done)
}

async fn reset(ResetArgs { name, prefix, api }: &ResetArgs) -> Result<Exit, Failure> {
    let client = client(&api.nodes)?;
    let numbers: Vec<_> = if let Some(name) = name {
        let reply = ask(api, client.lock_state(name, Freshness::Linearizable)).await?;
        Notes::of(&reply).sequence.map(|last| (name.clone(), last)).into_iter().collect()
    } else {
        let locks = with_prefix(&client, api, prefix.as_deref().unwrap_or_default()).await?.locks;
        locks.into_iter().filter_map(|lock| Some((lock.name, lock.sequence?))).collect()
    };
    if numbers.is_empty() {
        let of_name = name.as_ref().inspect(|name| hint_at_name(name, "sequence reset"));
        let of_name = of_name.map(|name| format!("{} has no sequence number", quoted(name)));
        let message = of_name.unwrap_or_else(|| none_with(prefix.as_deref().unwrap_or_default()));
        return Err(Failure::new(Exit::NothingHeld, message));
    }
    let mut exit = Exit::Done;
    for (name, last) in numbers {
        let mut body = ResetSequenceBody::default();
        (body.name, body.fence) = (name.clone(), last.fence);
        match change(&client, api, RESET_SEQUENCE_PATH, &body).await {
            Ok(_) => say(&format!("{} is reset: {}", quoted(&name), sequence_line(&last, Reader::of_messages()))),
            Err(Failure { exit: Exit::Busy, message }) => {
                say(&format!("{} is not reset, because it was just taken again: {message}", quoted(&name)));
                exit = Exit::Busy;
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(exit)
}

async fn with_prefix(client: &Client, api: &ApiArgs, prefix: &str) -> Result<LockPage, Failure> {
    let page = ask(api, locks_with(client, "sequence", prefix, Freshness::Linearizable)).await?;
    if page.locks.is_empty() {
        hint_at_prefix(prefix);
    }
    if page.filtered {
        say_filtered();
    }
    Ok(page)
}

fn none_with(prefix: &str) -> String {
    match prefix {
        "" => "no lock has a sequence number".to_owned(),
        prefix => format!("no lock whose name begins with {} has a sequence number", quoted(prefix)),
    }
}
