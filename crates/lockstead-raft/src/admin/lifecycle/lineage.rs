//! The residue with which a new lineage begins, from nothing or from the residue of an earlier lineage.
//!
//! The new lineage's fencing tokens lie above all earlier ones, even those that no surviving node knows:
//! - The highest known token never falls. So new tokens always exceed those in the backup or in the survivor's log.
//! - The wall clock covers the grants that were made after the backup, or only on the lost nodes. A new cluster's tokens
//!   begin at the wall clock in microseconds. No cluster makes a million grants a second, and a leader lifts the counter
//!   only up to its clock. If that was ahead, the lift is below [`LIFT_MAX`]. So a lineage that follows another begins
//!   this far ahead of the clock. That lead doesn't grow with further lineages, so the oldest backup stays as good.
//! - Known tokens may be further ahead, after several wrong clocks. The lineage then begins as far above them as the
//!   time since, and one more lift, could have brought them.
//! - A clock that was set back is refused if that can be detected. It is detected if the clock is behind the time of
//!   the backup, the last write on the survivor or a hold on the survivor, or far behind the highest known token.
//! - The operator can give a floor for the tokens, which is trusted. That is the only way to go on after such a refusal.

use lockstead_core::{ClusterId, Fence, FencesUsedUp, HoldOff, LIFT_MAX, LeaseTime, Residue, WallTime};

/// Lifts don't explain tokens that are further ahead of the clock than this. The clock is taken for wrong then.
const LEAD_MAX: u64 = 30 * LIFT_MAX;

/// The operator's settings for a new lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewLineage {
    /// The time for which the new lineage grants nothing.
    pub hold_off: HoldOff,
    /// A number that all new fencing tokens exceed. It must be at least the highest token ever issued. With a floor,
    /// the wall clock is not checked.
    pub fence_floor: Option<Fence>,
}

/// Why no new lineage can begin. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LineageError {
    /// Fencing tokens taken from this clock might have been issued before. Set the clock, or give a fence floor.
    #[error("the wall clock of this machine is {0} ms behind what it goes on from")]
    ClockBehind(u64),
    /// No fencing token is left.
    #[error(transparent)]
    FencesUsedUp(#[from] FencesUsedUp),
}

/// A lineage that has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Begun {
    /// The new cluster id.
    pub cluster_id: ClusterId,
    /// The lineage's first fencing token lies above this number.
    pub last_fence: Fence,
    /// The time for which nothing is granted, in milliseconds of lease time. It does not run down while the cluster has
    /// no leader.
    pub hold_off_ms: u64,
}

impl NewLineage {
    /// Returns the residue of a lineage that begins at `now`. `before` is the old residue, taken at `taken_at`.
    ///
    /// # Errors
    /// [`LineageError`].
    pub fn residue(&self, before: &Residue, taken_at: WallTime, now: WallTime) -> Result<Residue, LineageError> {
        self.check_clock(taken_at, now)?;
        // The extra millisecond lifts the tokens above those of a lineage that was restored from the same backup a
        // moment ago.
        let clock_us = now.0.saturating_add(1).saturating_mul(1_000);
        let known = before.last_fence.0;
        let lead = known.saturating_sub(clock_us);
        // This doesn't depend on `now`, so a later restore of the same backup begins higher.
        let earlier_lead = known.saturating_sub(taken_at.0.saturating_add(1).saturating_mul(1_000));
        let by_clock = match self.fence_floor {
            _ if known == 0 => clock_us,
            None if lead > LEAD_MAX => return Err(LineageError::ClockBehind(lead.div_ceil(1_000))),
            None if earlier_lead > LIFT_MAX => clock_us.saturating_add(LIFT_MAX + earlier_lead.min(LEAD_MAX)),
            _ => clock_us.saturating_add(LIFT_MAX),
        };
        let fence_floor = self.fence_floor.map_or(Fence(by_clock), |floor| floor.max(Fence(by_clock)));
        let mut residue = before.reborn(fence_floor, self.hold_off)?;
        if known > 0 && residue.no_grant_before <= residue.time {
            // The end of the hold-off tells later leaders since when the tokens have had their lead. 0 would mean never.
            residue.time = residue.time.max(LeaseTime(1));
            residue.no_grant_before = residue.time;
        }
        Ok(residue)
    }

    /// Refuses a clock that is behind `known`, a moment in the past. With a fence floor, any clock is accepted.
    ///
    /// # Errors
    /// [`LineageError::ClockBehind`].
    pub(crate) fn check_clock(&self, known: WallTime, now: WallTime) -> Result<(), LineageError> {
        if now < known && self.fence_floor.is_none() {
            return Err(LineageError::ClockBehind(known.0 - now.0));
        }
        Ok(())
    }
}

