//! `lockstead watch`: the changes of locks, as they happen.

use std::io;
use std::pin::pin;
use std::time::SystemTime;

use clap::{ArgGroup, Args};
use lockstead_client::api::WatchedHold;
use lockstead_client::{EventKind, WatchEvent};
use lockstead_core::units::in_words;
use serde_json::json;

use crate::holders::labels::{self, end_reason};
use crate::holders::sharing;
use crate::options::{Nodes, client, hint_at_name, hint_at_prefix};
use crate::output::{Exit, Failure, Reader, Screen, Tone, escaped, quoted, stdout};
use crate::runtime::{block_on, print, print_failure, until_signal};

pub(crate) const AFTER_HELP: &str = "\
The command prints the current state first, and again whenever it has missed changes. If the node that it is connected \
to fails, it connects to another node. --timeout applies only until the first node has answered.

Examples:
  lockstead watch leader
  lockstead watch --prefix jobs/ --json";

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("locks").required(true))]
pub(crate) struct WatchArgs {
    /// The lock.
    #[arg(group = "locks")]
    name: Option<String>,
    /// Watch all locks whose names begin with this. The watched locks can have at most 10,000 holders in total. An
    /// empty prefix ('') means all locks.
    #[arg(long, group = "locks")]
    prefix: Option<String>,
    /// Show renewals too.
    #[arg(long)]
    renewals: bool,
    /// Show outages too. It prints `disconnected` when no node can be reached, and `reconnected` when one answers
    /// again.
    #[arg(long)]
    outages: bool,
    /// Resume after the event with this id. --json shows the ids.
    #[arg(long, value_name = "ID")]
    after: Option<String>,
    /// Print one JSON object per event. It has the fields event, id and data.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: Nodes,
}

/// Prints events until a signal comes.
pub(crate) fn run(args: &WatchArgs) -> Result<Exit, Failure> {
    block_on(async {
        let client = client(&args.nodes)?;
        let mut watch = match &args.name {
            Some(name) => client.watch(name),
            None => client.watch_prefix(args.prefix.as_deref().unwrap_or_default()),
        };
        if args.renewals {
            watch = watch.renewals();
        }
        if args.outages {
            watch = watch.outages();
        }
        if let Some(id) = &args.after {
            watch = watch.after(id);
        }
        // Watching stdout lets `watch | grep -m1 ended` exit at once, and not only at the next event.
        let mut abandoned = pin!(stdout::until_abandoned());
        let mut is_first = true;
        loop {
            let event = tokio::select! {
                event = until_signal(watch.next()) => event?,
                () = &mut abandoned => return Err(print_failure(&io::ErrorKind::BrokenPipe.into())),
            };
            if std::mem::take(&mut is_first) && event.kind == EventKind::State && event.holds.is_empty() {
                match &args.name {
                    Some(name) => hint_at_name(name, "watch"),
                    None => hint_at_prefix(args.prefix.as_deref().unwrap_or_default()),
                }
            }
            let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
            let text = match Screen::of_stdout() {
                _ if args.json => as_json(&event),
                Some(screen) => for_a_terminal(screen, &event, &now),
                None => description(&event, &format!("{now} {:8}", event.kind.as_str()), Reader::Script),
            };
            print(text.as_bytes()).await?;
        }
    })
}

/// An event as JSON. Its data is copied unchanged, which keeps the fields that only a newer node knows.
fn as_json(event: &WatchEvent) -> String {
    let data = String::from_utf8_lossy(&event.data);
    format!(r#"{{"event":{},"id":{},"data":{data}}}"#, json!(event.kind.as_str()), json!(event.id))
}

/// An event with the time of day instead of a whole timestamp, and in colour if a hold or the connection was lost.
fn for_a_terminal(screen: Screen, event: &WatchEvent, now: &str) -> String {
    let is_lost = event.holds.iter().any(|hold| matches!(hold.why.as_deref(), Some("expired" | "broken")));
    let is_trouble = is_lost || matches!(event.kind, EventKind::Cooldown | EventKind::Disconnected);
    let kind = screen.paint(if is_trouble { Tone::Trouble } else { Tone::Plain }, event.kind.as_str());
    let padding = " ".repeat(8_usize.saturating_sub(event.kind.as_str().len()));
    let time = now.split_once('T').map_or(now, |(_, time)| time);
    screen.wrap(&description(event, &format!("{time} {kind}{padding} "), Reader::Person))
}

/// One line for each hold in the event. Each begins with `start`: the time at which the event arrived, and its kind.
fn description(event: &WatchEvent, start: &str, reader: Reader) -> String {
    match event.kind {
        EventKind::Disconnected => return format!("{start} {}", escaped(&event.message)),
        EventKind::Reconnected => return start.to_owned(),
        _ if event.holds.is_empty() => return format!("{start} nothing is held"),
        _ => {}
    }
    let lines: Vec<_> =
        event.holds.iter().map(|hold| format!("{start} {}", hold_line(event.kind, hold, reader))).collect();
    lines.join("\n")
}

fn hold_line(kind: EventKind, WatchedHold { name, holder, why, .. }: &WatchedHold, reader: Reader) -> String {
    let body = &holder.body;
    let what = match (why, labels::done(body, reader)) {
        (Some(why), _) => format!("{}; was held by {}", end_reason(why), labels::holder(body, reader)),
        _ if body.cooldown.is_some() => labels::cooldown(body, reader),
        (None, Some(done)) => done,
        _ if kind == EventKind::State => format!("held by {}", labels::holder_since(body, reader)),
        _ => format!("held by {}, expires in {}", labels::holder(body, reader), in_words(body.expires_in_ms)),
    };
    format!("{} fence {}: {what}{}", quoted(name), body.fence.0, sharing::terms(name, &holder.terms))
}
