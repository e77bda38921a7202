//! The founding of a cluster, from nothing or from a backup.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use lockstead_core::{ClusterId, HoldOff, Level, NodeId, Residue, WallTime};
use tokio::sync::watch;

use super::backup::Backup;
use super::lineage::{Begun, LineageError, NewLineage};
use crate::cluster::node::Node;
use crate::storage::identity::SetClusterError;
use crate::storage::store::first_snapshot;
use crate::types::Vote;

/// The leader in whose name the first snapshot is installed. Node ids begin at 1, so no node has this id, and a real
/// election soon follows.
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

/// The part of an empty node that founds a cluster, or tells the other empty nodes who should. Later it keeps what
/// the node learns of clusters that others have founded.
pub(crate) struct Founder {
    node: Arc<Node>,
    /// The id of the node that should found the cluster, or 0 for none.
    named: AtomicU64,
    bootstrapping: AtomicBool,
    /// The ids of separate clusters, by the address at which each was found.
    pub(crate) other_clusters: watch::Sender<BTreeMap<String, ClusterId>>,
}

impl Founder {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            named: AtomicU64::new(0),
            bootstrapping: AtomicBool::new(false),
            other_clusters: watch::Sender::default(),
        }
    }

    /// The node that should found the cluster, as long as this node is empty.
    pub(crate) fn named(&self) -> Option<NodeId> {
        Some(self.named.load(Ordering::SeqCst)).filter(|founder| *founder != 0 && !self.node.knows_members())
    }

    /// Notes that this node was started to found a cluster.
    pub(crate) fn announce_bootstrap(&self) {
        self.bootstrapping.store(true, Ordering::SeqCst);
    }

    /// Whether this node is empty and was started to found a cluster.
    pub(crate) fn is_bootstrapping(&self) -> bool {
        let names_itself = self.named.load(Ordering::SeqCst) == self.node.id();
        (names_itself || self.bootstrapping.load(Ordering::SeqCst)) && !self.node.knows_members()
    }

    /// Notes which node should found the cluster, in the opinion of this one.
    pub(crate) fn name_founder(&self, founder: Option<NodeId>) {
        self.named.store(founder.unwrap_or(0), Ordering::SeqCst);
    }

    /// Founds a new cluster, which expects this number of founders.
    pub(crate) async fn found(&self, founders: u64) -> Result<Begun, RestoreError> {
        let lineage = NewLineage { hold_off: HoldOff::HoldersAreDead, fence_floor: None };
        let residue = lineage.residue(&Residue::default(), WallTime::default(), self.node.host.clock.wall())?;
        let founders = if founders > 1 { founders } else { 0 };
        self.begin(Residue { founders, level: Level::NEWEST, ..residue }, None).await
    }

    /// Founds a cluster from a backup.
    pub(crate) async fn restore(&self, backup: &Backup, lineage: NewLineage) -> Result<Begun, RestoreError> {
        let residue = lineage.residue(&backup.residue, backup.taken_at, self.node.host.clock.wall())?;
        self.begin(residue, Some(backup.checksum())).await
    }

    /// Begins a lineage. `restored_from` is the checksum of its backup, if it has one.
    ///
    /// The cluster id and that checksum are written to disk first, and the first snapshot is installed second. A node
    /// that is killed between the two steps restarts as an empty node. It keeps the cluster id if it begins again from
    /// the same source.
    async fn begin(&self, residue: Residue, restored_from: Option<u32>) -> Result<Begun, RestoreError> {
        let failed = |why: &dyn std::fmt::Display| RestoreError::Bootstrap(why.to_string());
        if self.node.knows_members() {
            return Err(failed(&"it belongs to a cluster already"));
        }
        let cluster = ClusterId(self.node.host.entropy.u128());
        let founded = self.node.write_identity(move |identity| identity.found_cluster(cluster, restored_from)).await;
        founded.map_err(|why| match why {
            SetClusterError::Other(_) => failed(&format_args!(
                "{why}. If that cluster was never ready, empty the data directory and start the node again"
            )),
            why => failed(&why),
        })?;
        self.node.mark(residue.level).await.map_err(|why| failed(&why))?;
        let begun = Begun::new(self.node.cluster_id().unwrap_or(cluster), &residue);
        let snapshot = first_snapshot(residue, self.node.id(), self.node.as_member());
        let vote = Vote::new_committed(1, NOBODY);
        let installed = self.node.raft.install_full_snapshot(vote, snapshot).await.map_err(|why| failed(&why))?;
        if installed.vote != vote {
            return Err(failed(&format_args!("it has voted before: {}", installed.vote)));
        }
        Ok(begun)
    }
}
