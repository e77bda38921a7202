//! The checks of the committed log, record by record.

use lockstead_core::jobs::RunResult;
use lockstead_core::{Applied, Batch, Cooldown, DropReason, Fence, Hold, KeyName, Live, Record, Residue, Table};
use lockstead_raft::sim::{LogEntry, Members, Payload};

use super::reads::WatchEvent;
use super::{Judge, fit, serial_of, short, short_step};
use crate::report::{Rule, Topic};
use crate::tally::Rare;
use crate::trace::{count, fail, note, now};

impl Judge {
    /// Takes in the table with which the cluster was founded.
    pub(super) fn found(&mut self, table: Table) {
        self.inherit(&table);
        self.log.entries.push(LogEntry { index: 0, term: 0, payload: Payload::Blank });
        self.log.times.push(0);
        self.log.residue = table.residue();
        self.log.tables.push(table);
    }

    /// Takes in the next committed entry.
    pub(super) fn commit(&mut self, entry: LogEntry) {
        self.check_durable(&entry);
        if !self.judges_records() {
            return self.commit_unjudged(entry);
        }
        let LogEntry { index, term, payload } = entry.clone();
        let mut table = self.table().clone();
        self.log.entries.push(entry);
        self.log.times.push(now());
        match payload {
            Payload::Blank => {
                note(Topic::Cluster, format!("entry {index} begins term {term}"));
                self.quorums.begin_term(self.log.residue.time);
            }
            Payload::Members(members) => self.commit_members(index, members, &mut table),
            Payload::Batch(bytes) => {
                let (events, level) = (&mut self.log.events, table.level());
                let applied =
                    table.apply_with_events(index, term, &bytes, &mut |_, event| events.extend(WatchEvent::of(&event)));
                let batch = Batch::decode(&bytes).expect("a replica has applied it");
                if table.level() > level {
                    count(Rare::Upgrade);
                }
                if bytes.len() >= self.plan.bounds.entry_bytes {
                    count(Rare::FullEntry);
                }
                if (batch.term == term) != (applied == Ok(Applied::Done)) {
                    fail(Rule::Agreement, None, format!("entry {index} of term {term} is applied as {applied:?}"));
                }
                self.commit_batch(index, term, batch);
            }
        }
        self.check_table(index, &table);
        self.log.tables.push(table);
    }

    pub(super) fn commit_members(&mut self, index: u64, members: Members, table: &mut Table) {
        let before = std::mem::replace(&mut self.log.members, members);
        let Members { voters, all, .. } = &self.log.members;
        if (voters, all) != (&before.voters, &before.all) {
            note(Topic::Cluster, format!("entry {index}: voters {voters:?}, members {all:?}"));
        }
        if *voters != before.voters {
            self.wall_clocks.informed.clear();
        }
        if voters.len() > 1 {
            count(Rare::JointConsensus);
        }
        for gone in before.all.into_iter().filter(|id| !all.contains(id)) {
            table.retire(gone);
            self.log.residue.retired.insert(gone);
        }
        let voters = voters.iter().map(Vec::len).min().unwrap_or(0) as u64;
        table.note_voters(voters);
        if 2 * voters > self.log.residue.founders {
            self.log.residue.founders = 0;
        }
    }

    /// Compares the product's table with what the judge has read in the same records.
    fn check_table(&self, index: u64, table: &Table) {
        let (holds, found) = (&self.log.holds, table.residue());
        let (keys, jobs, notes) = (found.keys.clone(), found.jobs.clone(), found.notes.clone());
        let oldest_statement = self.log.stated_at.values().min().copied();
        let is_on_its_locks = |hold: &Hold| hold.terms().locks().all(|lock| table.holds(lock).contains(hold));
        let part =
            if table.live_records() != holds.len() || table.all_holds().any(|it| holds.get(&it.fence) != Some(it)) {
                "holds"
            } else if !holds.values().all(is_on_its_locks) {
                "holds of a single lock"
            } else if table.oldest_statement() != oldest_statement
                || table.snapshot_index(index) != oldest_statement.map_or(index, |oldest| oldest - 1)
            {
                "snapshot index"
            } else if !self.jobs.are(table.jobs()) {
                "jobs"
            } else if !self.notes.are(table.notes()) {
                "notes"
            } else if found != (Residue { keys, jobs, notes, level: found.level, ..self.log.residue.clone() }) {
                "residue"
            } else {
                return;
            };
        fail(Rule::Agreement, None, format!("the table differs from the records up to entry {index} in its {part}"));
    }

