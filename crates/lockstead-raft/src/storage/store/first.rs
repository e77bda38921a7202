//! The first snapshot of a lineage that starts from the residue of another lineage.
//!
//! A new cluster's log normally begins with the membership at index 0. Here that entry counts as purged, and a snapshot
//! with the snapshot index 0 holds the residue. Since the log begins at index 1, every node that joins has to install
//! this snapshot, and so gets the residue.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use lockstead_core::{ClusterId, NodeId, Residue, WallTime};
use openraft::storage::RaftLogReader as _;

use super::snapshot::{Contents, SnapshotFiles};
use super::{Machine, StateMachine};
use crate::error::OpenError;
use crate::host::Files;
use crate::types::{LogId, Member, Membership, Snapshot, SnapshotMeta, StoredMembership};

/// The first snapshot of a lineage that one node founds.
pub(crate) fn first_snapshot(residue: Residue, founder: NodeId, member: Member) -> Snapshot {
    let first = Some(LogId::new_term_index(0, 0));
    let membership = Membership::new(vec![BTreeSet::from([founder])], BTreeMap::from([(founder, member)]))
        .expect("one voter that is a member is a membership");
    let meta = SnapshotMeta { last_log_id: first, last_membership: StoredMembership::new(first, membership) };
    Snapshot { meta, snapshot: Contents { built_at: 0, residue, vacated: BTreeSet::new() }.encode() }
}

/// Writes the first snapshot of `cluster` durably into the directory `dir`, which is made if missing. Blocks.
///
/// # Errors
/// [`OpenError::Io`].
pub(crate) fn write_first_snapshot(
    files: Arc<dyn Files>,
    dir: &Path,
    cluster: ClusterId,
    snapshot: &Snapshot,
) -> Result<(), OpenError> {
    let files = SnapshotFiles::open(files, dir, Arc::new(OnceLock::from(cluster)))?;
    files.persist(&snapshot.meta, &snapshot.snapshot).map(drop).map_err(OpenError::at(dir))
}

impl StateMachine {
    /// Applies every entry of the log, committed or not. Use it only on a log that nothing appends to any more.
    ///
    /// # Errors
    /// The log cannot be read, or holds what this build does not understand.
    pub(crate) async fn apply_whole_log(&self) -> io::Result<()> {
        let mut log = self.log.clone();
        loop {
            let next = self.with(|machine| machine.last_applied.map_or(0, |last| last.index() + 1));
            let entries = log.limited_get_log_entries(next, u64::MAX).await?;
            if entries.is_empty() {
                return Ok(());
            }
            let mut machine = self.lock();
            entries.into_iter().try_for_each(|entry| machine.apply(entry).map(drop))?;
        }
    }

    /// The log id at the snapshot index of a snapshot taken now.
    pub(crate) fn next_snapshot_log_id(&self, machine: &Machine) -> Option<LogId> {
        self.log_id_at(machine, machine.next_snapshot_index()?)
    }
}

impl Machine {
    /// The latest wall time at which any hold in the table was acquired.
    pub(crate) fn newest_wall_time(&self) -> WallTime {
        self.table.all_holds().map(|hold| hold.acquired_at).max().unwrap_or_default()
    }
}
