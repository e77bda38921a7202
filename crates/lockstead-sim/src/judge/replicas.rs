//! The checks of each replica. The judge looks after each millisecond, and compares whatever has changed.

use lockstead_core::{Hold, NodeId, Table};
use lockstead_raft::Replica;
use lockstead_raft::sim::{self, Inside, LogEntry, MemoryDisk};
use tokio::runtime::Runtime;

use super::{Judge, position};
use crate::report::{Rule, Topic};
use crate::tally::Rare;
use crate::trace::{count, fail, note};
use crate::workload::HOLD_MARKS;

/// What the judge has seen of one process.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Progress {
    applied: Option<u64>,
    built_at: u64,
    live_records: usize,
    snapshots_built: u64,
    snapshots_installed: u64,
}

impl Judge {
    pub(crate) fn forget_process(&mut self, id: NodeId) {
        self.processes.remove(&id);
        self.wall_clocks.informed.remove(&id);
    }

    pub(crate) fn look_at(&mut self, replica: &Replica, disk: &MemoryDisk, runtime: &Runtime) {
        self.quorums.look_at_disk(replica.id(), disk.durable());
        if !self.is_before_fork(replica) {
            self.look_at_table(replica, disk);
        }
        if let Some(term) = sim::leads(replica) {
            self.look_at_leader(replica, term, runtime);
        }
    }

    fn look_at_table(&mut self, replica: &Replica, disk: &MemoryDisk) {
        let id = replica.id();
        let progress =
            sim::inside(replica, |Inside { table, applied, built_at, snapshots_built, snapshots_installed }| {
                Progress { applied, built_at, live_records: table.live_records(), snapshots_built, snapshots_installed }
            });
        let before = self.processes.insert(id, progress).unwrap_or_default();
        let Some(applied) = progress.applied.filter(|_| progress != before) else { return };
        if self.log.entries.is_empty() {
            self.found(sim::inside(replica, |inside| inside.table.clone()));
        }
        self.find_fork(replica, applied);
        for entry in sim::entries(replica, before.applied.unwrap_or(0) + 1, applied) {
            self.learn(id, entry);
        }
        let Some(committed) = self.log.tables.get(position(applied)) else {
            return fail(Rule::Agreement, None, format!("node {id} has applied entry {applied}, which no log has"));
        };
        if applied >= progress.built_at
            && let Some(part) = sim::inside(replica, |inside| difference(inside.table, committed))
        {
            fail(Rule::Agreement, None, format!("after entry {applied}, node {id} differs from the log in its {part}"));
        }
        if progress.snapshots_installed > before.snapshots_installed && applied > 0 {
            let built_at = progress.built_at;
            note(Topic::Cluster, format!("node {id} installs a snapshot: applied {applied}, built at {built_at}"));
            if applied < built_at {
                count(Rare::SnapshotBelowBuiltAt);
            }
        }
        if progress.snapshots_built > before.snapshots_built {
            self.check_snapshots(id, disk);
        }
    }

    /// Takes in an entry that a node has applied.
    fn learn(&mut self, id: NodeId, entry: LogEntry) {
        let LogEntry { index, term, .. } = entry;
        match self.log.entries.get(position(index)) {
            None if index == self.committed() + 1 => self.commit(entry),
            Some(known) if known.term != term => {
                let text =
                    format!("node {id} applies entry {index} of term {term}, others that of term {}", known.term);
                fail(Rule::Agreement, None, text);
            }
            Some(known) if *known != entry => {
                fail(Rule::Agreement, None, format!("node {id} applies entry {index} with other contents than others"));
            }
            _ => {}
        }
    }

    fn check_snapshots(&self, id: NodeId, disk: &MemoryDisk) {
        let tokens = self.log.holds.values().map(|hold| &hold.token.0[..]);
        let step_ids = self.log.holds.values().flat_map(Hold::running_steps).map(|step| &step.id.0.0[..]);
        let secrets: Vec<&[u8]> = HOLD_MARKS.iter().map(|mark| mark.as_bytes()).chain(tokens).chain(step_ids).collect();
        for file in disk.snapshots() {
            if let Some(secret) = secrets.iter().find(|secret| file.windows(secret.len()).any(|part| part == **secret))
            {
                fail(Rule::BareSnapshots, None, format!("a snapshot of node {id} has \"{}\"", secret.escape_ascii()));
            }
        }
    }
}

/// The part in which two tables differ.
fn difference(table: &Table, other: &Table) -> Option<&'static str> {
    let same = [
        (table.all_holds().eq(other.all_holds()), "holds"),
        (table.by_statement().eq(other.by_statement()), "statements, which set the snapshot index"),
        (table.places() == other.places() && table.live_bytes() == other.live_bytes(), "totals"),
        (table.residue() == other.residue(), "residue"),
    ];
    same.into_iter().find(|(is_same, _)| !is_same).map(|(_, part)| part)
}
