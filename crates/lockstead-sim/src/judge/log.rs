//! The checks of the committed log, record by record.

use lockstead_core::{Applied, Batch, DropReason, Fence, Hold, Live, Record};
use lockstead_raft::sim::{LogEntry, Payload};

use super::reads::WatchEvent;
use super::{Judge, fit, serial_of, short};
use crate::report::{Rule, Topic};
use crate::tally::Rare;
use crate::trace::{count, fail, note};

impl Judge {
    /// Takes in the next committed entry.
    pub(super) fn commit(&mut self, entry: LogEntry) {
        let LogEntry { index, term, payload } = entry.clone();
        let mut table = self.table().clone();
        self.entries.push(entry);
        match payload {
            Payload::Blank => note(Topic::Cluster, format!("entry {index} begins term {term}")),
            Payload::Members(members) => {
                if (&members.voters, &members.all) != (&self.members.voters, &self.members.all) {
                    note(
                        Topic::Cluster,
                        format!("entry {index}: voters {:?}, members {:?}", members.voters, members.all),
                    );
                }
                if members.voters.len() > 1 {
                    count(Rare::JointConsensus);
                }
                self.members = members;
            }
            Payload::Batch(bytes) => {
                let (events, level) = (&mut self.events, table.level());
                let applied =
                    table.apply_with_events(index, term, &bytes, &mut |_, event| events.extend(WatchEvent::of(&event)));
                let batch = Batch::decode(&bytes).expect("a replica has applied it");
                if table.level() > level {
                    count(Rare::Upgrade);
                }
                if (batch.term == term) != (applied == Ok(Applied::Done)) {
                    fail(Rule::Agreement, None, format!("entry {index} of term {term} is applied as {applied:?}"));
                }
                self.commit_batch(index, term, batch);
            }
        }
        if table.jobs().count() > self.jobs_max {
            fail(Rule::Limits, None, format!("there are {} jobs after entry {index}", table.jobs().count()));
        }
        if table.live_records() != self.holds.len()
            || table.all_holds().any(|hold| self.holds.get(&hold.fence) != Some(hold))
        {
            fail(Rule::Agreement, None, format!("the table has other holds than the records up to entry {index}"));
        }
        self.tables.push(table);
    }

    fn commit_batch(&mut self, index: u64, term: u64, batch: Batch) {
        if batch.term != term {
            note(Topic::Cluster, format!("entry {index} is void: it was decided in term {}", batch.term));
            return count(Rare::VoidBatch);
        }
        note(Topic::Other, format!("entry {index}: lease time {}", batch.time.0));
        let mut revoked = Vec::new();
        for record in batch.records {
            match record {
                Record::Hold(hold) if self.goes_on(&hold) => {
                    let what =
                        hold.cooldown.as_ref().map_or("is renewed".to_owned(), |why| format!("cools down: {why:?}"));
                    describe(index, &hold, &what);
                    self.holds.insert(hold.fence, hold);
                }
                Record::Hold(hold) => {
                    self.grant(index, &hold);
                    self.check_grant(&hold, &revoked);
                }
                Record::Restate(Live::Hold(hold)) => {
                    count(Rare::Restate);
                    if self.holds.get(&hold.fence) != Some(&hold) {
                        fail(
                            Rule::Agreement,
                            Some(&hold.lock),
                            format!("entry {index} restates a hold that does not match the log"),
                        );
                    }
                }
                Record::Drop { fence, reason, .. } => self.end(index, fence, reason),
                Record::Key(key) => {
                    note(Topic::Other, format!("entry {index}: key {:?} has the scopes {:?}", key.name, key.scopes));
                    revoked.extend(key.is_revoked().then_some(key.name));
                }
                Record::Job(_)
                | Record::ForgetJob(_)
                | Record::JobKey(..)
                | Record::NotedJob(_)
                | Record::ExtendedJob(_)
                | Record::EndTime(_)
                | Record::BrokenBy(_)
                | Record::EndedBy(_) => {}
            }
        }
        self.check_give_backs();
    }

    /// Whether a record is about a hold that is in force already. A cooldown has no token.
    fn goes_on(&self, hold: &Hold) -> bool {
        self.holds.get(&hold.fence).is_some_and(|known| known.token == hold.token || hold.cooldown.is_some())
    }

    fn grant(&mut self, index: u64, hold: &Hold) {
        describe(index, hold, "is granted");
        if let Some(last) = self.last_fence.replace(hold.fence).filter(|last| *last >= hold.fence) {
            let text = format!("entry {index} grants {} after {}", short(hold.fence), short(last));
            return fail(Rule::RisingFences, Some(&hold.lock), text);
        }
        self.holds.insert(hold.fence, hold.clone());
        self.note_states(index, hold);
        for lock in hold.terms().locks() {
            if !fit(self.holds_of(lock).map(|hold| hold.terms().share)) {
                let fences: Vec<_> = self.holds_of(lock).map(|hold| short(hold.fence)).collect();
                fail(Rule::Exclusion, Some(lock), format!("{} is held by {}", lock.name(), fences.join(" and ")));
            }
        }
        let places = |holds: &mut dyn Iterator<Item = &Hold>| holds.map(|hold| hold.terms().places()).sum::<u64>();
        let key_max = hold.key.as_ref().and_then(|name| self.table().keys().get(name)?.locks_max);
        if places(&mut self.holds.values()) > self.locks_max
            || key_max.is_some_and(|max| places(&mut self.holds.values().filter(|other| other.key == hold.key)) > max)
        {
            fail(Rule::Limits, Some(&hold.lock), format!("entry {index} grants more locks than there may be"));
        }
    }

    fn end(&mut self, index: u64, fence: Fence, reason: DropReason) {
        let Some(hold) = self.holds.remove(&fence) else {
            return fail(Rule::Agreement, None, format!("entry {index} ends {}, which nobody holds", short(fence)));
        };
        describe(index, &hold, &format!("ends: {reason:?}"));
        if reason == DropReason::GivenBack {
            count(Rare::GiveBack);
        }
        self.note_states(index, &hold);
        self.check_end(&hold);
    }

    fn note_states(&mut self, index: u64, hold: &Hold) {
        self.places.push((index, self.holds.values().map(|hold| hold.terms().places()).sum()));
        for lock in hold.terms().locks() {
            let fences = self.holds_of(lock).map(|hold| hold.fence).collect();
            self.states.entry(lock.clone()).or_default().push((index, fences));
        }
    }
}

fn describe(index: u64, hold: &Hold, what: &str) {
    let (request, locks) = (serial_of(&hold.metadata), hold.terms().locks().cloned().collect());
    note(Topic::Locks(locks), format!("entry {index}: {} of request {request} {what}", short(hold.fence)));
}
