//! `lockstead break`: the end of a hold that its holder does not release.

use std::time::Duration;

use clap::Args;
use lockstead_client::api::{BreakBody, LockMode};
use lockstead_client::{BreakOutcome, Client, Freshness, Reply};
use lockstead_core::units::in_words;
use tokio::time::timeout;

use crate::holders::{loss, sharing};
use crate::options::{ApiArgs, client};
use crate::output::{Exit, Failure, quoted, say};
use crate::runtime::{ask, block_on, print};

pub(crate) const AFTER_HELP: &str = "\
The holder can't renew the lock any more. Nobody else gets it until the holder's TTL has run out, because the holder \
may still be working. Everyone who looks at the lock sees the reason, which is also logged.

If the holder took several locks in one request, all of them are broken. Other holders of a shared lock or a semaphore \
are not affected.

Exit codes: 0 broken; 76 nobody holds the lock with this fencing token; 69 no node answers.

Examples:
  lockstead get jobs/nightly                     # shows the fence
  lockstead break jobs/nightly --fence 42 --reason 'web-3 hangs'";

/// How long `break` waits to learn who else holds the lock. Only the wording of its message depends on that.
const LOOK_UP_TIME_MAX: Duration = Duration::from_secs(2);
const FREE_IT_NOW: &str = "If its holder has stopped, repeat this with --holder-is-dead to free it now";

#[derive(Args, Clone, Debug)]
pub(crate) struct BreakArgs {
    /// The lock.
    name: String,
    /// The holder's fencing token. `lockstead get` shows it. If somebody else has got the lock meanwhile, they keep it.
    #[arg(long, value_name = "N")]
    fence: u64,
    /// The reason, in up to 256 bytes.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Free the lock at once. Use this only if you are sure that the holder has stopped. If it is still running, two
    /// programs will have the lock.
    #[arg(long)]
    holder_is_dead: bool,
    #[command(flatten)]
    api: ApiArgs,
}

/// Breaks the hold that has the given fencing token.
pub(crate) fn run(args: BreakArgs) -> Result<Exit, Failure> {
    let BreakArgs { name, fence, reason, holder_is_dead, api } = args;
    let request = BreakBody { name, fence, reason, holder_is_dead };
    block_on(async move {
        let client = client(&api.nodes)?;
        let reply = ask(&api, client.break_lock(&request)).await?;
        let name = quoted(&request.name);
        let (message, exit) = match &reply.outcome {
            BreakOutcome::Broken(broken) => {
                let is_shared = has_other_sharers(&client, &request).await;
                let line = if is_shared { broken_share_line } else { broken_line };
                (line(&request, &sharing::together_with(&request.name, &broken.names), broken.free_in_ms), Exit::Done)
            }
            BreakOutcome::Over => {
                (format!("{name} is not held with fence {fence}: perhaps this command has freed it"), Exit::Done)
            }
            BreakOutcome::NotHolder => {
                let why = loss::in_refusal(&reply.body).unwrap_or_else(|| ": `lockstead get` shows the fences".into());
                (format!("{name} is not held with fence {fence}{why}"), Exit::Lost)
            }
        };
        say(&message);
        if api.json {
            print(&reply.body).await?;
        }
        Ok(exit)
    })
}

/// Whether a shared lock or a semaphore has holders beside the broken one. `false` if no node says so.
async fn has_other_sharers(client: &Client, broken: &BreakBody) -> bool {
    let state = timeout(LOOK_UP_TIME_MAX, client.lock_state(&broken.name, Freshness::Linearizable)).await;
    let Ok(Ok(Reply { outcome: Some(state), .. })) = state else { return false };
    state
        .held
        .holders
        .iter()
        .map(|holder| &holder.body)
        .any(|holder| holder.mode == LockMode::Shared && holder.fence.0 != broken.fence)
}

fn broken_line(broken: &BreakBody, together_with: &str, free_in_ms: u64) -> String {
    let name = quoted(&broken.name);
    if free_in_ms == 0 {
        return format!("{name} is free: its holder has lost it{together_with}");
    }
    format!("{name} is broken{together_with}: others can get it in {}. {FREE_IT_NOW}", in_words(free_in_ms))
}

fn broken_share_line(broken: &BreakBody, together_with: &str, free_in_ms: u64) -> String {
    let lost = format!("the holder with fence {} has lost {}{together_with}", broken.fence, quoted(&broken.name));
    if free_in_ms == 0 {
        return format!("{lost}. The other holders keep the lock");
    }
    format!("{lost}. The other holders keep the lock. Its place is free in {}. {FREE_IT_NOW}", in_words(free_in_ms))
}
