//! The cancels of clients. One that was answered leaves its request id nothing, for the rest of that term.
//!
//! A cancel that ends too much is found by `claims.rs`.

use std::collections::{BTreeMap, BTreeSet};

use lockstead_core::{Acquire, Cancel, Hold, Outcome, RequestId};

use super::{Judge, Visit, position, serial_of, short};
use crate::report::Rule;
use crate::tally::Rare;
use crate::trace::{count, fail, now};

/// A leader remembers a cancel for at least this much true time.
const REMEMBERED_MS: u64 = 100_000;

#[derive(Default)]
pub(super) struct Cancels {
    pub(super) sent: BTreeSet<RequestId>,
    /// The term in which each was surely decided, and the moment at which it arrived.
    decided: BTreeMap<RequestId, (u64, u64)>,
}

impl Judge {
    /// Checks that an answered cancel has left no hold. After a change of the leader, a late copy may have got one.
    pub(super) fn note_cancelled(&mut self, cancel: &Cancel, visit: Visit, outcome: &Outcome) {
        if *outcome == Outcome::GaveBack {
            count(Rare::CancelEndedHold);
        }
        if self.log.entries[position(self.log.index_before(visit.arrived))].term != self.term() {
            return;
        }
        self.cancels.decided.insert(cancel.request_id.clone(), (self.term(), visit.arrived));
        let holds = self.log.holds.values().filter(|hold| hold.request_id.as_ref() == Some(&cancel.request_id));
        holds.filter(|hold| hold.owner.is_none() && Some(hold.fence) != cancel.except_fence).for_each(fail_for);
    }

    pub(super) fn is_cancelled(&self, id: Option<&RequestId>) -> bool {
        let decided = id.and_then(|id| self.cancels.decided.get(id));
        decided.is_some_and(|(term, at)| *term == self.term() && now() < at + REMEMBERED_MS)
    }

    pub(super) fn check_not_cancelled(&self, granted: &Hold) {
        if self.is_cancelled(granted.request_id.as_ref()) {
            fail_for(granted);
        }
    }

    pub(super) fn was_cancel_sent(&self, acquire: &Acquire) -> bool {
        count(Rare::LateCopyRefused);
        acquire.request_id.as_ref().is_some_and(|id| self.cancels.sent.contains(id))
    }
}

fn fail_for(hold: &Hold) {
    let text = format!("request {} was cancelled, and has {}", serial_of(&hold.metadata), short(hold.fence));
    fail(Rule::NoGhostHolds, Some(&hold.lock), text);
}
