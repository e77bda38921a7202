//! The check for locks that nobody owns. The exceptions are those of `docs/lock-reference.md` and `docs/writing-a-client.md`.

use lockstead_core::{DropReason, Fence, Hold};

use super::{Intent, Programs};
use crate::judge::{Judge, Serial, serial_of, short};
use crate::report::{Rule, Seconds};
use crate::tally::Rare;
use crate::trace::{count, now};

/// After faults, a repeat in the background gets through within this much of a calm.
const BACKGROUND_MS: u64 = 3_000;

/// The way in which a caller ends its hold.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ending {
    Release,
    ReleaseAfterLoss,
    Keep { length_ms: u64 },
}

/// What has become of a request, as far as it decides whether its holds must end.
pub(super) struct Fate {
    /// The term in which it was made.
    term: u64,
    ended_at: Option<u64>,
    pub(super) granted_at: u64,
    /// The hold that its caller has used, and how that has ended.
    used: Option<(Fence, Ending)>,
    /// The last hold that a release has ended.
    pub(super) released: Option<Fence>,
    /// A hold that no cancel was sure to prevent.
    uncancelled: Option<Fence>,
    /// The client must not end its holds, or can't.
    pub(super) may_stay: bool,
}

impl Fate {
    pub(super) fn new(intent: Intent, term: u64) -> Self {
        let may_stay = intent.is_repeatable;
        Self { term, ended_at: None, granted_at: 0, used: None, released: None, uncancelled: None, may_stay }
    }

    pub(super) fn end_use(&mut self) {
        self.ended_at = Some(now());
    }

    fn ending_of(&self, hold: &Hold) -> Option<Ending> {
        self.used.filter(|(fence, _)| *fence == hold.fence).map(|(_, ending)| ending)
    }

    /// The moment since which a hold has been due to end.
    fn orphaned_at(&self, hold: &Hold) -> Option<u64> {
        let must_end = match self.ending_of(hold) {
            Some(Ending::Release) => true,
            Some(Ending::ReleaseAfterLoss) => hold.delay_ms == 0,
            Some(Ending::Keep { .. }) => false,
            None => self.uncancelled != Some(hold.fence),
        };
        let ended_at = self.ended_at.filter(|_| must_end && !self.may_stay && hold.cooldown.is_none())?;
        Some(ended_at.max(self.granted_at))
    }
}

impl Programs {
    pub(super) fn fate(&mut self, serial: Serial) -> &mut Fate {
        self.fates.get_mut(&serial).expect("a program's request")
    }

    /// A new leader doesn't know the cancels that the old one has answered.
    pub(in crate::judge) fn note_grant(&mut self, hold: &Hold, term: u64) {
        if let Some(fate) = self.fates.get_mut(&serial_of(&hold.metadata)) {
            fate.granted_at = now();
            fate.uncancelled = (term != fate.term).then_some(hold.fence);
        }
    }

    pub(in crate::judge) fn note_end(&mut self, hold: &Hold, reason: DropReason) {
        let Some(fate) = self.fates.get_mut(&serial_of(&hold.metadata)) else { return };
        if reason == DropReason::Released {
            fate.released = Some(hold.fence);
        }
        let is_by_client = matches!(reason, DropReason::Released | DropReason::GivenBack);
        if is_by_client && fate.orphaned_at(hold).is_some_and(|at| now() > at + BACKGROUND_MS) {
            count(Rare::LateCleanUp);
        }
    }

    /// Whether this is a program's hold, and a release skips no delay. `beliefs.rs` finds a release that comes too early.
    pub(in crate::judge) fn may_release(&self, hold: &Hold) -> bool {
        let was_lost = |fate: &Fate| matches!(fate.ending_of(hold), Some(Ending::ReleaseAfterLoss));
        self.fates.get(&serial_of(&hold.metadata)).is_some_and(|fate| hold.delay_ms == 0 || !was_lost(fate))
    }
}

impl Judge {
    pub(super) fn note_ending(&mut self, serial: Serial, fence: Fence, ending: Ending) {
        let fate = self.programs.fate(serial);
        fate.used = Some((fence, ending));
        fate.end_use();
        if let Ending::Keep { length_ms } = ending {
            let facts = &mut self.requests[serial].facts;
            facts.keep_ms = length_ms;
            facts.has_reported_done = true;
        }
    }

    pub(in crate::judge) fn check_orphans(&self) {
        for hold in self.holds_of_programs() {
            let serial = serial_of(&hold.metadata);
            let Some(since) = self.programs.fates[&serial].orphaned_at(hold) else { continue };
            let had_faults = !self.is_calm_since(self.requests[serial].facts.made_at);
            let bound_ms = if had_faults { self.clean_up_after_faults_ms() } else { self.clean_up_ms() };
            if now() > since + bound_ms && self.is_clear_for(bound_ms) {
                let what = format!("has left {} to nobody since {}", short(hold.fence), Seconds(since));
                self.blame(Rule::NoGhostHolds, serial, &what);
            }
        }
    }

    /// The time of several requests, because the releases of a burst take turns.
    pub(super) fn clean_up_ms(&self) -> u64 {
        4 * self.request_ms()
    }

    pub(crate) fn clean_up_after_faults_ms(&self) -> u64 {
        self.clean_up_ms() + BACKGROUND_MS
    }

    pub(crate) fn holds_of_programs(&self) -> impl Iterator<Item = &Hold> {
        let has_programs = self.plan.programs > 0;
        self.log
            .holds
            .values()
            .filter(move |it| has_programs && self.programs.fates.contains_key(&serial_of(&it.metadata)))
    }
}
