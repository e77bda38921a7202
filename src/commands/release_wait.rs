//! The wait of `release --owner --wait` for the steps that still run under an owner's hold.
//!
//! A running `exec --owner` renews the hold at least every 2 s, and so does the helper of a killed one. Without a renewal,
//! the hold's time left only falls. So the steps have ended once linearizable reads have seen it fall by [`QUIET_MS`]. That
//! counts lease time, which stands still in an outage.
//!
//! Invariants:
//! 1. The wait only reads, so it neither extends the hold nor disturbs another wait.
//! 2. A renewal starts the count again. So does a failed or slow read, because the same trouble may delay a renewal.
//! 3. Trouble that keeps coming back makes the count longer. A proxy may send every third request to a hung node, and then a
//!    few lucky reads can fall between two renewals. If such trouble lasts, a far longer count allows slow reads.
//! 4. Probes go with each read, and it counts as slow if one of them is. Alone, the ten reads of one count would miss such a
//!    node once in sixty times.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join, join_all};
use lockstead_client::api::HolderBody;
use lockstead_client::{CallError, Freshness, Wait};
use tokio::time::{Instant, sleep};

use crate::holders::owner::Owner;
use crate::options::ApiArgs;
use crate::output::{Exit, Failure, quoted, say};
use crate::runtime::print_refusal;

const QUIET_MS: u64 = 5_000;
/// The same after the second interruption of the count.
const QUIET_IN_TROUBLE_MS: u64 = 15_000;
/// The same if slow reads count too. A step would have to send twelve renewals in a row to a hung node.
const QUIET_IF_SLOW_MS: u64 = 40_000;
const READ_INTERVAL: Duration = Duration::from_millis(500);
/// A slower read counts as unanswered. It is below the second after which a client sends a request again.
const READ_TIME_MAX: Duration = Duration::from_millis(900);
/// With the read, these are five requests at once: one for each node, if a proxy takes five nodes in turn.
const PROBES: usize = 4;
/// A renewal of at most this age is a better reason to give than a slow read.
const RENEWAL_AGE_MAX: Duration = Duration::from_secs(10);

/// The milliseconds that each of the owner's holds has left, by fence. Each API key may have a hold under the owner's name.
type TimesLeft = BTreeMap<u64, u64>;

/// Waits until the owner's holds are no longer renewed, or have ended. Returns the fences that they had at first.
pub(super) async fn until_steps_end(owner: Owner<'_>, wait: Wait, api: &ApiArgs) -> Result<Vec<u64>, Failure> {
    let quiet = Duration::from_millis(QUIET_MS);
    let ends = match wait {
        Wait::No => Some(Instant::now() + quiet),
        Wait::UpTo(length) => Instant::now().checked_add(length.max(quiet)),
        Wait::Forever => None,
    };
    let mut count = Count::default();
    let mut has_said_why = false;
    let mut renewed_at = None;
    loop {
        let asked = Instant::now();
        let probes = (0..PROBES).map(|_| owner.client.lock_state(owner.lock, Freshness::Linearizable));
        let (read, _only_their_time_counts) = join(times_left(owner), join_all(probes)).await;
        let is_slow = asked.elapsed() > READ_TIME_MAX;
        let obstacle = match read {
            Ok(left) => match count.step(left, is_slow) {
                Step::Over => return Ok(count.fences.unwrap_or_default()),
                Step::Counting => None,
                Step::Renewed => {
                    renewed_at = Some(asked);
                    Some(still_renewed(owner))
                }
                Step::Slow if renewed_at.is_some_and(|at| at.elapsed() <= RENEWAL_AGE_MAX) => {
                    Some(still_renewed(owner))
                }
                Step::Slow => Some(Failure::new(Exit::Unavailable, "the cluster answers too slowly to show renewals")),
            },
            Err(error) => {
                count.note_failure();
                Some(Failure::from(print_refusal(error, api)))
            }
        };
        if let Some(Failure { exit, message }) = obstacle {
            let may_pass = matches!(exit, Exit::Busy | Exit::Unavailable);
            if !may_pass || ends.is_some_and(|ends| Instant::now() >= ends) {
                return Err(Failure::new(exit, format!("{} is not released: {message}", quoted(owner.lock))));
            }
            if !has_said_why {
                say(&format!("waiting to release {}: {message}", quoted(owner.lock)));
                has_said_why = true;
            }
        }
        sleep(READ_INTERVAL).await;
    }
}

fn still_renewed(owner: Owner<'_>) -> Failure {
    Failure::new(
        Exit::Busy,
        format!("the owner {} still renews it, so one of its steps is running", quoted(owner.name)),
    )
}

async fn times_left(Owner { name, lock, client }: Owner<'_>) -> Result<TimesLeft, CallError> {
    let Some(state) = client.lock_state(lock, Freshness::Linearizable).await?.outcome else {
        return Ok(TimesLeft::new());
    };
    let holders: Vec<HolderBody> = if state.held.holders.len() as u64 == state.held.holder_count {
        state.held.holders.into_iter().map(|holder| holder.body).collect()
    } else {
        // A lookup shows only the oldest holders. A watch begins with up to 10,000, once its node has caught up.
        client.watch(lock).next().await?.holds.into_iter().map(|hold| hold.holder.body).collect()
    };
    let own = holders.iter().filter(|holder| holder.owner.as_deref() == Some(name) && holder.cooldown.is_none());
    Ok(own.map(|holder| (holder.fence.0, holder.expires_in_ms)).collect())
}

