//! The rare incidents in a cluster's life. A run has at most one, while no other fault is in force and clients work.

mod disaster;
mod failovers;
mod old_copy;
mod revert;

use std::rc::Rc;

use lockstead_raft::sim::Probe;

use crate::faults;
use crate::script::{GRANT_MS, until, until_ready, within};
use crate::workload::Workload;
use crate::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Incident {
    /// All nodes are lost, and a backup is restored.
    Restore,
    /// All nodes but one are lost, and that one is recovered.
    Recovery,
    /// The disk of one follower is put back to an old copy.
    OldCopy,
    /// The disks of all nodes are put back to copies from separate moments.
    Revert,
    /// One leader after another dies and comes back, while other voters may stay down.
    Failovers,
}

impl Incident {
    pub(crate) const ALL: [Self; 5] = [Self::Restore, Self::Recovery, Self::OldCopy, Self::Revert, Self::Failovers];

    /// Returns the workload that goes on afterwards. The clients of a lost cluster end with it.
    pub(crate) async fn play(self, world: &Rc<World>, workload: Workload) -> Workload {
        let voters = faults::voters(world);
        until_all_vote(world, &voters).await;
        match self {
            Self::Restore => return disaster::restore(world, workload).await,
            Self::Recovery => return disaster::recover(world, workload).await,
            Self::Revert => return revert::put_all_back(world, workload).await,
            Self::OldCopy | Self::Failovers if voters.len() < 3 => {}
            Self::OldCopy => old_copy::put_back(world).await,
            Self::Failovers => failovers::count_terms(world).await,
        }
        workload
    }
}

/// Waits until these voters have caught up, and would take part in an election.
pub(crate) async fn until_all_vote(world: &World, machines: &[usize]) {
    let committed = Some(world.judge.lock().committed());
    for &number in machines {
        within(GRANT_MS, &format!("m{number} is ready"), until_ready(world, number, committed)).await;
        within(GRANT_MS, &format!("m{number} may vote"), until(|| may_vote(world, number))).await;
    }
}

fn may_vote(world: &World, number: usize) -> bool {
    world.replica(number).is_some_and(|replica| Probe(&replica).may_vote())
}
