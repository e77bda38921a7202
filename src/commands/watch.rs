//! `lockstead watch` and `history`: locks over time.

use std::io;
use std::pin::pin;
use std::time::SystemTime;

use clap::{ArgGroup, Args};
use lockstead_client::api::{LockHistory, PastHold, WatchedHold};
use lockstead_client::{EventKind, WatchEvent};
use lockstead_core::units::in_words;
use serde_json::json;

use crate::calls::{Nodes, Reach, ask, block_on, client, print, unprinted, until_signal};
use crate::commands::status::table;
use crate::holders::{labels, sharing};
use crate::output::exit::{Exit, Failure};
use crate::output::stdout;
use crate::output::text::{plain, quoted};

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

#[derive(Args, Clone, Debug)]
pub(crate) struct HistoryArgs {
    /// The lock.
    name: String,
    /// The most holds to show.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    #[command(flatten)]
    reach: Reach,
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
        // So that `watch | grep -m1 ended` ends, though the next event may be far off.
        let mut abandoned = pin!(stdout::is_abandoned());
        loop {
            let event = tokio::select! {
                event = until_signal(watch.next()) => event?,
                () = &mut abandoned => return Err(unprinted(&io::ErrorKind::BrokenPipe.into())),
            };
            let text = if args.json { as_json(&event) } else { description(&event, SystemTime::now()) };
            print(text.as_bytes()).await?;
        }
    })
}

/// The data stays as the node wrote it, with the fields that only a newer one knows.
fn as_json(event: &WatchEvent) -> String {
    let data = String::from_utf8_lossy(&event.data);
    format!(r#"{{"event":{},"id":{},"data":{data}}}"#, json!(event.kind.as_str()), json!(event.id))
}

/// One line for each hold, which begins with the time at which it came.
fn description(event: &WatchEvent, now: SystemTime) -> String {
    let start = format!("{} {:8}", humantime::format_rfc3339_seconds(now), event.kind.as_str());
    match event.kind {
        EventKind::Disconnected => return format!("{start} {}", plain(&event.message)),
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
        (Some(why), _) => format!("{}; was held by {}", in_plain_words(why), labels::holder(body)),
        _ if body.cooldown.is_some() => labels::cooldown(body),
        (None, Some(done)) => done,
        _ if kind == EventKind::State => format!("held by {}", labels::holder_since(body)),
        _ => format!("held by {}, expires in {}", labels::holder(body), in_words(body.expires_in_ms)),
    };
    format!("{} fence {}: {what}{}", quoted(name), body.fence.0, sharing::terms(name, &holder.terms))
}

fn in_plain_words(why: &str) -> String {
    plain(why).replace('_', " ")
}

/// Shows the past holds of a lock.
pub(crate) fn history(args: &HistoryArgs) -> Result<Exit, Failure> {
    block_on(async {
        let reply = ask(&args.reach, client(&args.reach.nodes)?.history(&args.name, args.limit)).await?;
        let text = if args.reach.json { reply.body.to_vec() } else { past_holds(&reply.outcome).into_bytes() };
        print(&text).await.map(|()| Exit::Done)
    })
}

fn past_holds(LockHistory { name, holds, has_more, since, .. }: &LockHistory) -> String {
    let (name, since) = (quoted(name), plain(since));
    if holds.is_empty() {
        return format!("no hold of {name} has ended since {since}. The node that answered knows nothing earlier");
    }
    let headings = ["granted", "held for", "end", "fence", "holder"].map(str::to_owned);
    let rows: Vec<_> = std::iter::once(headings).chain(holds.iter().map(row)).collect();
    let rest = if *has_more {
        "There are older holds: raise --limit.".to_owned()
    } else {
        format!("The node that answered knows all holds that ended since {since}.")
    };
    format!("{}\n{rest}", table(&rows))
}

fn row(hold: &PastHold) -> [String; 5] {
    let who = labels::in_full(hold.owner.as_deref(), hold.key.as_deref(), &hold.metadata);
    let reason = hold.reason.as_ref().map(|reason| format!("; reason: {}", quoted(reason))).unwrap_or_default();
    let (granted, end) = (plain(&hold.acquired_at), in_plain_words(&hold.why));
    [granted, in_words(hold.held_ms), end, hold.fence.0.to_string(), who + &reason]
}
