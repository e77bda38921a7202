//! The first start of a node, at which it founds, restores or joins a cluster.

use std::path::Path;
use std::time::Duration;

use lockstead_raft::{JoinError, Replica};
use tokio::time::sleep;
use tracing::{info, warn};

use super::config::{NodeConfig, StartMode};
use super::join::Founding;
use super::{Addresses, existing, found, join, restore};
use crate::output::{Exit, Failure};

const POLL: Duration = Duration::from_millis(50);

/// Founds or joins a cluster; a node that belongs to one already has nothing to do.
pub(super) async fn enter(replica: &Replica, config: &NodeConfig, addresses: &Addresses) -> Result<(), Failure> {
    if replica.is_initialised() {
        return match &config.start_mode {
            StartMode::Restore(..) => restore::must_be_done(replica, config),
            StartMode::Found(_)
            | StartMode::Join(..)
            | StartMode::Existing(..)
            | StartMode::Standby
            | StartMode::Unspecified => Ok(()),
        };
    }
    match &config.start_mode {
        StartMode::Found(founders) => found::found_or_join(replica, addresses, founders).await,
        StartMode::Restore(others, restoring) => {
            let backup = restoring.backup.as_ref().map_err(Failure::usage)?;
            found::until_all_are_empty(replica, addresses, others).await?;
            restore::restore(replica, backup, restoring.lineage).await
        }
        StartMode::Join(members, join_as) => join::join(replica, addresses, members, *join_as, Founding::Support).await,
        StartMode::Existing(members, join_as) => {
            existing::expect_volume(replica, &config.options);
            if members.is_empty() {
                return until_added(replica, addresses).await;
            }
            join::join(replica, addresses, members, *join_as, Founding::Prevent).await
        }
        StartMode::Standby => until_added(replica, addresses).await,
        StartMode::Unspecified if replica.knows_members() => {
            warn!(
                "this node is still a learner, though it was started as a voter. Run lockstead member promote {}",
                replica.id()
            );
            Ok(())
        }
        StartMode::Unspecified => Err(no_way_in(&config.options.data_dir)),
    }
}

/// The failure of an empty node without an option that says how to get into a cluster.
pub(super) fn no_way_in(data_dir: &Path) -> Failure {
    Failure::usage(format!(
        "the data directory {} belongs to no cluster: give --join HOST:PORT,… to join one, --standby to be added to one, \
         or --bootstrap to create one",
        data_dir.display()
    ))
}

/// Waits until the leader sends the membership, which it does once the node is added. Fails if the node turns out to be
/// a member that has lost its data directory.
async fn until_added(replica: &Replica, Addresses { api, peer, .. }: &Addresses) -> Result<(), Failure> {
    info!("waiting to be added: lockstead member add {} --peer {peer} --api {api}", replica.id());
    while !replica.knows_members() {
        if let Some(why) = replica.was_member() {
            return Err(Failure::new(Exit::IdentityRefused, JoinError::Refused(why.to_owned())));
        }
        sleep(POLL).await;
    }
    Ok(())
}
