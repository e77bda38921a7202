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
use crate::options::{Nodes, client};
use crate::output::{Exit, Failure, escaped, quoted, stdout};
use crate::runtime::{block_on, print, print_failure, until_signal};

pub(crate) const AFTER_HELP: &str = "\
It begins with the state, which comes again whenever changes were missed. If its node fails, it goes on at another one. \
--timeout applies only until the first node has answered.

Examples:
  lockstead watch leader
  lockstead watch --prefix jobs/ --json";

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("locks").required(true))]
pub(crate) struct WatchArgs {
    /// The lock.
    #[arg(group = "locks")]
    name: Option<String>,
    /// Watch all locks whose names begin with this, if they have at most 10,000 holders. '' means all locks.
    #[arg(long, group = "locks")]
    prefix: Option<String>,
    /// Show renewals too.
    #[arg(long)]
    renewals: bool,
    /// Also print `disconnected` when no node can be reached, and `reconnected` when one answers again.
    #[arg(long)]
    outages: bool,
    /// Go on after the event with this id, which --json shows.
    #[arg(long, value_name = "ID")]
    after: Option<String>,
    /// Print one JSON object per event, with the fields event, id and data.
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
        // Watching stdout lets `watch
        //  grep -m1 ended` exit at once, and not only at the next event.
        let mut abandoned = pin!(stdout::until_abandoned());
        loop {
            let event = tokio::select! {
                event = until_signal(watch.next()) => event?,
                () = &mut abandoned => return Err(print_failure(&io::ErrorKind::BrokenPipe.into())),
            };
            let text = if args.json { as_json(&event) } else { description(&event, SystemTime::now()) };
            print(text.as_bytes()).await?;
        }
    })
}

/// An event as JSON. Its data is copied unchanged, which keeps the fields that only a newer node knows.
fn as_json(event: &WatchEvent) -> String {
    let data = String::from_utf8_lossy(&event.data);
    format!(r#"{{"event":{},"id":{},"data":{data}}}"#, json!(event.kind.as_str()), json!(event.id))
}

/// One line for each hold in the event. Each line begins with the time at which the event arrived.
fn description(event: &WatchEvent, now: SystemTime) -> String {
    let start = format!("{} {:8}", humantime::format_rfc3339_seconds(now), event.kind.as_str());
    match event.kind {
        EventKind::Disconnected => return format!("{start} {}", escaped(&event.message)),
        EventKind::Reconnected => return start,
        _ if event.holds.is_empty() => return format!("{start} nothing is held"),
        _ => {}
    }
    let lines: Vec<_> = event.holds.iter().map(|hold| format!("{start} {}", hold_line(event.kind, hold))).collect();
    lines.join("\n")
}

fn hold_line(kind: EventKind, WatchedHold { name, holder, why, .. }: &WatchedHold) -> String {
    let body = &holder.body;
    let what = match (why, labels::done(body)) {
        (Some(why), _) => format!("{}; was held by {}", end_reason(why), labels::holder(body)),
        _ if body.cooldown.is_some() => labels::cooldown(body),
        (None, Some(done)) => done,
        _ if kind == EventKind::State => format!("held by {}", labels::holder_since(body)),
        _ => format!("held by {}, expires in {}", labels::holder(body), in_words(body.expires_in_ms)),
    };
    format!("{} fence {}: {what}{}", quoted(name), body.fence.0, sharing::terms(name, &holder.terms))
}
