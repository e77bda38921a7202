//! `lockstead renew`.

use std::time::Duration;

use clap::Args;
use lockstead_client::{Claim, Renew, RenewOutcome, Reply};

use crate::holders::loss;
use crate::options::{ApiArgs, client, duration, find_token};
use crate::output::{Exit, Failure, format_duration, quoted, say};
use crate::runtime::{ask, block_on, print};

pub(crate) const AFTER_HELP: &str =
    "The token comes from --token, else from LOCKSTEAD_TOKEN, else from stdin. --owner needs no token.

Examples:
  lockstead renew jobs/nightly --ttl 5m          # the token in LOCKSTEAD_TOKEN
  lockstead renew jobs/nightly --ttl 5m --owner worker-7";

#[derive(Args, Clone, Debug)]
pub(crate) struct RenewArgs {
    /// The lock.
    name: String,
    /// The token that acquire printed.
    #[arg(long)]
    token: Option<String>,
    /// The lock's owner, instead of the token.
    #[arg(long, conflicts_with = "token")]
    owner: Option<String>,
    /// The new TTL, counted from now. A renewal never makes the lock expire sooner [default: its current TTL].
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    ttl: Option<Duration>,
    #[command(flatten)]
    api: ApiArgs,
}

/// Renews the hold that has the given lock token or owner.
pub(crate) fn run(args: RenewArgs) -> Result<Exit, Failure> {
    let RenewArgs { name, token, owner, ttl, api } = args;
    duration::warn_of_zero_ttl(ttl);
    let claim = match owner {
        Some(owner) => Claim::Owner(owner),
        None => Claim::Token(find_token(token)?),
    };
    let request = Renew { name, claim, ttl, done: false };
    block_on(async move {
        let reply = ask(&api, client(&api.nodes)?.renew(&request)).await?;
        let exit = report(&request, &reply);
        if api.json {
            print(&reply.body).await?;
        }
        Ok(exit)
    })
}

fn report(request: &Renew, reply: &Reply<RenewOutcome>) -> Exit {
    let name = quoted(&request.name);
    let RenewOutcome::Renewed(renewed) = &reply.outcome else {
        let malformed = if let Claim::Token(token) = &request.claim { loss::of_malformed_token(token) } else { None };
        let why = loss::in_refusal(&reply.body).or(malformed).unwrap_or_default();
        say(&format!("{name} is not held with this token or owner{why}"));
        return Exit::Lost;
    };
    let (fence, valid_for) = (renewed.answer.fence.0, renewed.valid_for());
    let ttl = format_duration(Duration::from_millis(renewed.answer.ttl_ms));
    say(&format!("renewed {name}: fence {fence}, ttl {ttl}, valid for {}", format_duration(valid_for)));
    if valid_for.is_zero() { Exit::Lost } else { Exit::Done }
}
