//! Swaps in the histories of `properties.rs`: the log has each change of each successful swap, and no other.

use std::collections::VecDeque;

use proptest::prelude::*;
use proptest::sample::select;

use super::model_draw::{show_expected, suitable_change};
use super::*;
use crate::record::DropReason;

/// A swap of one or two locks. A step with `?` expects its lock as it is when the swap is submitted.
pub(super) fn line<S: Strategy<Value = &'static str>>(lock: fn() -> S) -> impl Strategy<Value = String> {
    let change = select(&["", ",end", ",take=200", ",take=1000", ",retime=200", ",retime=1000"][..]);
    let step = (lock(), select(&["?", "?", "?", "?", "free"][..]), change)
        .prop_map(|(lock, expected, change)| format!("{lock},{expected}{change}"));
    (select(&["R", "a", "b", "c", "d", "e"][..]), prop::collection::vec(step, 1..3))
        .prop_map(|(id, steps)| format!("swap {id} {}", steps.join(" ")))
}

pub(super) fn fill_in(line: &str, table: &Table) -> String {
    let fill_in_step = |word: &str| {
        let Some((lock, change)) = word.split_once(",?") else { return word.to_owned() };
        let expected = show_expected(&standing(table.holds(&lock_key(lock)).first()));
        format!("{lock},{expected}{}", suitable_change(&expected, change))
    };
    line.split(' ').map(fill_in_step).collect::<Vec<_>>().join(" ")
}

fn standing(hold: Option<&Hold>) -> Standing {
    match hold {
        None => Standing::Free,
        Some(hold) if hold.is_redis() => {
            Standing::Open { fence: hold.fence, request_id: hold.request_id.clone().unwrap() }
        }
        Some(_) => Standing::Taken,
    }
}

#[derive(Default)]
pub(super) struct SwapRules {
    /// The changes that the round's answers have promised and its records have not shown yet, in order.
    promised: VecDeque<(RequestId, Step)>,
}

impl SwapRules {
    pub(super) fn begin_round<'a>(&mut self, logged: impl Iterator<Item = &'a Op>) {
        for op in logged {
            let Op::Swap(swap) = op else { continue };
            let changes = swap.steps.iter().filter(|step| step.change.is_some());
            self.promised.extend(changes.map(|step| (swap.request_id.clone(), step.clone())));
        }
    }

    /// Checks a record against the holds before it. Returns whether a swap wrote it.
    pub(super) fn take(&mut self, now: LeaseTime, record: &Record, holds: &BTreeMap<LockKey, Hold>) -> bool {
        let lock = match record {
            Record::Hold(hold) if hold.is_redis() => &hold.lock,
            Record::Drop { lock, reason: DropReason::Released, .. } if holds[lock].is_redis() => lock,
            _ => return false,
        };
        let (request_id, step) = self.promised.pop_front().unwrap_or_else(|| panic!("no swap asked for {record:?}"));
        let before = holds.get(lock);
        assert_eq!((lock, &standing(before)), (&step.lock, &step.expected), "a swap changed what it did not expect");
        assert!(before.is_none_or(|before| now < before.deadline), "a swap changed an expired hold");
        match (record, &step.change, before) {
            (Record::Drop { .. }, Some(Change::End), _) => {}
            (Record::Drop { .. }, Some(Change::Take(..)), _) => {
                self.promised.push_front((request_id, Step { expected: Standing::Free, ..step }));
            }
            (Record::Hold(hold), Some(Change::Take(ttl, _)), None)
            | (Record::Hold(hold), Some(Change::Retime(ttl, _)), Some(_)) => {
                assert_eq!((hold.ttl, hold.request_id.as_ref()), (*ttl, Some(&request_id)));
            }
            _ => panic!("{record:?} for {step:?}"),
        }
        true
    }

    pub(super) fn end_round(&self) {
        assert!(self.promised.is_empty(), "a swap's entry lacks {:?}", self.promised);
    }
}
