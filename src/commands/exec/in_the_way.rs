//! Lookups of the holders that block an exec. They detect that it is no standby, or would wait for itself.

use std::future::pending;
use std::time::Duration;

use futures::future::try_join_all;
use lockstead_client::api::{Holder, HolderBody, rfc3339};
use lockstead_client::{CallError, Claim, Client, Freshness, Renew, RenewOutcome};
use tokio::time::{sleep, timeout};

use super::args::ExecArgs;
use super::schedule::Turn;
use super::times::TTL_MIN;
use crate::holders::blockers::{LOOK_UP_TIME_MAX, SAY_AFTER, look_up};
use crate::options::token_in_environment;

/// How often a scheduled job looks again while it can't tell who is in its way.
const LOOK_UP_INTERVAL: Duration = Duration::from_secs(5);

/// Returns if a scheduled job turns out to be no standby: the lock's holder runs an earlier period, or is no run of the job.
pub(super) async fn until_no_standby(name: &str, turn: &Turn, client: &Client) {
    sleep(SAY_AFTER).await;
    loop {
        match is_run_by_holder(name, turn, client).await {
            Some(true) => pending().await,
            Some(false) => return,
            None => sleep(LOOK_UP_INTERVAL).await,
        }
    }
}

/// Whether the holder runs this period or a later one; `None` if there is no holder, it has just changed, or no
/// node answers.
async fn is_run_by_holder(name: &str, turn: &Turn, client: &Client) -> Option<bool> {
    let holder = holders(name, client).await?.into_iter().next()?;
    let job = timeout(LOOK_UP_TIME_MAX, client.job(name, None)).await.ok()?.ok()?.outcome;
    match job.map(|job| job.last_start) {
        Some(run) if run.fence > holder.fence => None,
        run => Some(run.is_some_and(|run| run.fence == holder.fence && run.period >= rfc3339(turn.begins))),
    }
}

/// The lock that this exec can't get because of the holds with these fences alone, if there is one. Of a pool, they must
/// fill all locks.
pub(super) async fn filled_by(fences: &[u64], args: &ExecArgs, client: &Client) -> Result<Option<String>, CallError> {
    if fences.is_empty() {
        return Ok(None);
    }
    let names = args.terms.names(&args.name);
    let replies = try_join_all(names.iter().map(|name| client.lock_state(name, Freshness::Linearizable))).await?;
    let is_own = |holder: &&Holder| !holder.body.done && fences.contains(&holder.body.fence.0);
    let mut full: Vec<_> = replies.into_iter().filter_map(|reply| reply.outcome).collect();
    full.retain(|lock| !args.terms.fits_beside(lock.held.holders.iter().filter(is_own).map(|holder| &holder.terms)));
    if args.terms.is_pool() && full.len() < names.len() {
        return Ok(None);
    }
    Ok(full.into_iter().next().map(|lock| lock.name))
}

/// As [`filled_by`], for the hold on the lock `name` whose token is in `LOCKSTEAD_TOKEN`.
pub(super) async fn filled_by_token(name: &str, args: &ExecArgs, client: &Client) -> Result<Option<String>, CallError> {
    let Some(token) = token_in_environment() else { return Ok(None) };
    // Only a renewal tells which hold a token is for. With the shortest TTL, it leaves the deadline as it is.
    let renewal = Renew { name: name.to_owned(), claim: Claim::Token(token), ttl: Some(TTL_MIN), done: false };
    match client.renew(&renewal).await?.outcome {
        RenewOutcome::Renewed(renewed) => filled_by(&[renewed.answer.fence.0], args, client).await,
        RenewOutcome::NotHolder => Ok(None),
    }
}

/// The holders of a lock; `None` if no node answers.
pub(super) async fn holders(name: &str, client: &Client) -> Option<Vec<HolderBody>> {
    Some(look_up(name, client).await?.map(|state| state.held.into_bodies()).unwrap_or_default())
}
