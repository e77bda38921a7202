//! Changes of the voters that are logged but can't commit, until their leader is lost.
//!
//! A change takes two entries. Under the first, the membership is joint: a quorum needs majorities of the old and of the
//! new voters.

use futures::future::join;
use lockstead_api::{MemberAnswer, MemberChange, MemberError};
use lockstead_core::NodeId;
use lockstead_raft::sim;

use super::*;

/// A leader keeps its term for some seconds without a quorum.
fn patient(nodes: usize) -> Plan {
    Plan { election_ms: 1_800, ..Plan::plain(nodes) }
}

fn is_joint(stage: &Stage, at: usize) -> bool {
    stage.look(at, sim::voters).is_some_and(|sets| sets.len() > 1)
}

/// Asks a machine for a change. Once these machines have its first entry, which is not committed, the fault happens.
/// Returns the response, and the result of the fault.
async fn interrupt<T>(
    stage: &Stage,
    (asked, change): (usize, MemberChange),
    reached: &[usize],
    fault: impl Future<Output = T>,
) -> (Option<Result<MemberAnswer, MemberError>>, T) {
    let force = stage.look(asked, Replica::cluster_id).flatten();
    let half_way = async {
        stage.until("the change is logged", 5_000, || reached.iter().all(|at| is_joint(stage, *at))).await;
        assert_eq!(stage.world.judge.lock().members().voters.len(), 1, "the scenario needs an uncommitted change");
        fault.await
    };
    join(stage.change(asked, change, force), half_way).await
}

/// Waits until all these machines show these voters, and no change under way.
async fn until_voters(stage: &Stage, machines: &[usize], voters: &[usize]) {
    let mut voters: Vec<_> = voters.iter().map(|at| *at as NodeId).collect();
    voters.sort_unstable();
    let shows = |at: &usize| stage.look(*at, sim::voters).is_some_and(|sets| sets == [voters.clone()]);
    stage.until(&format!("the voters are {voters:?}"), 15_000, || machines.iter().all(shows)).await;
}

#[test]
fn a_removed_voter_that_leads_next_hands_over_before_it_goes() {
    play(patient(5), async |stage| {
        let ((leader, [unheard, unheard_too, heard, leaving]), term) = (stage.leader_and_followers(), stage.term());
        let (held, staying) = (stage.take(leader, "a", LONG_TTL_MS).await, [unheard, unheard_too, heard]);
        let removal = MemberChange::Remove { id: leaving as NodeId };
        stage.let_leave(leaving);
        // The leader has three of the five old voters, and two of the four new ones.
        let deaf = stage.block_responses(leader, &[unheard, unheard_too]);
        let fault = async {
            // Nobody votes for a node that lacks an entry.
            let last_log = |at: usize| stage.view(at).last_log;
            stage.until("it has all", 1_000, || staying.iter().all(|at| last_log(*at) <= last_log(leaving))).await;
            (stage.block_calls(&staying, &[1, 2, 3, 4, 5]), stage.kill(&[leader]))
        };
        let (_, (no_campaigns, killed)) = interrupt(&stage, (leader, removal.clone()), &[heard, leaving], fault).await;
        assert_eq!(stage.next_leader(term, 15_000).await, leaving);
        stage.heal(deaf);
        stage.heal(no_campaigns);
        stage.renew_through(&staying, &held, 15_000).await;
        stage.insist_on(heard, removal).await;
        stage.heal(killed);
        let rest = [leader, unheard, unheard_too, heard];
        until_voters(&stage, &rest, &rest).await;
        assert!(!stage.world.judge.lock().members().all.contains(&(leaving as NodeId)));
        stage.check_all_serve().await;
    });
}

