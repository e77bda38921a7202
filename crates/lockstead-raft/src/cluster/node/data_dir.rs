//! The contents of a data directory, opened.

use std::path::Path;

use lockstead_core::NodeId;

use crate::cluster::consensus::Finding;
use crate::error::OpenError;
use crate::host::Host;
use crate::metrics::StoreMetrics;
use crate::storage::identity::Identity;
use crate::storage::store::{LogStore, OnFault, StateMachine};

pub(crate) struct DataDir {
    pub(crate) identity: Identity,
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
}

impl DataDir {
    /// Takes the directory for this process, and counts a start. Blocks.
    pub(crate) fn open(
        host: &Host,
        path: &Path,
        node_id: Option<NodeId>,
        metrics: StoreMetrics,
        on_fault: OnFault,
    ) -> Result<Self, OpenError> {
        let identity = Identity::open_on(host, path, node_id)?;
        Finding::check_none_in(&*host.files, identity.divergence_file())?;
        let log = open_log(host, &identity, metrics, on_fault)?;
        let machine = StateMachine::open(host.clone(), &identity.snapshot_dir(), log.clone(), identity.cluster_cell())?;
        Ok(Self { identity, log, machine })
    }
}

/// Opens the log of a node. A member's log can't be empty: without its votes and entries, the node would break Raft.
pub(crate) fn open_log(
    host: &Host,
    identity: &Identity,
    metrics: StoreMetrics,
    on_fault: OnFault,
) -> Result<LogStore, OpenError> {
    let log = LogStore::new(host.log.open(&identity.log_dir(), metrics, on_fault)?);
    if identity.has_log() && log.is_blank() {
        let why = "it is empty, but this node has voted and acknowledged entries: its content was removed or lost";
        return Err(OpenError::Damaged { file: identity.log_dir(), why: why.to_owned() });
    }
    Ok(log)
}
