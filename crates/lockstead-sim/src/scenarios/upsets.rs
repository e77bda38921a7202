//! Upsets of three voters that all committed state must survive. Each returns the machine to ask afterwards.

use std::time::Duration;

use lockstead_api::MemberChange;
use lockstead_raft::{JoinAs, sim};

use super::*;
use crate::world::Start;

pub(super) async fn fail_over(stage: &Stage) -> usize {
    let term = stage.term();
    let _death = stage.cut_power(stage.leader());
    stage.next_leader(term, 10_000).await
}

pub(super) async fn cut_all_power(stage: &Stage) -> usize {
    for cut in [1, 2, 3].map(|at| stage.cut_power(at)) {
        stage.heal(cut);
    }
    stage.until_all_ready(10_000).await;
    stage.followers()[0]
}

pub(super) async fn restart_from_snapshots(stage: &Stage) -> usize {
    purge_logs(stage).await;
    stage.heal(stage.kill(&[1, 2, 3]));
    stage.until_all_ready(10_000).await;
    stage.leader()
}

/// The new node gets a snapshot, and knows the holds only as they were restated.
pub(super) async fn lead_with_new_node(stage: &Stage) -> usize {
    purge_logs(stage).await;
    operator::install(&stage.world, 4, Start::Join(JoinAs::Voter));
    stage.until("the new node votes", 10_000, || stage.is_voter(4) && stage.is_ready(4)).await;
    assert!(stage.look(4, |replica| sim::entries(replica, 1, 1).is_empty()).unwrap());
    stage.insist_on(4, MemberChange::Lead { to: Some(4) }).await;
    assert_eq!(stage.leader(), 4);
    4
}

/// Has each voter take a snapshot, and purge all entries that were committed before.
async fn purge_logs(stage: &Stage) {
    let committed = stage.world.judge.lock().committed();
    for at in stage.voters() {
        let taken = stage.call(at, |replica| async move { replica.snapshot(Duration::from_secs(5)).await }).await;
        assert!(taken.unwrap().purged_to >= committed);
    }
}
