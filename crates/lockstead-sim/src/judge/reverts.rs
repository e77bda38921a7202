//! The judge's way into a second history, after all disks were put back to copies from one term.
//!
//! The nodes keep a part of the committed log, and the first election decides which. So the judge waits for an entry of a
//! later term, and cuts its own log there. It follows the new log without judging its records until the holds of the lost
//! clients are over. Replicas are compared with that log all the time, as soon as they have applied any of it.

use lockstead_raft::Replica;
use lockstead_raft::sim::{self, LogEntry, Payload};

use super::reads::WatchEvent;
use super::{Judge, Log, position};
use crate::report::Topic;
use crate::trace::{note, now};

pub(super) struct Revert {
    /// The term in which the copies were made.
    term: u64,
    /// The index of the first entry of a later term, once a node has applied it.
    fork: Option<u64>,
    is_judged: bool,
}

impl Judge {
    /// Forgets all but the committed log. None of the nodes or clients may still run.
    pub(crate) fn expect_revert(&mut self, term: u64) {
        let Self { log, wall_clocks, .. } = std::mem::replace(self, Self::new(self.plan.clone(), 1));
        let Log { entries, times, tables, events, members, .. } = log;
        self.log = Log { entries, times, tables, events, members, ..Log::default() };
        self.wall_clocks = wall_clocks;
        self.revert = Some(Revert { term, fork: None, is_judged: false });
    }

    /// Whether the records of the log are judged, so that clients may ask.
    pub(crate) fn judges_records(&self) -> bool {
        self.revert.as_ref().is_none_or(|revert| revert.is_judged)
    }

    /// Whether a node has applied nothing since the revert. Until it does, it may rightly have the lost history.
    pub(crate) fn is_before_fork(&self, replica: &Replica) -> bool {
        self.revert.as_ref().is_some_and(|revert| sim::applied_term(replica) <= revert.term)
    }

    /// Cuts the committed log where the second history begins. `replica` is the first node that has applied some of it.
    pub(super) fn find_fork(&mut self, replica: &Replica, applied: u64) {
        let Some(revert) = self.revert.as_mut().filter(|revert| revert.fork.is_none()) else { return };
        let first = sim::entries(replica, 1, applied).into_iter().find(|entry| entry.term > revert.term);
        let fork = first.expect("the node has just applied it").index;
        note(Topic::Cluster, format!("the second history begins at entry {fork}"));
        revert.fork = Some(fork);
        self.log.entries.truncate(position(fork));
        self.log.times.truncate(position(fork));
        self.log.tables.truncate(position(fork));
        self.log.events.retain(|event| event.position.index < fork);
        self.log.residue = self.table().residue();
    }

    /// Takes in the next committed entry while holds of the lost clients may be left.
    pub(super) fn commit_unjudged(&mut self, entry: LogEntry) {
        let LogEntry { index, term, payload } = entry.clone();
        let mut table = self.table().clone();
        match payload {
            Payload::Blank => self.quorums.begin_term(table.time()),
            Payload::Members(members) => self.commit_members(index, members, &mut table),
            Payload::Batch(bytes) => {
                let events = &mut self.log.events;
                let applied =
                    table.apply_with_events(index, term, &bytes, &mut |_, event| events.extend(WatchEvent::of(&event)));
                applied.expect("a replica has applied it");
            }
        }
        self.log.residue = table.residue();
        if let Some(revert) = self.revert.as_mut().filter(|revert| term > revert.term && table.live_records() == 0) {
            revert.is_judged = true;
            self.jobs.inherit(table.jobs());
            self.notes.inherit(table.notes());
        }
        self.log.entries.push(entry);
        self.log.times.push(now());
        self.log.tables.push(table);
    }
}
