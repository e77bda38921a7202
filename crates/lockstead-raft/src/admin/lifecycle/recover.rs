//! Recovery: after the quorum is lost for good, one survivor becomes a cluster of its own, offline.
//!
//! Invariants:
//! 1. The old lineage is not changed. The new one is written beside it, and one rename then makes `identity.json` name
//!    it. A process that is killed before the rename leaves the old lineage, and one that is killed after it leaves the
//!    new one.
//! 2. Every entry in the survivor's log is applied, even if the survivor did not know it to be committed. Such an entry
//!    may hold an acknowledged grant, whose fencing token must not be issued again.
//! 3. No hold survives. The wall clock ([`crate::admin::lifecycle::lineage`]) and the hold-off cover the grants that only the
//!    lost nodes knew of.
//! 4. The wall clock is compared with the times of the survivor's files before any of them is written. So a second
//!    attempt with a wrong clock is refused like the first.

use std::path::{Path, PathBuf};

use lockstead_core::{ClusterId, NodeId, WallTime};

use super::lineage::{Begun, LineageError, NewLineage};
use crate::cluster::node::open_log;
use crate::error::OpenError;
use crate::host::Host;
use crate::host::local_files::newest_writing;
use crate::metrics::StoreMetrics;
use crate::storage::identity::{Identity, SetClusterError};
use crate::storage::store::{StateMachine, first_snapshot, write_first_snapshot};
use crate::types::Member;

/// Why a node was not recovered. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The directory cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The directory holds no node that belongs to a cluster.
    #[error("{0} holds no node that belongs to a cluster")]
    NoNode(PathBuf),
    /// The node belongs to another cluster than the operator named.
    #[error("the node belongs to cluster {found}, not to {confirmed}")]
    OtherCluster {
        /// The cluster to which the node belongs.
        found: ClusterId,
        /// The cluster that the operator named.
        confirmed: ClusterId,
    },
    /// The membership in the node's log does not list the node.
    #[error("node {0} is no member of its cluster by what its log says")]
    NoMember(NodeId),
    /// The node's log cannot be read.
    #[error("the log cannot be read: {0}")]
    Log(std::io::Error),
    /// No lineage can begin now.
    #[error(transparent)]
    Lineage(#[from] LineageError),
    /// The identity cannot be written.
    #[error("{0}")]
    Identity(String),
}

/// A node that is a cluster of its own now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The node's id.
    pub node_id: NodeId,
    /// The node's address for clients.
    pub api: String,
    /// The lineage that has begun.
    pub begun: Begun,
    /// The last log index that was applied, committed or not.
    pub applied: u64,
    /// The directories of the old lineage. Nothing needs them any more.
    pub left_behind: Vec<PathBuf>,
}

/// Makes the node in `data_dir`, a member of the cluster `confirmed`, the only member of a new cluster without any
/// hold. The node must be stopped.
///
/// # Errors
/// [`RecoverError`].
pub async fn recover(data_dir: &Path, confirmed: ClusterId, lineage: NewLineage) -> Result<Recovered, RecoverError> {
    let host = Host::real();
    let identity = Identity::reopen(data_dir)?.ok_or_else(|| RecoverError::NoNode(data_dir.to_owned()))?;
    match identity.cluster_id() {
        Some(found) if found == confirmed => {}
        Some(found) => return Err(RecoverError::OtherCluster { found, confirmed }),
        None => return Err(RecoverError::NoNode(data_dir.to_owned())),
    }
    let identity = identity.migrated(data_dir)?.ok_or_else(|| RecoverError::NoNode(data_dir.to_owned()))?;
    let written_at = written_at(&identity)?;
    recover_on(&host, &identity, written_at, lineage).await
}

/// Recovers an open data directory on any host. `written_at` is the time of the last write to it.
pub(crate) async fn recover_on(
    host: &Host,
    identity: &Identity,
    written_at: WallTime,
    lineage: NewLineage,
) -> Result<Recovered, RecoverError> {
    lineage.check_clock(written_at, host.clock.wall())?;
    let machine = replay_whole_log(host, identity).await?;
    let cluster = ClusterId(host.entropy.u128());
    let (member, residue, applied) = machine.with(|state| {
        let member = state.membership.membership().get_node(&identity.node_id()).cloned();
        let known = written_at.max(state.newest_wall_time());
        let residue = lineage.residue(&state.table.residue(), known, host.clock.wall());
        (member, residue, state.applied_index())
    });
    let member = member.ok_or(RecoverError::NoMember(identity.node_id()))?;
    let (residue, api) = (residue?, member.api.clone());
    let begun = Begun::new(cluster, &residue);
    let member = Member { starts: identity.starts(), ..member };
    let snapshot = first_snapshot(residue, identity.node_id(), member);
    let left_behind = vec![identity.log_dir(), identity.snapshot_dir()];
    let new_home = identity.prepare_home(cluster)?;
    write_first_snapshot(host.files.clone(), &new_home.snapshot_dir, cluster, &snapshot)?;
    identity.move_to(new_home, cluster).map_err(|why| match why {
        SetClusterError::Io { path, source } => RecoverError::Open(OpenError::Io { path, source }),
        other => RecoverError::Identity(other.to_string()),
    })?;
    Ok(Recovered { node_id: identity.node_id(), api, begun, applied, left_behind })
}

/// The time of the last write to the node's log, snapshots or identity, by its own wall clock.
fn written_at(identity: &Identity) -> Result<WallTime, OpenError> {
    let paths = [identity.file(), identity.log_dir(), identity.snapshot_dir()];
    let newest = paths.map(|path| newest_writing(&path).map_err(OpenError::at(&path)));
    newest.into_iter().try_fold(WallTime::default(), |newest, written| Ok(newest.max(written?)))
}

/// Returns the state machine after it has applied every entry of the log, committed or not.
async fn replay_whole_log(host: &Host, identity: &Identity) -> Result<StateMachine, RecoverError> {
    let on_fault = |why: String| tracing::error!(why, "the old log cannot be written");
    let log = open_log(host, identity, StoreMetrics::new(), Box::new(on_fault))?;
    let machine = StateMachine::open(host.clone(), &identity.snapshot_dir(), log, identity.cluster_cell())?;
    machine.apply_whole_log().await.map_err(RecoverError::Log)?;
    Ok(machine)
}