impl Begun {
    pub(crate) fn new(cluster_id: ClusterId, residue: &Residue) -> Self {
        let hold_off_ms = residue.no_grant_before.ms_since(residue.time);
        Self { cluster_id, last_fence: residue.last_fence, hold_off_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEAD: NewLineage = NewLineage { hold_off: HoldOff::HoldersAreDead, fence_floor: None };

    fn before() -> Residue {
        Residue { time: LeaseTime(500), last_fence: Fence(77), ..Residue::default() }
    }

    fn last_fence(lineage: NewLineage, now: u64) -> Result<u64, LineageError> {
        lineage.residue(&before(), WallTime(1_000), WallTime(now)).map(|residue| residue.last_fence.0)
    }

    #[test]
    fn a_new_cluster_begins_at_the_clock_and_a_restored_one_a_lift_above_it() {
        assert_eq!(DEAD.residue(&Residue::default(), WallTime(0), WallTime(1_000)).unwrap().last_fence.0, 1_001_000);
        assert_eq!(last_fence(DEAD, 1_000), Ok(LIFT_MAX + 1_001_000));
        assert_eq!(last_fence(DEAD, 1_001), Ok(LIFT_MAX + 1_002_000));
    }

    #[test]
    fn a_clock_behind_the_backup_is_refused_unless_a_floor_is_named() {
        assert_eq!(last_fence(DEAD, 999), Err(LineageError::ClockBehind(1)));
        let floor = |floor| NewLineage { fence_floor: Some(Fence(floor)), ..DEAD };
        assert_eq!(last_fence(floor(5 * LIFT_MAX), 999), Ok(5 * LIFT_MAX));
        assert_eq!(last_fence(floor(7), 999), Ok(LIFT_MAX + 1_000_000));
    }

    #[test]
    fn tokens_ahead_of_the_clock_are_passed_if_lifts_explain_them_and_else_need_a_floor() {
        let clock_us = 2_001_000;
        let lead_after = |lead: u64, fence_floor| {
            let before = Residue { last_fence: Fence(clock_us + lead), ..before() };
            let begun = NewLineage { fence_floor, ..DEAD }.residue(&before, WallTime(1_000), WallTime(2_000));
            begun.map(|residue| residue.last_fence.0 - clock_us)
        };
        assert_eq!(
            lead_after(LIFT_MAX - 1_000_000, None),
            Ok(LIFT_MAX),
            "the lead of an earlier restore must not grow"
        );
        assert_eq!(lead_after(2 * LIFT_MAX, None), Ok(3 * LIFT_MAX + 1_000_000));
        assert_eq!(lead_after(LEAD_MAX + 1, None), Err(LineageError::ClockBehind(LEAD_MAX / 1_000 + 1)));
        assert_eq!(lead_after(LEAD_MAX + 1, Some(Fence(1))), Ok(LEAD_MAX + 1));
    }

    #[test]
    fn a_restore_without_a_hold_off_still_notes_when_its_lead_began() {
        let begun = |before| DEAD.residue(&before, WallTime(0), WallTime(1)).unwrap().no_grant_before.0;
        assert_eq!(begun(before()), 500);
        assert_eq!(begun(Residue { time: LeaseTime(0), ..before() }), 1);
        assert_eq!(begun(Residue::default()), 0);
    }

    #[test]
    fn a_later_restore_of_the_same_backup_begins_higher() {
        let before = Residue { last_fence: Fence(2 * LIFT_MAX), ..before() };
        let begins = |hour: u64| DEAD.residue(&before, WallTime(0), WallTime(hour * 3_600_000)).unwrap().last_fence;
        assert!((0..100).all(|hour| begins(hour) < begins(hour + 1)));
    }

    #[test]
    fn a_clock_beyond_the_last_fence_is_refused() {
        assert!(matches!(last_fence(DEAD, u64::MAX), Err(LineageError::FencesUsedUp(_))));
    }

    #[test]
    fn what_has_begun_tells_how_long_nothing_is_granted() {
        let held_off = NewLineage { hold_off: HoldOff::Length(250), ..DEAD };
        let begun = |lineage: NewLineage| {
            let residue = lineage.residue(&before(), WallTime(0), WallTime(1)).unwrap();
            Begun::new(ClusterId(7), &residue).hold_off_ms
        };
        assert_eq!((begun(held_off), begun(DEAD)), (250, 0));
    }
}
