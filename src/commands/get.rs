//! `lockstead get`.

use clap::Args;
use lockstead_client::Freshness;
use lockstead_client::api::{Holder, LockState, Waiter};
use serde_json::Value;

use super::get_on_file;
use crate::holders::chains::{self, Account};
use crate::holders::notes::{Notes, pause_line, sequence_line};
use crate::holders::{details, hints, labels, sharing};
use crate::options::{ApiArgs, Backend, BackendArgs, FileArgs, client, hint_at_name};
use crate::output::{Exit, Failure, Reader, Screen, Tone, duration_in_words, escaped, format_ms, quoted, say};
use crate::runtime::{ask, block_on, print};

pub(crate) const AFTER_HELP: &str = "Examples:
  lockstead get jobs/nightly
  lockstead get jobs/nightly --json
  lockstead get --file build.lock    # who holds it, or held it last?";

#[derive(Args, Clone, Debug)]
pub(crate) struct GetArgs {
    /// The lock.
    name: String,
    /// Accept a stale response, which needs no leader.
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    file: FileArgs,
    #[command(flatten)]
    backend: BackendArgs,
    /// Print the node's JSON response. It is printed unchanged, even if it is an error.
    #[arg(long, help_heading = "Cluster")]
    json: bool,
}

/// Shows who holds a lock and who waits.
pub(crate) fn run(args: &GetArgs) -> Result<Exit, Failure> {
    block_on(async {
        let api = match args.file.resolve(&args.backend)? {
            Backend::Cluster(nodes) => ApiArgs { nodes, json: args.json },
            Backend::Files(files) if args.json => return get_on_file::print_as_json(&files, &args.name).await,
            Backend::Files(files) => return get_on_file::print_as_text(&files, &args.name).await,
        };
        let freshness = if args.stale { Freshness::Stale } else { Freshness::Linearizable };
        let reply = ask(&api, client(&api.nodes)?.lock_state(&args.name, freshness)).await?;
        match (&reply.outcome, args.json) {
            (_, true) => print(&reply.body).await?,
            (Some(answer), false) => show(answer, &reply.body).await?,
            (None, false) => {
                say_not_held(&args.name);
                Notes::of(&reply).lines(Reader::of_messages()).iter().for_each(|line| say(line));
            }
        }
        let is_held = reply.outcome.is_some_and(|answer| answer.held.holder_count > 0);
        Ok(if is_held { Exit::Done } else { Exit::NothingHeld })
    })
}

/// Shows a possible deadlock, then the lock, and then the chain of its blockers.
async fn show(answer: &LockState, body: &[u8]) -> Result<(), Failure> {
    let start = answer.chain.iter().position(|link| link.possible_deadlock);
    let cycle = start.map(|start| Account::of_cycle(&answer.chain[start..]));
    let is_chain = !answer.chain.is_empty() && !chains::is_cycle(&answer.chain);
    let chain = is_chain.then(|| Account::of_chain(&answer.name, &answer.chain));
    if let Some(screen) = Screen::of_stdout() {
        let [cycle, chain] = [cycle, chain].map(|account| account.map(|it| it.for_a_terminal(screen)));
        let blocks: Vec<_> = [cycle, Some(for_a_terminal(screen, answer)), chain].into_iter().flatten().collect();
        return print(blocks.join("\n\n").as_bytes()).await;
    }
    cycle.iter().for_each(Account::say);
    print(description(answer, body).as_bytes()).await?;
    chain.iter().for_each(Account::say);
    Ok(())
}

fn say_not_held(name: &str) {
    say(&format!("{} is not held", quoted(name)));
    hint_at_name(name, "list");
}

