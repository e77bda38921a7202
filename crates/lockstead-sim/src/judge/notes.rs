//! The checks of pauses and sequence numbers. The judge works the numbers out from the grants, not from their records.

use std::collections::{BTreeMap, BTreeSet};

use lockstead_core::notes::{LockNotes, NoteChange};
use lockstead_core::{Fence, Hold, LockKey, Op, Outcome, WallTime};

use super::history::History;
use super::{Judge, serial_of};
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail, now};
use crate::world::EPOCH_MS;

#[derive(Default)]
pub(super) struct Notes {
    locks: BTreeMap<LockKey, Noted>,
    /// The fences whose numbers somebody has asked to reset.
    resets: BTreeSet<Fence>,
}

#[derive(Default)]
struct Noted {
    is_paused: History<bool>,
    pause_end: Option<WallTime>,
    /// The pauses and resumes that were sent, and may still take effect, each with the time of that.
    asked: Vec<(NoteChange, u64)>,
    /// The grants with a number since the last reset that were not given back.
    grants: Vec<(u64, Fence)>,
    last_grant: History<Option<(u64, Fence)>>,
}

impl Noted {
    fn note_grants(&mut self, index: u64) {
        self.last_grant.set(index, self.grants.last().copied());
    }
}

fn last_grant_in(notes: &LockNotes) -> Option<(u64, Fence)> {
    notes.sequence.as_ref().map(|last| (last.number, last.fence))
}

impl Notes {
    pub(super) fn inherit(&mut self, table: &lockstead_core::notes::Notes) {
        for (lock, notes) in table.list("", "") {
            let known = self.locks.entry(lock.clone()).or_default();
            known.is_paused.set(0, notes.pause.is_some());
            known.pause_end = notes.pause.as_ref().and_then(|pause| pause.until);
            known.grants.extend(last_grant_in(notes));
            known.note_grants(0);
        }
    }

    pub(super) fn note_sent(&mut self, op: &Op) {
        match op {
            Op::Note(_, NoteChange::ResetSequence(fence)) => drop(self.resets.insert(*fence)),
            Op::Note(lock, change) => self.locks.entry(lock.clone()).or_default().asked.push((change.clone(), now())),
            _ => {}
        }
    }

    pub(super) fn note_settled(&mut self, op: &Op) {
        if let Op::Note(lock, change) = op
            && let Some(Noted { asked, .. }) = self.locks.get_mut(lock)
            && let Some(at) = asked.iter().rposition(|(asked, _)| asked == change)
        {
            asked.remove(at);
        }
    }

    /// Whether a lock was paused at some moment since an entry.
    pub(super) fn was_paused(&self, lock: &LockKey, since: u64) -> bool {
        self.locks.get(lock).is_some_and(|known| known.is_paused.was(since, |is_so| *is_so))
    }

    pub(super) fn are(&self, table: &lockstead_core::notes::Notes) -> bool {
        let own = self.locks.iter().map(|(lock, known)| (lock, *known.is_paused.last(), *known.last_grant.last()));
        let found = table.list("", "").map(|(lock, notes)| (lock, notes.pause.is_some(), last_grant_in(notes)));
        own.filter(|(_, is_paused, last)| *is_paused || last.is_some()).eq(found)
    }

    pub(super) fn give_back(&mut self, index: u64, fence: Fence) {
        for known in self.locks.values_mut() {
            if known.grants.pop_if(|(_, last)| *last == fence).is_some() {
                count(Rare::SequenceGivenBack);
                known.note_grants(index);
            }
        }
    }

    /// Whether each part of these notes was so at some moment since an entry.
    fn were(&self, lock: &LockKey, since: u64, notes: &LockNotes) -> bool {
        self.locks.get(lock).map_or(notes.is_empty(), |known| {
            known.is_paused.was(since, |is_so| *is_so == notes.pause.is_some())
                && known.last_grant.was(since, |last| *last == last_grant_in(notes))
        })
    }
}

