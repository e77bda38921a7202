//! `--leader-priority`: the voters that should lead do, unless their health or an operator says otherwise.

use lockstead_api::MemberChange;

use super::*;
use crate::faults::Damage;

/// The first probation, and the time to notice a candidate and to hand over.
const RETURN_MS: u64 = 9_000;

fn with_priorities(priorities: &[u64]) -> Plan {
    Plan { priorities: priorities.to_vec(), ..Plan::plain(priorities.len()) }
}

async fn until_leads(stage: &Stage, machines: &[usize], bound_ms: u64) {
    let leads = || stage.world.leader().is_some_and(|at| machines.contains(&at) && stage.is_ready(at));
    stage.until(&format!("one of {machines:?} leads"), bound_ms, leads).await;
}

async fn check_stays(stage: &Stage, length_ms: u64) {
    let term = stage.term();
    sleep_ms(length_ms).await;
    assert_eq!(stage.term(), term);
}

#[test]
fn a_far_node_leads_only_while_no_other_can() {
    play(with_priorities(&[0, 1, 1]), async |stage| {
        let _far = stage.delay(1, 40);
        let held = stage.take(1, "a", LONG_TTL_MS).await;
        until_leads(&stage, &[2, 3], RETURN_MS).await;
        check_stays(&stage, 15_000).await;

        // It has the lowest id, but neither an election nor a leader that stops prefers it.
        let (old, term) = (stage.leader(), stage.term());
        stage.release(old, &held).await;
        sleep_ms(1_000).await;
        let killed = stage.kill(&[old]);
        assert_eq!(stage.next_leader(term, 2_000).await, 5 - old);
        stage.heal(killed);
        stage.until_all_ready(5_000).await;
        let term = stage.term();
        stage.call(5 - old, |replica| async move { replica.hand_over(std::time::Duration::from_secs(2)).await }).await;
        assert_eq!(stage.next_leader(term, 500).await, old);
    });
}

#[test]
fn a_preferred_voter_with_slow_syncs_leads_only_once_they_are_fast_again() {
    play(with_priorities(&[5, 1, 1]), async |stage| {
        let term = stage.term();
        // The ticks of this lock keep the measurements fresh.
        stage.take(1, "a", LONG_TTL_MS).await;
        let killed = stage.kill(&[1]);
        stage.next_leader(term, 2_000).await;
        let slow = stage.slow_syncs(&[1], 700);
        stage.heal(killed);
        check_stays(&stage, 3 * RETURN_MS).await;
        stage.heal(slow);
        until_leads(&stage, &[1], 2 * RETURN_MS).await;
    });
}

#[test]
fn a_leader_that_an_operator_has_chosen_stays_for_its_term() {
    play(with_priorities(&[5, 1, 1]), async |stage| {
        for to in [Some(2), None] {
            until_leads(&stage, &[1], 2 * RETURN_MS).await;
            let chosen = stage.change(3, MemberChange::Lead { to }, None).await.unwrap().unwrap().leader;
            check_stays(&stage, 20_000).await;
            assert!(chosen != 1 && stage.leader() as u64 == chosen);
            stage.heal(stage.kill(&[stage.leader()]));
        }
        until_leads(&stage, &[1], 2 * RETURN_MS).await;
    });
}

#[test]
fn a_preferred_voter_leads_only_while_it_is_healthy() {
    play(with_priorities(&[5, 1, 1]), async |stage| {
        let (held, term) = (stage.take(1, "a", LONG_TTL_MS).await, stage.term());
        let blocked = stage.block_calls(&[2, 3], &[1]);
        stage.next_leader(term, 8_000).await;
        check_stays(&stage, 20_000).await;
        stage.heal(blocked);
        until_leads(&stage, &[1], 2 * RETURN_MS).await;
        stage.renew(1, &held).await;
    });
}

#[test]
fn a_preferred_voter_that_fails_whenever_it_leads_gets_ever_fewer_turns() {
    play(with_priorities(&[5, 1, 1]), async |stage| {
        let mut pauses_s = Vec::new();
        for _ in 0..4 {
            let (term, began) = (stage.term(), now());
            let cut = stage.isolate(&[1]);
            stage.next_leader(term, 2_000).await;
            stage.heal(cut);
            until_leads(&stage, &[1], 60_000).await;
            pauses_s.push((now() - began) / 1_000);
        }
        assert!(pauses_s.iter().zip([6, 12, 24, 48]).all(|(pause_s, least_s)| *pause_s >= least_s), "{pauses_s:?}");
    });
}

#[test]
fn leadership_is_not_handed_to_a_preferred_voter_that_has_just_stopped_opening_connections() {
    play(with_priorities(&[1, 5, 1]), async |stage| {
        stage.until("it is a candidate", 3_000, || Stage::has_logged(1, "will lead if it is healthy for 6 s")).await;
        sleep_ms(5_000).await;
        let mut failing = Damage::default();
        failing.fail_dials(&stage.world, &[2, 1, 3], 0).await;
        check_stays(&stage, 10_000).await;
        stage.take(1, "a", 1_000).await;
    });
}

/// Node 3 restarts while node 1 is down, and so takes that for a voter with the default priority. It then counts one turn
/// more before its own than the others do, and shares a turn with node 4.
#[test]
fn voters_that_disagree_about_their_turns_elect_a_leader_within_a_few_terms() {
    play(Plan { latency_ms: 15, ..with_priorities(&[0, 1, 1, 1, 1]) }, async |stage| {
        stage.insist_on(2, MemberChange::Lead { to: Some(2) }).await;
        until_leads(&stage, &[2], 2_000).await;
        let _down = stage.kill(&[1]);
        stage.heal(stage.kill(&[3]));
        let mut split_votes = 0;
        for _ in 0..5 {
            stage.until("all but node 1 are ready", 10_000, || (2..=5).all(|at| stage.is_ready(at))).await;
            stage.insist_on(2, MemberChange::Lead { to: Some(2) }).await;
            sleep_ms(1_000).await;
            let term = stage.term();
            let killed = stage.kill(&[2]);
            stage.next_leader(term, 10_000).await;
            let terms = stage.term() - term;
            assert!(terms <= 3, "the election took {terms} terms");
            split_votes += terms - 1;
            stage.heal(killed);
        }
        assert!(split_votes > 0, "no vote was split, so this scenario shows nothing");
    });
}
