//! The compare-and-swap loop that all work on keys goes through.
//!
//! It guesses that the locks are free, evaluates the work on that guess, and sends the result to the leader as a swap.
//! If the leader finds the locks in another state, it evaluates the work again on that state.
//!
//! The pipelined commands of a connection share one swap. So they take effect at one moment, which keeps their order. If
//! that swap is refused, one of its locks keeps changing, or the replies get long, the later commands are left for the
//! next swap.

use futures::{StreamExt as _, stream};
use lockstead_core::LockKey;
use lockstead_core::swap::{Change, STEPS_MAX, Standing, Step};
use tokio::time::Instant;

use super::budgets::Budgets;
use super::draft::{Draft, Known, too_many_keys};
use super::failure::Failure;
use super::key::Key;
use super::leader::{Decision, Leader, swap_of};
use super::renewal;
use super::resp::Reply;
use super::scripts::Scripts;
use super::work::{Evaluated, Work};
use crate::node::Locks;
use crate::unsent::SHORT_BYTES_MAX;

/// The most rounds to the leader for one piece of work.
pub(super) const ROUNDS_MAX: usize = 8;
/// The most pieces of work that a connection evaluates at a time. Each may make a long reply that is thrown away.
const EVALUATIONS_MAX: usize = 16;

/// Runs pieces of work on different keys, in order. Returns the replies to the first of them: at least one.
pub(super) async fn decide(
    leader: &Leader<'_, impl Locks>,
    scripts: &Scripts,
    budgets: &Budgets,
    mut draft: Draft,
    mut works: &[Work],
) -> Vec<Reply> {
    let (mut replies, mut rounds, mut known_since) = (Vec::new(), 0, Instant::now());
    // The locks that earlier evaluations would have taken, if they had been free.
    let mut wanted = Vec::new();
    loop {
        let evaluating: Vec<_> = works.iter().map(|work| work.evaluate(draft.clone(), scripts, budgets)).collect();
        let mut all = until_replies_are_long(evaluating, replies.iter().map(Reply::bytes).sum()).await;
        works = &works[..all.len()];
        let settled = all.iter().take_while(|evaluated| evaluated.is_settled()).count();
        count_refusals(leader, &all[..settled], &wanted);
        replies.extend(all.drain(..settled).filter_map(|evaluated| evaluated.reply));
        works = &works[settled..];
        let sent = Instant::now();
        let decision = match (works, &all[..]) {
            ([], _) => return replies,
            ([_], _) if rounds >= ROUNDS_MAX => Err(Failure::TryAgain("the lock keeps changing".to_owned())),
            ([work], [one]) if work.is_script() && is_renewed_apart(one, rounds) => {
                Box::pin(renewal::apply(leader, &one.draft, known_since)).await.map(|()| Decision::Swapped)
            }
            ([work], [one]) if one.steps.len() > STEPS_MAX => {
                if work.is_script() && one.draft.has_guess() {
                    read(leader, &all).await
                } else {
                    Err(too_many_keys())
                }
            }
            _ => swap_or_read(leader, &all).await,
        };
        match decision {
            Ok(Decision::Swapped) => {
                count_refusals(leader, &all, &wanted);
                replies.extend(all.into_iter().filter_map(|evaluated| evaluated.reply));
                return replies;
            }
            Ok(Decision::Found(known)) => {
                wanted.extend(steps_of(&all).filter(|step| takes_free_lock(step)).map(|step| step.lock.clone()));
                if rounds == 0 || works.len() == 1 {
                    rounds += 1;
                } else {
                    works = &works[..first_conflict(&all, &known).clamp(1, works.len() - 1)];
                }
                (draft, known_since) = (draft.knowing(known), sent);
            }
            // The refusal is about one of them. Nothing was changed, so they can be tried apart.
            Err(failure) if works.len() > 1 && !failure.means_unavailable() => works = &works[..works.len() / 2],
            Err(failure) => {
                let is_unchanged = |one: &Evaluated| failure == Failure::OutcomeUnknown && !one.writes();
                let failure_of = |one| if is_unchanged(one) { Failure::NoLeader } else { failure.clone() };
                replies.extend(all.iter().map(failure_of).map(Reply::Error));
                return replies;
            }
        }
    }
}

fn takes_free_lock(step: &Step) -> bool {
    step.expected == Standing::Free && matches!(step.change, Some(Change::Take(..)))
}

/// Counts the locks that some finished work has `wanted`, and has left alone because they were taken.
fn count_refusals(leader: &Leader<'_, impl Locks>, finished: &[Evaluated], wanted: &[LockKey]) {
    let left_alone = steps_of(finished).filter(|step| step.change.is_none() && step.expected != Standing::Free);
    for step in left_alone.filter(|step| wanted.contains(&step.lock)) {
        leader.node.count_refusal(&step.lock);
    }
}

/// The first results, up to the one whose reply makes the output long. `bytes` is the size of the earlier replies.
async fn until_replies_are_long(evaluating: Vec<impl Future<Output = Evaluated>>, mut bytes: usize) -> Vec<Evaluated> {
    let mut all = Vec::with_capacity(evaluating.len());
    let mut results = stream::iter(evaluating).buffered(EVALUATIONS_MAX);
    while let Some(evaluated) = results.next().await {
        bytes += evaluated.reply.as_ref().map_or(0, Reply::bytes);
        all.push(evaluated);
        if bytes > SHORT_BYTES_MAX {
            break;
        }
    }
    all
}

/// Whether a script only renews locks, and they don't fit into one swap or have changed under one.
fn is_renewed_apart(Evaluated { draft, steps, .. }: &Evaluated, rounds: usize) -> bool {
    let only_renews = !draft.has_guess() && draft.keys().iter().all(Key::keeps_value);
    only_renews && steps.len() > 1 && (rounds > 1 || swap_of(steps.clone()).is_err())
}

async fn swap_or_read(leader: &Leader<'_, impl Locks>, all: &[Evaluated]) -> Result<Decision, Failure> {
    if all.iter().any(|one| one.reply.is_none()) {
        return read(leader, all).await;
    }
    leader.send(&swap_of(steps_of(all).cloned().collect())?).await
}

async fn read(leader: &Leader<'_, impl Locks>, all: &[Evaluated]) -> Result<Decision, Failure> {
    let locks: Vec<LockKey> = steps_of(all).map(|step| step.lock.clone()).collect();
    // Scripts that select databases can use more keys than they name. One swap has to read them all at one moment.
    if all.len() > 1 && locks.len() > STEPS_MAX {
        return Err(too_many_keys());
    }
    leader.read(&locks).await.map(Decision::Found)
}

fn steps_of(all: &[Evaluated]) -> impl Iterator<Item = &Step> {
    all.iter().flat_map(|one| &one.steps)
}

/// The place of the first piece of work that has a lock in another state than it expected.
fn first_conflict(all: &[Evaluated], known: &Known) -> usize {
    let is_as_expected = |step: &Step| known.get(&step.lock).is_some_and(|found| found.standing == step.expected);
    all.iter().take_while(|one| one.steps.iter().all(is_as_expected)).count()
}