#[test]
fn a_leader_that_was_cut_off_in_its_change_makes_others_later() {
    play(patient(5), async |stage| {
        let (leader, others @ [unheard, unheard_too, heard, leaving]) = stage.leader_and_followers();
        let (held, id) = (stage.take(leader, "a", LONG_TTL_MS).await, leaving as NodeId);
        let deaf = stage.block_responses(leader, &[unheard, unheard_too]);
        let fault = async { stage.isolate(&[leader]) };
        let (response, cut) = interrupt(&stage, (heard, MemberChange::Demote { id }), &[heard, leaving], fault).await;
        response.unwrap().unwrap();
        until_voters(&stage, &others, &[leader, unheard, unheard_too, heard]).await;
        stage.heal(deaf);
        stage.heal(cut);
        stage.insist_on(heard, MemberChange::Lead { to: Some(leader as NodeId) }).await;
        stage.insist_on(leader, MemberChange::Promote { id }).await;
        assert!(stage.is_voter(id) && stage.leader() == leader);
        stage.check_all_serve().await;
        stage.renew(leader, &held).await;
    });
}

#[test]
fn a_change_of_a_leader_that_dies_and_comes_back_is_finished_with_it() {
    play(Plan::plain(3), async |stage| {
        let (leader, [unheard, leaving]) = stage.leader_and_followers();
        let (held, id) = (stage.take(leader, "a", LONG_TTL_MS).await, leaving as NodeId);
        let deaf = stage.block_responses(leader, &[unheard]);
        let restart = async {
            stage.heal(stage.kill(&[leader]));
            stage.heal(deaf);
        };
        interrupt(&stage, (leaving, MemberChange::Demote { id }), &[leaving], restart).await.0.unwrap().unwrap();
        until_voters(&stage, &[1, 2, 3], &[leader, unheard]).await;
        stage.insist_on(unheard, MemberChange::Promote { id }).await;
        stage.check_all_serve().await;
        stage.renew(leaving, &held).await;
    });
}

#[test]
fn a_promotion_whose_leader_dies_is_finished_by_the_next_one() {
    play(patient(4), async |stage| {
        let (leader, others @ [unheard, heard, learner]) = stage.leader_and_followers();
        let (held, id) = (stage.take(leader, "a", LONG_TTL_MS).await, learner as NodeId);
        stage.insist_on(leader, MemberChange::Demote { id }).await;
        // Until the learner is heard, the leader has two of the four new voters.
        let faults = [stage.block_responses(leader, &[unheard]), stage.delay(learner, 150)];
        let fault = async {
            let killed = stage.kill(&[leader]);
            for fault in faults {
                stage.heal(fault);
            }
            killed
        };
        let (response, killed) = interrupt(&stage, (heard, MemberChange::Promote { id }), &[heard], fault).await;
        response.unwrap().unwrap();
        until_voters(&stage, &others, &[1, 2, 3, 4]).await;
        assert!(!stage.change(heard, MemberChange::Promote { id }, None).await.unwrap().unwrap().changed);
        stage.renew(heard, &held).await;
        stage.heal(killed);
        stage.check_all_serve().await;
    });
}

#[test]
fn a_change_that_only_its_dead_leader_knew_of_is_made_anew() {
    play(patient(4), async |stage| {
        let (leader, others @ [asked, third, leaving]) = stage.leader_and_followers();
        let (held, id) = (stage.take(leader, "a", LONG_TTL_MS).await, leaving as NodeId);
        let slow = stage.delay(leader, 100);
        let fault = async {
            assert!(!others.iter().any(|at| is_joint(&stage, *at)), "the scenario needs a change that nobody has");
            stage.cut_power(leader)
        };
        let (response, down) = interrupt(&stage, (asked, MemberChange::Demote { id }), &[leader], fault).await;
        assert!(!matches!(response, None | Some(Err(MemberError::Refused(_)))), "{response:?}");
        stage.insist_on(asked, MemberChange::Demote { id }).await;
        until_voters(&stage, &others, &[leader, asked, third]).await;
        stage.heal(slow);
        stage.heal(down);
        stage.insist_on(asked, MemberChange::Promote { id }).await;
        stage.check_all_serve().await;
        stage.renew(leader, &held).await;
    });
}