impl Judge {
    pub(super) fn commit_notes(&mut self, index: u64, lock: &LockKey, notes: &LockNotes) {
        self.check_new_pause_end(index, lock, notes);
        let error_ms = self.wall_error_ms();
        let known = self.notes.locks.entry(lock.clone()).or_default();
        let may_be_over =
            known.pause_end.is_some_and(|end| error_ms.is_none_or(|error_ms| end.0 <= EPOCH_MS + now() + error_ms));
        let is_paused = notes.pause.is_some();
        let is_asked = known.asked.iter().any(|(change, _)| matches!(change, NoteChange::Pause(..)) == is_paused);
        if is_paused != *known.is_paused.last() && !is_asked && (is_paused || !may_be_over) {
            fail(Rule::Notes, Some(lock), format!("entry {index} pauses or resumes a lock unasked"));
        }
        known.is_paused.set(index, is_paused);
        known.pause_end = notes.pause.as_ref().and_then(|pause| pause.until);
        if notes.sequence.is_none() && known.grants.last().is_some_and(|(_, fence)| self.notes.resets.contains(fence)) {
            known.grants.clear();
            known.note_grants(index);
        }
    }

    /// Checks that a pause is to end after the time that an operator has asked for.
    fn check_new_pause_end(&self, index: u64, lock: &LockKey, notes: &LockNotes) {
        let Some(end) = notes.pause.as_ref().and_then(|pause| pause.until) else { return };
        let Some(known) = self.notes.locks.get(lock).filter(|known| known.pause_end != Some(end)) else { return };
        let is_asked = known.asked.iter().any(|(change, sent)| match change {
            NoteChange::Pause(_, Some(length_ms)) => self.was_cluster_time(WallTime(end.0 - length_ms), *sent),
            _ => false,
        });
        if !is_asked {
            fail(Rule::Notes, Some(lock), format!("entry {index} gives a pause an end that nobody asked for"));
        }
    }

    /// Checks a grant against the notes on its locks, and takes its number in.
    pub(super) fn check_notes(&mut self, index: u64, hold: &Hold) {
        let serial = serial_of(&hold.metadata);
        for lock in hold.terms().locks() {
            if self.notes.locks.get(lock).is_some_and(|known| *known.is_paused.last()) {
                fail(Rule::Notes, Some(lock), format!("request {serial} gets a lock that is paused"));
            }
            let Some(number) = self.requests[serial].sequence else { continue };
            let known = self.notes.locks.entry(lock.clone()).or_default();
            if let Some((higher, _)) = known.grants.iter().find(|(earlier, _)| *earlier > number) {
                fail(Rule::Notes, Some(lock), format!("request {serial} gets sequence {number} after {higher}"));
            }
            known.grants.push((number, hold.fence));
            known.note_grants(index);
        }
    }

    /// In a calm, checks that no pause outlasts its end.
    pub(super) fn check_pause_ends(&self) {
        let Some(error_ms) = self.wall_error_ms() else { return };
        let latest = (EPOCH_MS + now()).saturating_sub(error_ms + self.plan.prompt_ms());
        let is_judged = self.is_calm_since(now().saturating_sub(self.plan.prompt_ms()));
        for (lock, known) in self.notes.locks.iter().filter(|_| is_judged) {
            if known.pause_end.is_some_and(|end| end.0 < latest) {
                fail(Rule::Prompt, Some(lock), "a pause has not ended".to_owned());
            }
        }
    }

    /// Whether an outcome about notes had its reason at some moment since an entry.
    pub(super) fn were_notes_so(&self, op: &Op, since: u64, outcome: &Outcome) -> bool {
        match (op, outcome) {
            (Op::Acquire(_), Outcome::Paused(lock, _)) => {
                count(Rare::LockPaused);
                op.locks().any(|asked| asked == lock) && self.notes.was_paused(lock, since)
            }
            (_, Outcome::Superseded(lock, last)) => {
                count(Rare::Superseded);
                let is_in_the_way = match op {
                    Op::Acquire(acquire) => acquire.sequence.is_some_and(|own| own < last.number),
                    _ => !matches!(op, Op::Note(_, NoteChange::ResetSequence(fence)) if *fence == last.fence),
                };
                let was_last = |known: &Noted| known.last_grant.was(since, |it| *it == Some((last.number, last.fence)));
                is_in_the_way && self.notes.locks.get(lock).is_some_and(was_last)
            }
            (Op::Get(get), Outcome::GotNoted(.., notes)) => self.notes.were(&get.lock, since, notes),
            (Op::Note(lock, change), Outcome::GotNoted(.., notes)) => {
                let is_done = match change {
                    NoteChange::Pause(..) => notes.pause.is_some(),
                    NoteChange::Resume => notes.pause.is_none(),
                    NoteChange::ResetSequence(_) => notes.sequence.is_none(),
                };
                is_done && self.notes.were(lock, since, notes)
            }
            _ => false,
        }
    }
}