/// The count of the time without a renewal.
#[derive(Default)]
struct Count {
    /// The holds of the first answer. A later hold belongs to a rerun.
    fences: Option<Vec<u64>>,
    /// The answer with which the count began, unless it was interrupted.
    first: Option<TimesLeft>,
    /// The same for the count that slow reads don't interrupt.
    first_if_slow: Option<TimesLeft>,
    latest: Option<TimesLeft>,
    interruptions: u32,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// No step runs under the holds.
    Over,
    Counting,
    Renewed,
    Slow,
}

impl Count {
    fn note_failure(&mut self) {
        self.first_if_slow = None;
        self.interrupt();
    }

    fn interrupt(&mut self) {
        self.interruptions += u32::from(self.first.take().is_some());
    }

    fn step(&mut self, mut left: TimesLeft, is_slow: bool) -> Step {
        let fences = self.fences.get_or_insert_with(|| left.keys().copied().collect());
        left.retain(|fence, _| fences.contains(fence));
        if left.is_empty() {
            return Step::Over;
        }
        let was_renewed = self.latest.replace(left.clone()).is_some_and(|latest| !has_fallen(&latest, &left, 0));
        if was_renewed {
            self.first_if_slow = None;
        }
        if has_fallen(self.first_if_slow.get_or_insert_with(|| left.clone()), &left, QUIET_IF_SLOW_MS) {
            return Step::Over;
        }
        if is_slow {
            self.interrupt();
            return if was_renewed { Step::Renewed } else { Step::Slow };
        }
        if was_renewed {
            self.first = Some(left);
            return Step::Renewed;
        }
        let quiet_ms = if self.interruptions > 1 { QUIET_IN_TROUBLE_MS } else { QUIET_MS };
        let first = self.first.get_or_insert_with(|| left.clone());
        if has_fallen(first, &left, quiet_ms) { Step::Over } else { Step::Counting }
    }
}

fn has_fallen(earlier: &TimesLeft, later: &TimesLeft, by_ms: u64) -> bool {
    later.iter().all(|(fence, now)| earlier.get(fence).is_some_and(|then| *then >= now + by_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a read: `?` if it failed, else `FENCE:SECONDS_LEFT,…`, with `~` in front if it was slow.
    fn check(reads: &str, expected: &str) {
        let mut count = Count::default();
        let mut step = |read: &str| {
            if read == "?" {
                count.note_failure();
                return "?".to_owned();
            }
            let holds = read.trim_start_matches('~').split(',').filter_map(|hold| hold.split_once(':'));
            let left = holds.map(|(fence, left)| (fence.parse().unwrap(), left.parse::<u64>().unwrap() * 1_000));
            format!("{:?}", count.step(left.collect(), read.starts_with('~')))
        };
        assert_eq!(reads.split(' ').map(&mut step).collect::<Vec<_>>().join(" "), expected, "{reads}");
    }

    #[test]
    fn the_count_needs_five_seconds_of_lease_time() {
        check("1:60 1:58 1:58 1:56 1:55", "Counting Counting Counting Counting Over");
    }

    #[test]
    fn a_renewal_starts_the_count_again_even_with_a_shorter_ttl() {
        check("1:60 1:56 1:57 1:53 1:52", "Counting Counting Renewed Counting Over");
        check("1:60,2:20 1:56,2:16 1:54,2:20 1:49,2:15", "Counting Counting Renewed Over");
    }

    #[test]
    fn a_failed_or_slow_read_starts_the_count_again() {
        check("1:60 1:56 ? 1:55 1:51 1:50", "Counting Counting ? Counting Counting Over");
        check("1:60 1:56 ~1:55 1:54 1:50 1:49", "Counting Counting Slow Counting Counting Over");
    }

    #[test]
    fn only_trouble_that_comes_back_makes_the_count_longer() {
        check("? 1:60 ? ~1:59 ? 1:58 1:53", "? Counting ? Slow ? Counting Over");
        check("1:60 ? 1:59 ~1:60 1:58 1:44 1:43", "Counting ? Counting Renewed Counting Counting Over");
    }

    #[test]
    fn slow_reads_count_after_forty_seconds_without_a_renewal_or_a_failure() {
        check("~1:99 ~1:60 ~1:59", "Slow Slow Over");
        check("~1:99 ~1:70 ~1:80 ~1:41 ~1:40", "Slow Slow Renewed Slow Over");
        check("~1:99 ? ~1:80 ~1:41 ~1:40", "Slow ? Slow Slow Over");
    }

    #[test]
    fn the_wait_ends_with_the_first_hold() {
        check("-", "Over");
        check("1:60 ~-", "Counting Over");
        check("1:60 2:60", "Counting Over");
    }
}
