//! Creates clusters: new ones, and ones that go on from a backup.

use std::sync::atomic::Ordering;

use lockstead_core::{ClusterId, HoldOff, Level, NodeId, Residue, WallTime};

use crate::host::{random, wall_time};
use crate::identity::SetClusterError;
use crate::lifecycle::backup::Backup;
use crate::lifecycle::lineage::{Begun, LineageError, NewLineage};
use crate::replica::Replica;
use crate::store::first_snapshot;
use crate::types::Vote;

/// In whose name the first snapshot is installed: node ids begin at 1, so nobody waits for this leader for long.
const NOBODY: u64 = 0;

/// Why no cluster was founded.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The backup can't be used; nothing was changed.
    #[error(transparent)]
    Lineage(#[from] LineageError),
    /// This node can't found a cluster. If it failed halfway, repeat the same call.
    #[error("this node could not create a cluster: {0}")]
    Bootstrap(String),
}

impl Replica {
    /// [`Backup::checksum`] of the backup with which this node founded its cluster, if it did so from one.
    #[must_use]
    pub fn restored_from(&self) -> Option<u32> {
        self.node.identity.restored_from()
    }

    /// Says, in `bootstrapping` of its view of the cluster, that this node was started to found a cluster.
    pub fn announce_bootstrap(&self) {
        self.bootstrapping.store(true, Ordering::SeqCst);
    }

    /// Whether this node is empty and was started to found a cluster.
    #[must_use]
    pub fn is_bootstrapping(&self) -> bool {
        let names_itself = self.founder.load(Ordering::SeqCst) == self.id();
        (names_itself || self.bootstrapping.load(Ordering::SeqCst)) && !self.knows_members()
    }

    /// Says, in `founder` of its view of the cluster, whom this empty node takes for the founder of its cluster.
    pub fn name_founder(&self, founder: Option<NodeId>) {
        self.founder.store(founder.unwrap_or(0), Ordering::SeqCst);
    }

    /// Founds a cluster of this node, which so many nodes are to join, itself included: it grants nothing before more
    /// than half of them vote. A cancelled or failed call may be repeated.
    ///
    /// # Errors
    /// [`RestoreError`] if the node belongs to a cluster already.
    pub async fn found(&self, founders: u64) -> Result<Begun, RestoreError> {
        let lineage = NewLineage { hold_off: HoldOff::HoldersAreDead, fence_floor: None };
        let residue = lineage.residue(&Residue::default(), WallTime::default(), wall_time())?;
        let founders = if founders > 1 { founders } else { 0 };
        self.begin(Residue { founders, level: Level::NEWEST, ..residue }, None).await
    }

    /// Founds a cluster of this node alone that goes on from a backup, without any hold. A cancelled or failed call may
    /// be repeated with the same backup.
    ///
    /// # Errors
    /// [`RestoreError`] if the backup does not do, or if the node belongs to a cluster already.
    pub async fn restore(&self, backup: &Backup, lineage: NewLineage) -> Result<Begun, RestoreError> {
        let residue = lineage.residue(&backup.residue, backup.taken_at, wall_time())?;
        self.begin(residue, Some(backup.checksum())).await
    }

    /// Begins a lineage; `restored_from` is the checksum of the backup that it begins with.
    ///
    /// The cluster id goes to disk first, with what the lineage comes from. A node that is killed between the two steps
    /// comes back as an empty one, and goes on with the same id if it begins with the same.
    async fn begin(&self, residue: Residue, restored_from: Option<u32>) -> Result<Begun, RestoreError> {
        let failed = |why: &dyn std::fmt::Display| RestoreError::Bootstrap(why.to_string());
        if self.knows_members() {
            return Err(failed(&"it belongs to a cluster already"));
        }
        let cluster = ClusterId(random());
        let founded = self.node.keep(move |identity| identity.found_cluster(cluster, restored_from)).await;
        founded.map_err(|why| match why {
            SetClusterError::Other(_) => failed(&format_args!(
                "{why}. If that cluster was never ready, empty the data directory and start the node again"
            )),
            why => failed(&why),
        })?;
        self.mark(residue.level).await.map_err(|why| failed(&why))?;
        let begun = Begun::new(self.cluster_id().unwrap_or(cluster), &residue);
        let snapshot = first_snapshot(residue, self.id(), self.node.as_member());
        let vote = Vote::new_committed(1, NOBODY);
        let installed = self.raft.install_full_snapshot(vote, snapshot).await.map_err(|why| failed(&why))?;
        if installed.vote != vote {
            return Err(failed(&format_args!("it has voted before: {}", installed.vote)));
        }
        Ok(begun)
    }
}
