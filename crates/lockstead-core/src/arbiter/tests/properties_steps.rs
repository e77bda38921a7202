//! Steps in the histories of `properties.rs`: no hold ends before its live steps, unless a break says that its holder is
//! dead.
//!
//! The rules learn of live steps from the answers alone, as a client does. So a record that loses a step can't hide it.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::record::DropReason;
use crate::request::StepReport;

/// A request of a pipeline, or one that ends its hold. [`fill_in`] replaces the words in capitals.
pub(super) fn line() -> impl Strategy<Value = String> {
    let lock = || select(&["K", "K", "L"][..]);
    let ttl = || select(&["", "", "ttl=100", "ttl=300", "ttl=900"][..]);
    let times = (1_u64..6, select(&[0, 700, 3_000][..]), select(&[0, 0, 300][..]));
    let acquire = (select(&["A", "B"][..]), lock(), times, select(&["", "", "", "rid=R", "seq=1", "seq=2"][..]));
    let end = select(
        &[
            "step LOCK OWNER end FIRST",
            "step LOCK OWNER end LAST",
            "step LOCK OWNER release #FENCE",
            "release LOCK #FENCE",
        ][..],
    );
    let other = select(
        &[
            "break LOCK #FENCE",
            "break LOCK #FENCE dead",
            "giveback LOCK #FENCE",
            "renew LOCK OWNER ttl=100",
            "step LOCK OWNER find",
        ][..],
    );
    prop_oneof![
        4 => acquire.prop_map(|(owner, lock, (ttl, wait_ms, delay_ms), more)| {
            format!("acquire {owner} {lock} ttl={} wait={wait_ms} delay={delay_ms} {more}", ttl * 200)
        }),
        6 => (lock(), 0..16, ttl()).prop_map(|(lock, id, ttl)| format!("step {lock} OWNER begin s{id} {ttl}")),
        3 => (lock(), select(&["FIRST", "LAST"][..]), ttl())
            .prop_map(|(lock, id, ttl)| format!("step {lock} OWNER renew {id} {ttl}")),
        6 => (lock(), prop_oneof![2 => end, 1 => other]).prop_map(|(lock, line)| line.replace("LOCK", lock)),
    ]
}

/// Fills in the owner, the fence and the steps of the lock's present hold.
pub(super) fn fill_in(line: &str, table: &Table) -> String {
    let hold = table.holds(&lock_key(line.split(' ').nth(1).unwrap())).first();
    let steps = hold.map_or_default(Hold::running_steps);
    let [first, last] = [steps.first(), steps.last()].map(|step| step.map_or(step_id("s0"), |step| step.id));
    line.replace("OWNER", hold.and_then(|hold| hold.owner.as_ref()).map_or("A", OwnerName::as_str))
        .replace("FENCE", &hold.map_or(0, |hold| hold.fence.0).to_string())
        .replace("FIRST", &show_step_id(first))
        .replace("LAST", &show_step_id(last))
}

#[derive(Default)]
pub(super) struct StepRules {
    /// For each step that has not reported its end: until when its client may work, the hold's delay included.
    promises: BTreeMap<(Fence, String), LeaseTime>,
    /// The holds that a release by fence or the end of a step has ended, according to its answer.
    ended: BTreeSet<Fence>,
    /// The holds that were broken with `holder_is_dead`.
    dead: BTreeSet<Fence>,
}

impl StepRules {
    /// Notes the answers of a round. `holds` are those from before the round.
    pub(super) fn begin_round<'a>(
        &mut self,
        now: LeaseTime,
        answered: impl Iterator<Item = (&'a Op, &'a Outcome)>,
        holds: &BTreeMap<LockKey, Hold>,
    ) {
        for (op, outcome) in answered {
            match (op, outcome) {
                (Op::Step(lock, _, StepChange::Begin(id, _) | StepChange::Renew(id, _)), Outcome::Renewed(renewal)) => {
                    let hold = holds.get(lock).filter(|hold| hold.fence == renewal.fence);
                    let until = now.plus_ms(renewal.left_ms + hold.map_or(0, |hold| hold.delay_ms));
                    let promise = self.promises.entry((renewal.fence, show_step_id(*id))).or_insert(until);
                    *promise = until.max(*promise);
                }
                (Op::Step(_, _, change), Outcome::Steps(StepReport { fence, is_released, steps })) => {
                    if let StepChange::End(id) = change {
                        self.promises.remove(&(*fence, show_step_id(*id)));
                    }
                    self.ended.extend((*is_released && *steps == 0).then_some(fence));
                }
                (Op::Break(Break { fence, holder_is_dead: true, .. }), Outcome::Broken(_)) => {
                    self.dead.insert(*fence);
                }
                _ => {}
            }
        }
    }

    /// Checks a record against the holds before it. Returns whether it changes a hold with steps, or ends a hold as an
    /// answer about steps has said.
    pub(super) fn take(&self, now: LeaseTime, record: &Record, holds: &BTreeMap<LockKey, Hold>) -> bool {
        match record {
            Record::Drop { fence, reason, .. } | Record::ExtendedDrop { fence, reason, .. } => {
                let live = self.promises.iter().find(|((of, _), until)| of == fence && now < **until);
                let is_dead = *reason == DropReason::Broken && self.dead.contains(fence);
                assert!(live.is_none() || is_dead, "{reason:?} at {now:?}, under the step {live:?}");
                self.ended.contains(fence)
            }
            Record::Hold(hold) if hold.cooldown.is_none() => {
                let Some(before) = holds.get(&hold.lock) else {
                    assert_eq!(hold.steps, None, "a new hold has steps");
                    return false;
                };
                let has_steps = before.steps.is_some() || hold.steps.is_some();
                if has_steps {
                    check_change(now, before, hold);
                }
                has_steps
            }
            _ => false,
        }
    }
}

/// Checks a new version of a hold, if that or the old one has steps.
fn check_change(now: LeaseTime, before: &Hold, hold: &Hold) {
    assert_eq!((before.fence, before.token), (hold.fence, hold.token), "two live holds of one lock");
    assert!(now < before.deadline && before.cooldown.is_none(), "{before:?} had ended, and became {hold:?}");
    assert!(hold.deadline <= before.deadline.max(now.plus_ms(hold.ttl.as_ms())), "{hold:?} outlasts its TTL");
    for step in hold.running_steps() {
        assert!(step.deadline <= hold.deadline, "a step outlasts {hold:?}");
        match before.running_steps().iter().find(|earlier| earlier.id == step.id) {
            Some(earlier) => {
                let is_renewed = now < earlier.deadline && earlier.deadline < step.deadline;
                assert!(is_renewed || earlier == step, "{earlier:?} became {step:?} at {now:?}");
            }
            None => assert!(!before.is_released(), "a released hold took a new step: {hold:?}"),
        }
    }
    if hold.is_released() {
        let latest = hold.running_steps().iter().map(|step| step.deadline).max();
        assert_eq!((latest, &hold.request_id), (Some(hold.deadline), &None), "{hold:?}");
    } else {
        assert!(!before.is_released() && before.deadline <= hold.deadline, "{before:?} became {hold:?}");
    }
}
