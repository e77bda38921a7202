//! `lockstead history`: the past holds of a lock.

use clap::Args;
use lockstead_client::api::{LockHistory, PastHold};
use lockstead_core::units::in_words;

use crate::holders::labels::{self, end_reason};
use crate::options::{ApiArgs, client};
use crate::output::{Exit, Failure, escaped, quoted, table};
use crate::runtime::{ask, block_on, print};

pub(crate) const AFTER_HELP: &str = "\
Each node keeps its history in memory, from its start. For a lasting record, see --log-locks of `lockstead serve`.

Examples:
  lockstead history deploy/prod
  lockstead history deploy/prod --limit 1000 --json";

#[derive(Args, Clone, Debug)]
pub(crate) struct HistoryArgs {
    /// The lock.
    name: String,
    /// The most holds to show.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    #[command(flatten)]
    api: ApiArgs,
}

/// Shows the past holds of a lock.
pub(crate) fn run(args: &HistoryArgs) -> Result<Exit, Failure> {
    block_on(async {
        let reply = ask(&args.api, client(&args.api.nodes)?.history(&args.name, args.limit)).await?;
        let text = if args.api.json { reply.body.to_vec() } else { past_holds(&reply.outcome).into_bytes() };
        print(&text).await.map(|()| Exit::Done)
    })
}

fn past_holds(LockHistory { name, holds, has_more, since, .. }: &LockHistory) -> String {
    let (name, since) = (quoted(name), escaped(since));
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
    let (granted, end) = (escaped(&hold.acquired_at), end_reason(&hold.why));
    [granted, in_words(hold.held_ms), end, hold.fence.0.to_string(), who + &reason]
}
