//! `lockstead release`.

use clap::Args;
use lockstead_client::ReleaseOutcome;

use crate::holders::loss;
use crate::options::{ApiArgs, client, find_token};
use crate::output::{Exit, Failure, quoted, say};
use crate::runtime::{ask, block_on, print};

pub(crate) const AFTER_HELP: &str = "The token comes from --token, else from LOCKSTEAD_TOKEN, else from stdin.

Examples:
  lockstead release jobs/nightly                 # the token in LOCKSTEAD_TOKEN
  LOCKSTEAD_TOKEN=$OTHER lockstead release jobs/other";

#[derive(Args, Clone, Debug)]
pub(crate) struct ReleaseArgs {
    /// The lock.
    name: String,
    /// The token that acquire printed.
    #[arg(long)]
    token: Option<String>,
    #[command(flatten)]
    api: ApiArgs,
}

/// Releases the hold that has the given lock token.
pub(crate) fn run(args: ReleaseArgs) -> Result<Exit, Failure> {
    let ReleaseArgs { name, token, api } = args;
    let token = find_token(token)?;
    let malformed = loss::of_malformed_token(&token);
    block_on(async move {
        let reply = ask(&api, client(&api.nodes)?.release(&name, token)).await?;
        let (message, exit) = match reply.outcome {
            ReleaseOutcome::Released => (format!("released {}", quoted(&name)), Exit::Done),
            ReleaseOutcome::NotHolder => {
                let why = loss::in_refusal(&reply.body).or(malformed).unwrap_or_default();
                (format!("{} is not held with this token{why}", quoted(&name)), Exit::Lost)
            }
        };
        say(&message);
        if api.json {
            print(&reply.body).await?;
        }
        Ok(exit)
    })
}
