//! `lockstead get`.

use std::fmt::Write;

use lockstead_client::api::{GetAnswer, HolderBody};
use lockstead_client::{Freshness, GetOutcome};
use serde_json::Value;

use crate::args::GetArgs;
use crate::calls::{Reach, ask, block_on, client, print};
use crate::exit::{Exit, Failure, say};
use crate::place::Place;
use crate::text::{length_ms, plain, quoted};
use crate::{file_locks, labels};

/// Shows who holds a lock and who waits.
pub(crate) fn run(args: &GetArgs) -> Result<Exit, Failure> {
    block_on(async {
        let reach = match args.place.resolve()? {
            Place::Cluster(nodes) => Reach { nodes, json: args.json },
            Place::Directory(directory) => return file_locks::get(&directory, &args.name, args.json).await,
        };
        let freshness = if args.stale { Freshness::Stale } else { Freshness::Linearizable };
        let reply = ask(&reach, client(&reach.nodes)?.get(&args.name, freshness)).await?;
        match (&reply.outcome, args.json) {
            (_, true) => print(&reply.body).await?,
            (GetOutcome::Held(answer), false) => print(description(answer, &reply.body).as_bytes()).await?,
            (GetOutcome::NotHeld, false) => say(&format!("{} is not held", quoted(&args.name))),
        }
        let is_held = matches!(&reply.outcome, GetOutcome::Held(answer) if !answer.holders.is_empty());
        Ok(if is_held { Exit::Done } else { Exit::NothingHeld })
    })
}

fn description(answer: &GetAnswer, body: &[u8]) -> String {
    // The mode is shown as the node says it: a newer one may have more than `answer` can hold.
    let said: Value = serde_json::from_slice(body).unwrap_or_default();
    let stale = if answer.stale { " (perhaps out of date)" } else { "" };
    let mut text = format!("{}{stale}", quoted(&answer.name));
    for (at, holder) in answer.holders.iter().enumerate() {
        let mode = plain(said["holders"][at]["mode"].as_str().unwrap_or_default());
        // Writing to a String does not fail.
        let _infallible = write!(text, "\n  {}", holder_line(holder, &mode));
    }
    for (position, waiter) in answer.waiters.iter().enumerate() {
        let who = labels::in_short(waiter.owner.as_deref(), &waiter.metadata);
        let _infallible = write!(text, "\n  waiting {}: {who} for {}", position + 1, length_ms(waiter.waiting_ms));
    }
    text
}

fn holder_line(holder: &HolderBody, mode: &str) -> String {
    if holder.cooldown.is_some() {
        return format!("{}, fence {}", labels::cooldown(holder), holder.fence.0);
    }
    if let Some(done) = labels::done(holder) {
        return format!("{done}, fence {}", holder.fence.0);
    }
    let left = length_ms(holder.expires_in_ms);
    format!("held by {}, fence {}, {mode}, for {left} more", labels::holder_since(holder), holder.fence.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_described_in_lines() {
        let answer = r#"{"name":"l","holders":[{"fence":6,"owner":null,"mode":"exclusive","acquired_at":"2026-01-02T03:04:05.006Z","expires_in_ms":1500,"metadata":{"k":"v"}}],"waiters":[{"owner":"w","waiting_ms":20,"metadata":{"host":"h"}}]}"#;
        let expected = "\"l\"\n  held by an unnamed client (k=\"v\") since 2026-01-02T03:04:05.006Z, fence 6, exclusive, for 1s 500ms more\n  waiting 1: \"w\" on h for 20ms";
        assert_eq!(description(&serde_json::from_str(answer).unwrap(), answer.as_bytes()), expected);
    }
}
