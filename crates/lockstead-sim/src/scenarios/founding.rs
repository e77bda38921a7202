//! Nodes that belong to no cluster yet, or have no vote.

use std::time::Duration;

use lockstead_core::{Caller, Op};
use lockstead_raft::{JoinAs, NotReady, SubmitError};

use super::*;
use crate::workload::{lock, plain_acquire};
use crate::world::Start;

async fn refusal(stage: &Stage, at: usize) -> SubmitError {
    let (op, time_left) = (Op::Acquire(plain_acquire(lock("a"), 1_000)), Duration::from_millis(700));
    stage.call(at, |replica| async move { replica.submit(Caller::Trusted, op, time_left).await }).await.unwrap_err()
}

async fn until_not_ready(stage: &Stage, at: usize, why: NotReady) {
    let (what, expected) = (format!("m{at} says: {why}"), Some(Err(why)));
    stage.until(&what, 5_000, || stage.look(at, Replica::readiness) == expected).await;
}

#[test]
fn an_empty_node_grants_nothing_and_as_a_learner_it_passes_requests_on() {
    play_on_empty_machines("", Plan::plain(2), async |stage| {
        operator::install(&stage.world, 2, Start::Join(JoinAs::Learner));
        until_not_ready(&stage, 2, NotReady::NotJoined).await;
        assert_eq!(stage.look(2, Replica::cluster_id), Some(None));
        assert_eq!(refusal(&stage, 2).await, SubmitError::NoLeader);

        operator::install(&stage.world, 1, Start::Found { founders: 1 });
        until_not_ready(&stage, 2, NotReady::NotVoter).await;
        let held = stage.take(2, "a", LONG_TTL_MS).await;
        assert_eq!(stage.look(2, Replica::cluster_id), stage.look(1, Replica::cluster_id));
        let has_hold = |replica: &Replica| replica.read_now(|table| !table.holds(&lock("a")).is_empty());
        stage.until("the learner's own table has the hold", 1_000, || stage.look(2, has_hold) == Some(Ok(true))).await;
        stage.release(1, &held).await;
    });
}

#[test]
fn a_founder_grants_nothing_before_more_than_half_of_the_founders_vote() {
    play_on_empty_machines("", Plan::plain(3), async |stage| {
        operator::install(&stage.world, 1, Start::Found { founders: 3 });
        until_not_ready(&stage, 1, NotReady::Founding).await;
        assert_eq!(refusal(&stage, 1).await, SubmitError::Founding);
        operator::install(&stage.world, 2, Start::Join(JoinAs::Learner));
        until_not_ready(&stage, 2, NotReady::NotVoter).await;
        assert_eq!(refusal(&stage, 2).await, SubmitError::Founding);
        operator::install(&stage.world, 3, Start::Join(JoinAs::Voter));
        stage.take_through(&[3], "a", 1_000, 5_000).await;
        assert_eq!(stage.view(1).founders, 0);
    });
}