    fn commit_batch(&mut self, index: u64, term: u64, batch: Batch) {
        if batch.term != term {
            note(Topic::Cluster, format!("entry {index} is void: it was decided in term {}", batch.term));
            return count(Rare::VoidBatch);
        }
        note(Topic::Other, format!("entry {index}: lease time {}", batch.time.0));
        self.check_lease_time(index, batch.time);
        self.check_deadlines(term, index, batch.time);
        self.log.residue.time = self.log.residue.time.max(batch.time);
        let mut revoked = Vec::new();
        for record in batch.records {
            match record {
                Record::Hold(hold) => {
                    self.log.stated_at.insert(hold.fence, index);
                    self.state(index, &hold, &revoked);
                }
                Record::Renew { fence, ttl, deadline } => {
                    count(Rare::SmallRenewal);
                    match self.log.holds.get(&fence).filter(|hold| hold.cooldown.is_none()) {
                        Some(hold) => self.state(index, &Hold { ttl, deadline, ..hold.clone() }, &revoked),
                        None => fail(
                            Rule::Agreement,
                            None,
                            format!("entry {index} renews {}, which nobody holds", short(fence)),
                        ),
                    }
                }
                Record::Restate(Live::Hold(hold)) => {
                    count(Rare::Restate);
                    self.log.stated_at.insert(hold.fence, index);
                    if self.log.holds.get(&hold.fence) != Some(&hold) {
                        let text = format!("entry {index} restates a hold that does not match the log");
                        fail(Rule::Agreement, Some(&hold.lock), text);
                    }
                }
                Record::Drop { fence, reason, .. } | Record::ExtendedDrop { fence, reason, .. } => {
                    self.end(index, fence, reason);
                }
                Record::Key(key) => {
                    note(Topic::Other, format!("entry {index}: key {:?} has the scopes {:?}", key.name, key.scopes));
                    revoked.extend(key.is_revoked().then_some(key.name));
                }
                Record::Job(job) => self.commit_job(index, &job, &job.notes),
                Record::NotedJob(parts) => self.commit_job(index, &parts.0, &parts.1),
                Record::ExtendedJob(parts) => {
                    count(Rare::JobSpans);
                    self.commit_job(index, &parts.0, &parts.1);
                }
                Record::Notes(lock, notes) => self.commit_notes(index, &lock, &notes),
                Record::ForgetJob(lock) => self.forget_job(index, &lock),
                Record::JobKey(..) | Record::EndTime(_) | Record::BrokenBy(_) | Record::EndedBy(_) => {}
            }
        }
        self.check_give_backs();
    }

    /// Takes in a grant, a renewal or a cooldown. A cooldown has another token than its hold.
    fn state(&mut self, index: u64, hold: &Hold, revoked: &[KeyName]) {
        let before = self.log.holds.insert(hold.fence, hold.clone());
        let residue = &mut self.log.residue;
        residue.ttl_max_ms = residue.ttl_max_ms.max(hold.ttl.as_ms());
        residue.delay_max_ms = residue.delay_max_ms.max(hold.delay_ms);
        self.log.done.extend(hold.done.then_some(hold.fence));
        self.note_totals(index, hold);
        self.check_uses(index, hold, before.as_ref());
        self.check_steps(index, hold, before.as_ref());
        self.note_due_end(hold, before.as_ref());
        self.deadlines.note_stated(hold, before.as_ref());
        self.swaps.note_stated(hold);
        match (before, hold.cooldown.as_deref()) {
            (Some(before), Some(why)) => {
                describe(index, hold, &format!("cools down: {why:?}"));
                let was_broken = matches!(why, Cooldown::Broken(_));
                self.check_reason(hold, if was_broken { self.asked.to_break(hold.fence) } else { before.delay_ms > 0 });
                self.check_result(&before, Some(RunResult::Failed));
            }
            (Some(before), None) if before.token == hold.token => {
                let what = if hold.is_released() { "is released" } else { "is renewed" };
                describe(index, hold, &format!("{what}{}", steps_of(hold)));
                self.check_terms(hold);
            }
            _ => {
                self.grant(index, hold);
                self.check_grant(hold, revoked);
                self.check_time_of_grant(hold);
                self.check_notes(index, hold);
            }
        }
    }

