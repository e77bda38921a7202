//! Lookups of the holders that block an exec. They serve its messages, and detect that it would wait for itself.

use std::future::pending;
use std::iter::once;
use std::time::Duration;

use futures::future::join_all;
use lockstead_client::api::{Holder, HolderBody, Holders, LockState, Waiter};
use lockstead_client::{Client, Freshness, InTheWay};
use tokio::time::{sleep, timeout};

use super::args::ExecArgs;
use super::refusal::{SAY_AFTER, waiting_for_pool};
use crate::holders::{labels, sharing};
use crate::output::{Reader, quoted, say};
use crate::system::mark;

/// The timeout of a lookup. It is short, because exec can go on without the result.
const LOOK_UP_TIME_MAX: Duration = Duration::from_secs(2);

/// Says once what exec is waiting for, if the wait takes long. Never returns.
pub(super) async fn announce<T>(args: &ExecArgs, client: &Client) -> T {
    sleep(SAY_AFTER).await;
    if !args.quiet
        && let Some(line) = waiting_line(args, client).await
    {
        say(&line);
    }
    pending().await
}

async fn waiting_line(args: &ExecArgs, client: &Client) -> Option<String> {
    if let Some(line) = waiting_for_pool(args) {
        return Some(line);
    }
    let locks = states(&args.terms.names(&args.name), client).await;
    match locks.iter().find(|lock| !args.terms.has_room_beside(&lock.held)) {
        Some(full) => behind_holders(full),
        None => behind_waiter(args, &locks),
    }
}

fn behind_holders(lock: &LockState) -> Option<String> {
    let (name, oldest) =
        (quoted(&lock.name), labels::holder_since(&lock.held.holders.first()?.body, Reader::of_messages()));
    Some(match sharing::summary(&lock.held) {
        Some(summary) => format!("waiting for {name}, {summary}; the oldest is {oldest}"),
        None => format!("waiting for {name}, held by {oldest}"),
    })
}

/// Names the earlier waiter that blocks this request although all its locks have room. A waiter whose terms conflict
/// with this request is preferred.
fn behind_waiter(args: &ExecArgs, locks: &[LockState]) -> Option<String> {
    let own = labels::of_the_command(&args.command, args.labels.clone());
    let is_own = |waiter: &Waiter| own.iter().all(|(key, value)| waiter.body.metadata.get(key) == Some(value));
    let earlier = locks.iter().flat_map(|lock| {
        lock.waiters.iter().take_while(|waiter| !is_own(waiter)).map(move |waiter| (&lock.name, waiter))
    });
    let (name, waiter) = earlier.min_by_key(|(_, waiter)| args.terms.fits_beside(once(&waiter.terms)))?;
    let who = labels::in_short(waiter.body.owner.as_deref(), &waiter.body.metadata);
    Some(format!(
        "waiting for {}, behind an earlier request by {who}{}",
        quoted(name),
        sharing::waiter_terms(name, waiter)
    ))
}

/// The lock that this exec can't get because enclosing execs hold it, if there is one. A refusal shows only one lock,
/// so the others are looked up. Of a pool, they must hold all.
pub(super) async fn enclosing_lock(args: &ExecArgs, refusal: &InTheWay, client: &Client) -> Option<String> {
    let fences = mark::enclosing_fences();
    let encloses = |holder: &&Holder| !holder.body.done && fences.contains(&holder.body.fence.0);
    let has_no_room =
        |held: &Holders| !args.terms.fits_beside(held.holders.iter().filter(encloses).map(|holder| &holder.terms));
    if args.terms.is_pool() {
        let locks = states(&args.terms.names(&args.name), client).await;
        let full = locks.iter().filter(|lock| has_no_room(&lock.held)).count();
        return (full == args.terms.pool().len()).then(|| refusal.name.clone());
    }
    if has_no_room(&refusal.held) {
        return Some(refusal.name.clone());
    }
    let mut others = args.terms.names(&args.name);
    others.retain(|name| *name != refusal.name);
    states(&others, client).await.into_iter().find(|lock| has_no_room(&lock.held)).map(|lock| lock.name)
}

/// The holders of a lock; `None` if no node answers.
pub(super) async fn holders(name: &str, client: &Client) -> Option<Vec<HolderBody>> {
    Some(look_up(name, client).await?.map(|state| state.held.into_bodies()).unwrap_or_default())
}

async fn states(names: &[&str], client: &Client) -> Vec<LockState> {
    join_all(names.iter().map(|name| look_up(name, client))).await.into_iter().flatten().flatten().collect()
}

/// The outer `None` says that no node has answered.
async fn look_up(name: &str, client: &Client) -> Option<Option<LockState>> {
    Some(timeout(LOOK_UP_TIME_MAX, client.lock_state(name, Freshness::Linearizable)).await.ok()?.ok()?.outcome)
}
