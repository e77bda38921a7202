//! The jump of the fencing counter at the first grant of a term.
//!
//! Disks that were put back to a snapshot have forgotten the latest fencing tokens, and no node can tell. So every new
//! leader skips ahead, by the wall clock. It can't simply jump to the clock: one that is years ahead would lift the tokens
//! beyond the reach of a restore from an earlier backup. A fixed step won't do either, because a leader after the
//! rollback would take the same step as one before it.
//!
//! So the counter jumps to the next *mark*. Marks lie [`LIFT_MAX`] apart, and all move up by one each millisecond.
//!
//! Invariants:
//! 1. A lift is smaller than [`LIFT_MAX`], and ends at or below the clock in microseconds.
//! 2. Lifts don't add up: several end at the same mark as the last one alone. That makes forgotten elections harmless,
//!    and bounds the effect of a wrong clock. ADR 18 lists the exceptions.
//! 3. A restored counter is not lifted until true time has passed it. Lease time proves that, whatever the wall clock says.

use crate::base::identity::ClusterId;
use crate::base::units::{FENCE_MAX, Fence, LeaseTime, WallTime};
use crate::table::Table;

/// The bound of a lift: a day in microseconds. A restore starts this far ahead of the clock, which has caught up by the end
/// of the default hold-off.
pub const LIFT_MAX: u64 = 86_400_000_000;
/// A counter that is only this far above a mark stays. So a clock that has stepped back by up to two days takes no further step.
const SKEW_MAX: u64 = 2 * 86_400_000;
/// The lease time after which the clock has surely caught up with a restored counter.
const LEAD_LASTS_MS: u64 = 25 * 3_600_000;
/// The oldest clusters count from 1, and their users may keep tokens in 32 bits. Such a counter is never lifted.
const LIFTED_MIN: u64 = 1 << 32;
/// A counter is never lifted beyond this, so that a wrong clock can't use up the tokens.
const LIFTED_MAX: u64 = FENCE_MAX.0 / 2;

/// Whether a restore has set the counter ahead of the clock so recently that a lift would add to its lead (invariant 3).
/// Only a restored lineage has a hold-off, even if that is of no length.
pub(crate) fn has_lead(table: &Table) -> bool {
    table.no_grant_before() > LeaseTime(0) && table.time() < table.no_grant_before().plus_ms(LEAD_LASTS_MS)
}

/// The counter after a lift. Each cluster has marks of its own, so that two clusters don't grant equal tokens.
pub(crate) fn lifted(counter: Fence, cluster: ClusterId, now: WallTime) -> Fence {
    let offset = u64::try_from(cluster.0 % u128::from(LIFT_MAX)).expect("the remainder is below a u64");
    let step = (offset + now.0 % LIFT_MAX + LIFT_MAX - counter.0 % LIFT_MAX) % LIFT_MAX;
    if counter.0 < LIFTED_MIN || step >= LIFT_MAX - SKEW_MAX {
        return counter;
    }
    let clock_us = now.0.saturating_mul(1_000);
    counter.max(Fence((counter.0 + step).min(clock_us).min(LIFTED_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Residue;

    const HOUR_MS: u64 = 3_600_000;
    const YEAR_MS: u64 = 365 * 24 * HOUR_MS;
    const FOUNDED_MS: u64 = 1_800_000_000_000;
    const FIRST: Fence = Fence(FOUNDED_MS * 1_000);

    fn clusters() -> impl Iterator<Item = ClusterId> {
        (1..50).map(|number| ClusterId(number * 1_234_567_891))
    }

    /// The counter after ten terms of an hour each, with a million grants in each.
    fn after_ten_terms(counter: Fence, cluster: ClusterId, from_ms: u64) -> Fence {
        let term =
            |counter, hour: u64| Fence(lifted(counter, cluster, WallTime(from_ms + hour * HOUR_MS)).0 + 1_000_000);
        (0..10).fold(counter, term)
    }

    #[test]
    fn a_lift_passes_the_tokens_of_forgotten_terms_at_any_age() {
        for cluster in clusters() {
            for snapshot_ms in [FOUNDED_MS + HOUR_MS, FOUNDED_MS + 3 * YEAR_MS] {
                let forgotten = after_ten_terms(FIRST, cluster, snapshot_ms);
                let now = WallTime(snapshot_ms + 10 * HOUR_MS);
                let counter = lifted(FIRST, cluster, now);
                assert!(forgotten < counter && counter.0 <= now.0 * 1_000, "{cluster}: {forgotten:?}, {counter:?}");
            }
        }
    }

    #[test]
    fn a_wrong_clock_takes_one_step_however_many_leaders_believe_it() {
        for cluster in clusters() {
            let counter = after_ten_terms(FIRST, cluster, FOUNDED_MS + 50 * YEAR_MS);
            assert!(counter.0 < FIRST.0 + LIFT_MAX + 10 * HOUR_MS, "{cluster}: {counter:?}");
        }
    }

    #[test]
    fn a_leader_whose_clock_is_a_day_behind_takes_no_further_step() {
        let now_ms = FOUNDED_MS + YEAR_MS;
        let counter = lifted(FIRST, ClusterId(7), WallTime(now_ms));
        assert_eq!(lifted(counter, ClusterId(7), WallTime(now_ms - 24 * HOUR_MS)), counter);
    }

    #[test]
    fn only_a_restored_counter_has_a_lead_and_only_for_a_day() {
        let check = |no_grant_before, time| {
            let residue =
                Residue { no_grant_before: LeaseTime(no_grant_before), time: LeaseTime(time), ..Residue::default() };
            has_lead(&Table::from_residue(&residue))
        };
        assert!(!check(0, 0));
        assert!(check(1, 24 * HOUR_MS));
        assert!(!check(1, 26 * HOUR_MS));
    }

    #[test]
    fn a_counter_stays_if_it_is_small_nearly_used_up_or_ahead_of_the_clock() {
        for (counter, now_ms) in [(Fence(77), FOUNDED_MS), (FENCE_MAX, u64::MAX), (FIRST, FOUNDED_MS - 1), (FIRST, 0)] {
            assert_eq!(lifted(counter, ClusterId(7), WallTime(now_ms)), counter);
        }
    }
}