    fn grant(&mut self, index: u64, hold: &Hold) {
        describe(index, hold, "is granted");
        self.check_may_grant(hold);
        let last = std::mem::replace(&mut self.log.residue.last_fence, hold.fence);
        if last >= hold.fence {
            let text = format!("entry {index} grants {} after {}", short(hold.fence), short(last));
            return fail(Rule::RisingFences, Some(&hold.lock), text);
        }
        self.programs.note_grant(hold, self.term());
        self.log.shares.insert(hold.fence, hold.terms().share);
        self.note_holders(index, hold);
        let log = &self.log;
        for lock in hold.terms().locks() {
            if !fit(log.holds_of(lock).map(|hold| hold.terms().share)) {
                let fences: Vec<_> = log.holds_of(lock).map(|hold| short(hold.fence)).collect();
                fail(Rule::Exclusion, Some(lock), format!("{} is held by {}", lock.name(), fences.join(" and ")));
            }
        }
        let is_over_key = hold.key.as_ref().is_some_and(|name| {
            let key_max = self.table().keys().get(name).and_then(|key| key.locks_max);
            key_max.is_some_and(|max| *log.places_of_keys[name].last() > max)
        });
        if *log.places.last() > self.plan.locks_max || *log.bytes.last() > self.plan.bytes_max || is_over_key {
            fail(Rule::Limits, Some(&hold.lock), format!("entry {index} grants more than there may be"));
        }
    }

    fn end(&mut self, index: u64, fence: Fence, reason: DropReason) {
        let Some(hold) = self.log.holds.remove(&fence) else {
            return fail(Rule::Agreement, None, format!("entry {index} ends {}, which nobody holds", short(fence)));
        };
        self.log.stated_at.remove(&fence);
        describe(index, &hold, &format!("ends: {reason:?}"));
        self.note_totals(index, &hold);
        self.note_holders(index, &hold);
        self.check_end_of_uses(index, &hold, reason);
        self.check_end(&hold);
        self.check_end_of_steps(index, &hold, reason);
        self.programs.note_end(&hold, reason);
        let result = match reason {
            DropReason::Released => {
                self.swaps.note_released(fence);
                let asked = self.asked.to_release(&hold);
                self.check_reason(&hold, asked.is_ok() || self.programs.may_release(&hold));
                asked.unwrap_or(None)
            }
            DropReason::GivenBack => {
                count(Rare::GiveBack);
                self.notes.give_back(index, fence);
                None
            }
            DropReason::Broken => {
                self.check_reason(&hold, self.asked.to_break(fence));
                Some(RunResult::Failed)
            }
            DropReason::Expired => Some(RunResult::Failed),
        };
        self.check_result(&hold, result);
    }

    fn check_reason(&self, hold: &Hold, has_reason: bool) {
        if !has_reason {
            let text =
                format!("{} ends in entry {} in a way that nobody asked for", short(hold.fence), self.committed());
            fail(Rule::NoEarlyEnd, Some(&hold.lock), text);
        }
    }

    fn note_totals(&mut self, index: u64, changed: &Hold) {
        let (log, places) = (&mut self.log, |hold: &Hold| hold.terms().places());
        log.places.set(index, log.holds.values().map(places).sum());
        log.bytes.set(index, log.holds.values().map(Record::restated_bytes).sum());
        if let Some(key) = &changed.key {
            let of_key = log.holds.values().filter(|hold| hold.key == changed.key).map(places).sum();
            log.places_of_keys.entry(key.clone()).or_default().set(index, of_key);
        }
    }

    fn note_holders(&mut self, index: u64, changed: &Hold) {
        for lock in changed.terms().locks() {
            let fences = self.log.holds_of(lock).map(|hold| hold.fence).collect();
            self.log.holders.entry(lock.clone()).or_default().set(index, fences);
        }
    }
}

fn describe(index: u64, hold: &Hold, what: &str) {
    let (request, locks) = (serial_of(&hold.metadata), hold.terms().locks().cloned().collect());
    note(Topic::Locks(locks), format!("entry {index}: {} of request {request} {what}", short(hold.fence)));
}

fn steps_of(hold: &Hold) -> String {
    let steps: Vec<_> = hold.running_steps().iter().map(|step| short_step(step.id)).collect();
    if steps.is_empty() { String::new() } else { format!(", with {}", steps.join(" and ")) }
}
