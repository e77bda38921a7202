//! Founding a cluster, once the nodes [agree on a founder](super::founder).

use std::time::Duration;

use lockstead_client::Endpoint;
use lockstead_raft::{JoinAs, JoinError, Replica};
use tokio::time::sleep;
use tracing::info;

use super::founder::{Next, ask_all, next, silent, why_not_restored};
use super::reach::PeerPorts;
use super::{Addresses, join};
use crate::output::{Exit, Failure, say};

const POLL: Duration = Duration::from_millis(50);

/// Founds a cluster with all `founders`, or joins the one that is there.
pub(super) async fn found_or_join(replica: &Replica, own: &Addresses, founders: &[Endpoint]) -> Result<(), Failure> {
    if founders.is_empty() {
        return found(replica, 1).await;
    }
    let mut last = String::new();
    let (mut pause, mut ports) = (join::PAUSE_FIRST, PeerPorts::default());
    loop {
        let client = own.client(founders);
        let responses = ask_all(&client).await;
        let next = match ports.why_not_founded(replica.id(), own, &responses).await? {
            Some(why) => Next::Wait { founder: None, why },
            None => next((replica.id(), &own.peer), &responses),
        };
        let why = match next {
            Next::Found { founders } => {
                // Founding takes a sync. Until it is done, the others must go on seeing this node as the founder.
                replica.name_founder(Some(replica.id()));
                return found(replica, u64::try_from(founders).unwrap_or(u64::MAX)).await;
            }
            Next::Join => match join::once(replica, &client, own, JoinAs::Voter).await? {
                Ok(()) => return Ok(()),
                Err(refused @ JoinError::Refused(_)) => return Err(Failure::new(Exit::IdentityRefused, refused)),
                Err(JoinError::NotYet(why)) => {
                    pause = (pause * 2).min(join::PAUSE_LONGEST);
                    format!("not joined yet: {why}")
                }
            },
            Next::Wait { founder, why } => {
                replica.name_founder(founder);
                pause = POLL;
                format!("no cluster yet: {why}")
            }
        };
        if why != last {
            info!("{why}");
            last = why;
        }
        sleep(pause).await;
    }
}

async fn found(replica: &Replica, founders: u64) -> Result<(), Failure> {
    if founders == 1 {
        say(
            "creating a cluster of this node alone. If it belonged to a cluster and lost its data, stop it, and start it \
             with --join and the addresses of the other nodes",
        );
    }
    let begun = replica.found(founders).await.map_err(|error| Failure::new(Exit::IdentityRefused, error))?;
    info!("this node created cluster {}", begun.cluster_id);
    Ok(())
}

/// Waits until all other nodes have answered as empty nodes. There is no need to agree on a founder: the node that
/// restores a backup is the founder, whatever its id.
pub(super) async fn until_all_are_empty(
    replica: &Replica,
    own: &Addresses,
    others: &[Endpoint],
) -> Result<(), Failure> {
    let (mut last, mut ports) = (String::new(), PeerPorts::default());
    loop {
        let responses = ask_all(&own.client(others)).await;
        if let Some(why) = why_not_restored((replica.id(), &own.peer), &responses) {
            return Err(Failure::new(Exit::IdentityRefused, format!("nothing was restored: {why}")));
        }
        let unreachable = ports.why_not_founded(replica.id(), own, &responses).await?;
        let Some(why) = responses.iter().find_map(silent).or(unreachable) else { return Ok(()) };
        if why != last {
            info!("nothing is restored yet: {why}");
            last = why;
        }
        sleep(POLL).await;
    }
}
