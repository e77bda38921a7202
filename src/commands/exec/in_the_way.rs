//! Lookups of the holders that block an exec. They detect that it is no standby, or would wait for itself.

use std::future::pending;
use std::time::Duration;

use lockstead_client::api::{Holder, HolderBody, Holders, rfc3339};
use lockstead_client::{CallError, Claim, Client, Freshness, InTheWay, Renew, RenewOutcome};
use tokio::time::{sleep, timeout};

use super::args::ExecArgs;
use super::schedule::Turn;
use super::times::TTL_MIN;
use crate::holders::blockers::{LOOK_UP_TIME_MAX, SAY_AFTER, look_up};
use crate::options::token_in_environment;
use crate::system::mark;

/// How often exec looks again while it can't tell who is in its way.
const LOOK_UP_INTERVAL: Duration = Duration::from_secs(5);
/// A nested exec whose acquire is answered within this time needs no lookup.
const NESTED_LOOK_UP_DELAY: Duration = Duration::from_millis(100);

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

/// Returns the lock for which this exec would wait for ever, because enclosing execs hold it. Otherwise it never returns.
pub(super) async fn until_nested(args: &ExecArgs, client: &Client) -> String {
    sleep(NESTED_LOOK_UP_DELAY).await;
    loop {
        match filled_by(&mark::enclosing_fences(), None, args, client).await {
            Ok(Some(name)) => return name,
            Ok(None) => pending().await,
            Err(_) => sleep(LOOK_UP_INTERVAL).await,
        }
    }
}

/// The lock that this exec can't get because of the holds with these fences alone, if there is one. Of a pool, they must
/// fill all locks. Those that the `refusal` doesn't show are looked up.
pub(super) async fn filled_by(
    fences: &[u64],
    refusal: Option<&InTheWay>,
    args: &ExecArgs,
    client: &Client,
) -> Result<Option<String>, CallError> {
    if fences.is_empty() {
        return Ok(None);
    }
    let is_own = |holder: &&Holder| !holder.body.done && fences.contains(&holder.body.fence.0);
    let has_room = |held: &Holders| args.terms.fits_beside(held.holders.iter().filter(is_own).map(|it| &it.terms));
    for name in args.terms.names(&args.name) {
        // The refusal of a paused lock shows no holders.
        let fits = match refusal.filter(|lock| lock.name == name && lock.paused.is_none()) {
            Some(lock) => has_room(&lock.held),
            None => client.lock_state(name, Freshness::Linearizable).await?.outcome.is_none_or(|it| has_room(&it.held)),
        };
        match (args.terms.is_pool(), fits) {
            (true, true) => return Ok(None),
            (false, false) => return Ok(Some(name.to_owned())),
            _ => {}
        }
    }
    Ok(args.terms.pool().first().cloned())
}

/// As [`filled_by`], for the hold on the refused lock whose token is in `LOCKSTEAD_TOKEN`.
pub(super) async fn filled_by_token(
    refusal: &InTheWay,
    args: &ExecArgs,
    client: &Client,
) -> Result<Option<String>, CallError> {
    let Some(token) = token_in_environment() else { return Ok(None) };
    // Only a renewal tells which hold a token is for. With the shortest TTL, it leaves the deadline as it is.
    let renewal = Renew { name: refusal.name.clone(), claim: Claim::Token(token), ttl: Some(TTL_MIN), done: false };
    match client.renew(&renewal).await?.outcome {
        RenewOutcome::Renewed(renewed) => filled_by(&[renewed.answer.fence.0], Some(refusal), args, client).await,
        RenewOutcome::NotHolder => Ok(None),
    }
}

/// The holders of a lock; `None` if no node answers.
pub(super) async fn holders(name: &str, client: &Client) -> Option<Vec<HolderBody>> {
    let holders = look_up(name, client).await?.map_or_default(|state| state.held.holders);
    Some(holders.into_iter().map(|holder| holder.body).collect())
}
