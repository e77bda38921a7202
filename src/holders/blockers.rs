//! The line in which `acquire` and `exec` say for whom they wait, and the lookups behind it.

use std::future::pending;
use std::iter::once;
use std::time::Duration;

use futures::future::join_all;
use lockstead_client::api::{LockState, Waiter};
use lockstead_client::{Client, Freshness};
use tokio::time::{sleep, timeout};

use super::labels::{self, Labels};
use super::{notes, sharing};
use crate::options::TermsArgs;
use crate::output::{Reader, quoted, say};

/// How long a command waits for a lock before it says who has it.
pub(crate) const SAY_AFTER: Duration = Duration::from_secs(1);
/// The timeout of a lookup. It is short, because a command can go on without the result.
pub(crate) const LOOK_UP_TIME_MAX: Duration = Duration::from_secs(2);

/// Says once what the request with the labels `own` is waiting for, if the wait takes long. Never returns.
pub(crate) async fn announce<T>(name: &str, terms: &TermsArgs, own: &Labels, client: &Client) -> T {
    sleep(SAY_AFTER).await;
    if let Some(line) = waiting_line(name, terms, own, client).await {
        say(&line);
    }
    pending().await
}

/// The line for a long wait, if it is for a pool of several locks.
pub(crate) fn waiting_for_pool(terms: &TermsArgs) -> Option<String> {
    let [first, further @ ..] = terms.pool() else { return None };
    (!further.is_empty()).then(|| format!("waiting for {}{}", quoted(first), sharing::or_else(first, further)))
}

async fn waiting_line(name: &str, terms: &TermsArgs, own: &Labels, client: &Client) -> Option<String> {
    if let Some(line) = waiting_for_pool(terms) {
        return Some(line);
    }
    let locks = states(&terms.names(name), client).await;
    if let Some((name, pause)) = locks.iter().find_map(|lock| Some((&lock.name, lock.paused.as_ref()?))) {
        return Some(format!("waiting for {}, {}", quoted(name), notes::pause_line(pause, Reader::of_messages())));
    }
    match locks.iter().find(|lock| !terms.has_room_beside(&lock.held)) {
        Some(full) => behind_holders(full),
        None => behind_waiter(terms, own, &locks),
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
fn behind_waiter(terms: &TermsArgs, own: &Labels, locks: &[LockState]) -> Option<String> {
    let is_own = |waiter: &Waiter| own.iter().all(|(key, value)| waiter.body.metadata.get(key) == Some(value));
    let earlier = locks.iter().flat_map(|lock| {
        lock.waiters.iter().take_while(|waiter| !is_own(waiter)).map(move |waiter| (&lock.name, waiter))
    });
    let (name, waiter) = earlier.min_by_key(|(_, waiter)| terms.fits_beside(once(&waiter.terms)))?;
    let who = labels::in_short(waiter.body.owner.as_deref(), &waiter.body.metadata);
    Some(format!(
        "waiting for {}, behind an earlier request by {who}{}",
        quoted(name),
        sharing::waiter_terms(name, waiter)
    ))
}

/// The states of those of these locks that are held or waited for, as far as a node answers.
async fn states(names: &[&str], client: &Client) -> Vec<LockState> {
    join_all(names.iter().map(|name| look_up(name, client))).await.into_iter().flatten().flatten().collect()
}

/// The outer `None` says that no node has answered.
pub(crate) async fn look_up(name: &str, client: &Client) -> Option<Option<LockState>> {
    Some(timeout(LOOK_UP_TIME_MAX, client.lock_state(name, Freshness::Linearizable)).await.ok()?.ok()?.outcome)
}