fn for_a_terminal(
    screen: Screen,
    LockState { name, held, waiters, stale, paused, sequence, .. }: &LockState,
) -> String {
    let mut lines = vec![screen.paint(Tone::Heading, &quoted(name))];
    if *stale {
        lines.push(screen.paint(Tone::Warning, "  This may be out of date."));
    }
    let pause = paused.iter().map(|pause| screen.wrap(&format!("  {}", pause_line(pause, Reader::Person))));
    lines.extend(pause.map(|line| screen.paint(Tone::Warning, &line)));
    lines.extend(sequence.iter().map(|last| screen.wrap(&format!("  {}", sequence_line(last, Reader::Person)))));
    lines.push(if held.holders.is_empty() { "  not held".to_owned() } else { details::of_holders(screen, name, held) });
    // Each keeps the number of its place in the queue.
    let (standbys, others): (Vec<(usize, &Waiter)>, Vec<_>) =
        (1..).zip(waiters).partition(|(_, waiter)| hints::is_standby(&waiter.body.metadata));
    for (tone, heading, waiters) in [(Tone::Warning, "Waiting:", others), (Tone::Plain, "Standbys:", standbys)] {
        if !waiters.is_empty() {
            lines.push(format!("\n  {}", screen.paint(tone, heading)));
        }
        for (position, waiter) in waiters {
            let who = labels::waiter(waiter.body.owner.as_deref(), &waiter.body.metadata);
            let (waited, terms) = (duration_in_words(waiter.body.waiting_ms), sharing::waiter_terms(name, waiter));
            lines.push(screen.wrap(&format!("  {position}. {who}, for {waited}{terms}")));
        }
    }
    lines.join("\n")
}

fn description(answer: &LockState, body: &[u8]) -> String {
    // The mode is taken from the raw JSON, because a newer node may send a mode that `LockState` can't represent.
    let raw: Value = serde_json::from_slice(body).unwrap_or_default();
    let LockState { name, held, waiters, .. } = answer;
    let stale = if answer.stale { " (perhaps out of date)" } else { "" };
    let mut lines = vec![format!("{}{stale}", quoted(name))];
    lines.extend(sharing::summary(held));
    for (at, holder) in held.holders.iter().enumerate() {
        lines.push(holder_line(name, holder, &escaped(raw["holders"][at]["mode"].as_str().unwrap_or_default())));
    }
    lines.extend(sharing::unshown(held));
    for (position, waiter) in waiters.iter().enumerate() {
        let who = labels::in_short(waiter.body.owner.as_deref(), &waiter.body.metadata);
        let (waited, terms) = (format_ms(waiter.body.waiting_ms), sharing::waiter_terms(name, waiter));
        let standby = if hints::is_standby(&waiter.body.metadata) { ", standby" } else { "" };
        lines.push(format!("waiting {}: {who} for {waited}{terms}{standby}", position + 1));
    }
    lines.extend(Notes { paused: answer.paused.clone(), sequence: answer.sequence.clone() }.lines(Reader::Script));
    lines.join("\n  ")
}

fn holder_line(name: &str, Holder { body, terms, .. }: &Holder, mode: &str) -> String {
    let mode = if terms.limit == Some(1) { format!(", {mode}") } else { String::new() };
    let (fence, terms) = (body.fence.0, sharing::terms(name, terms));
    if body.cooldown.is_some() {
        return format!("{}, fence {fence}{terms}", labels::cooldown(body, Reader::Script));
    }
    if let Some(done) = labels::done(body, Reader::Script) {
        return format!("{done}, fence {fence}{terms}");
    }
    let left = format_ms(body.expires_in_ms);
    let (who, released) = (labels::holder_since(body, Reader::Script), labels::if_released(body));
    format!("held by {who}, fence {fence}{mode}{terms}, for {left} more{released}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_described_in_lines() {
        let answer = r#"{"name":"l","holders":[{"fence":6,"owner":null,"mode":"exclusive","acquired_at":"2026-01-02T03:04:05.006Z","expires_in_ms":1500,"metadata":{"k":"v"},"done":false,"names":["l"],"permits":1,"limit":1}],"holder_count":1,"permits_taken":1,"waiters":[{"owner":"w","waiting_ms":20,"metadata":{"host":"h"},"mode":"exclusive","names":["l"],"permits":1,"limit":1}]}"#;
        let expected = "\"l\"\n  held by an unnamed client (k=\"v\") since 2026-01-02T03:04:05.006Z, fence 6, exclusive, for 1s 500ms more\n  waiting 1: \"w\" on h for 20ms";
        assert_eq!(description(&serde_json::from_str(answer).unwrap(), answer.as_bytes()), expected);
    }
}
