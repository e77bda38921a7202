//! The residue with which a new lineage begins, from nothing or from the residue of an earlier lineage.
//!
//! The new lineage's fencing tokens lie above all earlier ones, even those that no surviving node knows:
//! - The highest known token never falls. So new tokens always exceed those in the backup or in the survivor's log.
//! - The wall clock covers the grants that were made after the backup, or only on the lost nodes. The tokens of every
//!   lineage begin at the wall clock in microseconds, and each grant adds one. No cluster makes a million grants a
//!   second, so its tokens stay below the wall clock in microseconds, unless the clock is set back.
//! - A clock that was set back is refused if that can be detected. It is detected if the clock is behind the time of
//!   the backup, the last write on the survivor, a hold on the survivor, or the highest known token. That token is at
//!   least the one with which the old lineage began.
//! - A clock that was set back to a moment after all of these still covers the lost grants, unless they average more
//!   than a million a second from the old lineage's beginning to that moment.
//! - The operator can give a floor for the tokens, which is trusted. That is the only way to go on if an earlier floor,
//!   or a clock that was ahead, has lifted the tokens above the wall clock.

use lockstead_core::{ClusterId, Fence, FencesUsedUp, HoldOff, Residue, WallTime};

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
        let by_clock = Fence(now.0.saturating_add(1).saturating_mul(1_000));
        if self.fence_floor.is_none() && by_clock < before.last_fence {
            return Err(LineageError::ClockBehind((before.last_fence.0 - by_clock.0).div_ceil(1_000)));
        }
        let fence_floor = self.fence_floor.map_or(by_clock, |floor| floor.max(by_clock));
        Ok(before.reborn(fence_floor, self.hold_off)?)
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
    use lockstead_core::LeaseTime;

    use super::*;

    const DEAD: NewLineage = NewLineage { hold_off: HoldOff::HoldersAreDead, fence_floor: None };

    fn before() -> Residue {
        Residue { time: LeaseTime(500), last_fence: Fence(77), ..Residue::default() }
    }

    fn last_fence(lineage: NewLineage, now: u64) -> Result<u64, LineageError> {
        lineage.residue(&before(), WallTime(1_000), WallTime(now)).map(|residue| residue.last_fence.0)
    }

    #[test]
    fn fences_begin_above_the_wall_clock_in_microseconds() {
        assert_eq!(last_fence(DEAD, 1_000), Ok(1_001_000));
        assert_eq!(last_fence(DEAD, 1_001), Ok(1_002_000));
    }

    #[test]
    fn a_clock_behind_the_backup_is_refused_unless_a_floor_is_named() {
        assert_eq!(last_fence(DEAD, 999), Err(LineageError::ClockBehind(1)));
        let floor = |floor| NewLineage { fence_floor: Some(Fence(floor)), ..DEAD };
        assert_eq!(last_fence(floor(5_000_000), 999), Ok(5_000_000));
        assert_eq!(last_fence(floor(7), 999), Ok(1_000_000));
        assert_eq!(last_fence(floor(7), 0), Ok(1_000));
    }

    #[test]
    fn a_clock_behind_the_highest_fence_known_is_refused_unless_a_floor_is_named() {
        let before = |last_fence| Residue { last_fence: Fence(last_fence), ..before() };
        let begun = |last_fence, fence_floor: Option<u64>| {
            let lineage = NewLineage { fence_floor: fence_floor.map(Fence), ..DEAD };
            lineage.residue(&before(last_fence), WallTime(1_000), WallTime(2_000)).map(|residue| residue.last_fence.0)
        };
        assert_eq!(begun(2_001_000, None), Ok(2_001_000));
        assert_eq!(begun(2_001_001, None), Err(LineageError::ClockBehind(1)));
        assert_eq!(begun(9_000_000, None), Err(LineageError::ClockBehind(6_999)));
        assert_eq!(begun(9_000_000, Some(9_500_000)), Ok(9_500_000));
        assert_eq!(begun(9_000_000, Some(1)), Ok(9_000_000));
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
