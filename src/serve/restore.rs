//! Founding a cluster from a backup.

use lockstead_raft::{Backup, NewLineage, Replica, RestoreError};
use tracing::{info, warn};

use super::config::NodeConfig;
use super::lineage;
use crate::output::{Exit, Failure};

pub(super) const NOT_EMPTY: &str = "--restore: the data directory belongs to a cluster, and nothing was restored: to \
    restore, give an empty directory; to start this node, leave the option out";

/// Founds a cluster that goes on from a backup.
pub(super) async fn restore(replica: &Replica, backup: &Backup, lineage: NewLineage) -> Result<(), Failure> {
    let begun = replica.restore(backup, lineage).await.map_err(|error| match error {
        RestoreError::Lineage(error) => Failure::usage(lineage::refusal(&error)),
        RestoreError::Bootstrap(_) => Failure::new(Exit::IdentityRefused, error),
    })?;
    let announcement = lineage::announcement(&begun);
    warn!("created cluster {} from a backup of {}: {announcement}", begun.cluster_id, backup.cluster_id);
    Ok(())
}

/// Checks `--restore` on a node that belongs to a cluster already. If the node founded that cluster from a backup, this
/// is only a restart: the option is ignored, because the file may be gone or hold a later backup by now.
pub(super) fn must_be_done(replica: &Replica, config: &NodeConfig) -> Result<(), Failure> {
    if replica.restored_from().is_some() {
        info!("--restore is ignored: this node has created its cluster from a backup already");
        if config.options.existing_cluster {
            warn!("remove --restore: with an empty data directory it creates a cluster, despite --existing-cluster");
        }
        return Ok(());
    }
    Err(Failure::usage(NOT_EMPTY))
}
