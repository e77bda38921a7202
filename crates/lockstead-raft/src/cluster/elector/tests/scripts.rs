//! One script or more for each rule of the elector.

use super::{check, check_from_start};

#[test]
fn a_leader_sends_heartbeats_and_gives_its_successor_the_usual_time_to_call() {
    check(
        "heartbeat end-lease",
        "leader 1
         until 150 => heartbeat @0, heartbeat @50, heartbeat @100
         leader 2
         until 400 => end-lease @350",
    );
}

#[test]
fn a_leader_without_a_quorum_pauses_its_heartbeats_half_of_the_time() {
    check(
        "",
        "paused? 1499 => false
         paused? 1500 => true
         paused? 7299 => true
         paused? 7300 => false
         paused? 13100 => true",
    );
}

#[test]
fn silence_ends_the_lease_and_then_each_voter_has_a_turn() {
    check("end-lease campaign", "until 600 => end-lease @200, campaign @250, campaign @400, campaign @550");
}

#[test]
fn an_open_call_of_the_leader_is_no_silence() {
    check(
        "end-lease",
        "call
         until 5000
         answer
         until 5300 => end-lease @5200",
    );
}

#[test]
fn a_call_just_before_a_campaign_prevents_it() {
    check(
        "campaign",
        "until 250
         turn? => Campaign",
    );
    check(
        "campaign",
        "until 250
         call
         turn? => Wait",
    );
}

#[test]
fn higher_priorities_go_first_but_the_last_leader_and_a_demoted_voter_go_last() {
    check(
        "campaign",
        "priority 3 1000
         until 400 => campaign @300",
    );
    check(
        "campaign",
        "priority 2 1000
         until 400 => campaign @250",
    );
    check(
        "campaign",
        "voters 2,3
         until 400 => campaign @350",
    );
}

#[test]
fn round_trips_stretch_the_timeouts_unless_their_voter_is_lost() {
    check(
        "end-lease campaign",
        "round-trip 2 100
         round-trip 3 20
         until 800 => end-lease @400, campaign @470, campaign @740",
    );
    check(
        "end-lease campaign",
        "round-trip 2 100
         lost 2
         until 300 => end-lease @200, campaign @250",
    );
}

#[test]
fn a_vote_without_a_winner_gets_time_to_finish_and_then_only_ids_count() {
    check(
        "campaign",
        "priority 3 1000
         vote 3
         until 1300 => campaign @1250",
    );
}

#[test]
fn the_random_delay_doubles_with_each_split_vote_up_to_four_turns() {
    check(
        "campaign",
        "random 255
         vote 3
         until 1300 => campaign @1280
         vote 3
         until 2700 => campaign @2600
         vote 3
         until 4100 => campaign @4050
         vote 3
         until 5600 => campaign @5550
         vote 3
         until 7100 => campaign @7050",
    );
}

#[test]
fn a_pre_vote_is_refused_while_the_leader_is_heard_even_after_its_lease_has_ended() {
    check(
        "end-lease",
        "until 100
         pre-vote 10 => this node still hears its leader
         until 300 => end-lease @200
         pre-vote 10 => granted
         call
         answer
         pre-vote 10 => this node still hears its leader",
    );
}

#[test]
fn no_log_leads_that_is_shorter_than_what_a_voter_has_applied() {
    check(
        "campaign",
        "applied 3 11
         until 1000
         pre-vote 10 => the log ends at entry 10, but node 3 has applied entry 11
         pre-vote 11 => granted
         log 11
         until 1100 => campaign @1000",
    );
    check(
        "campaign",
        "applied 2 11
         applied 3 10
         until 1000
         pre-vote 10 => the log ends at entry 10, but node 2 has applied entry 11",
    );
}

#[test]
fn a_long_election_is_explained_once_a_minute() {
    check(
        "explain",
        r#"lost 2 3
         until 64200 => explain: there is no quorum, because nodes [2, 3] of 3 voters don't answer (peer:2, peer:3) @4200
         lost 2
         refused 3 => LogDoubt("old")
         until 65000 => explain: this node may not vote: node 3 says: old @64200"#,
    );
}

#[test]
fn a_node_campaigns_only_once_all_voters_were_asked_and_one_has_accepted_it() {
    check_from_start(
        "campaign",
        "ask? => true
         asked 0
         ask? => false
         welcome 2
         conclude => Unproven
         until 500
         ask? => true
         asked 1
         conclude => Accepted
         until 600 => campaign @500",
    );
}

#[test]
fn a_node_that_hears_no_leader_asks_whether_it_is_still_a_member() {
    check(
        "none",
        r#"until 600
         ask? => false
         until 610
         ask? => true
         removed 3 => Stop(Removed("node 3 says: gone"))"#,
    );
}

#[test]
fn one_objection_takes_the_vote_away_and_two_stop_the_node() {
    check(
        "campaign",
        r#"refused 3 => LogDoubt("old")
         refused 3
         conclude => Doubted("node 3 says: old")
         until 1000
         refused 2 => LogDoubt("old")
         conclude => stop: Identity("node 2 says: old")"#,
    );
    check(
        "campaign",
        r#"moved 3
         conclude => Doubted("node 3 reaches this node at api:9 and peer:9 (peers): start it there")
         moved 2
         conclude => stop: Moved("the cluster reaches this node at api:9 and peer:9 (peers): start it there")"#,
    );
}

#[test]
fn a_node_in_bad_health_stands_back_unless_it_is_needed() {
    check(
        "campaign",
        "bad-disk 1
         until 9000 => campaign @4200, campaign @8200
         bad-disk 3
         until 9200 => campaign @9000, campaign @9150",
    );
}

#[test]
fn a_leader_in_bad_health_resigns_only_if_the_others_can_replace_it() {
    check(
        "ask warn resign",
        "leader 1
         bad-disk 1
         bad-disk 2
         until 1000
         healthy 2
         others-can-elect false
         until 2000 => ask Passes @1000, warn @1000, ask Passes @1500
         others-can-elect true
         bad-link 1
         until 3000 => ask Fails @2000, resign @2000",
    );
}

#[test]
fn a_node_that_has_resigned_stands_back_even_if_it_seems_healthy_and_needed() {
    check(
        "resign campaign",
        "leader 1
         bad-link 1
         until 100 => resign @0
         healthy 1
         bad-link 2
         until 4100 => campaign @4000",
    );
}

#[test]
fn the_back_off_doubles_up_to_a_minute_until_a_leader_has_proved_healthy() {
    check(
        "resign",
        "bad-disk 1
         leader 1
         until 100 => resign @0
         leader 1
         until 3100 => resign @3000
         leader 1
         until 9100 => resign @9000
         leader 1
         until 21100 => resign @21000
         leader 1
         until 45100 => resign @45000
         leader 1
         until 93100 => resign @93000
         leader 1
         until 153100 => resign @153000
         leader 2
         until 159100
         leader 1
         until 159200 => resign @159100
         leader 1
         until 163000 => resign @162100",
    );
}

#[test]
fn the_best_preferred_voter_leads_after_an_unbroken_probation() {
    check(
        "hand-over",
        "leader 1
         priority 2 1001
         priority 3 1000
         until 7000 => hand-over 2 @6000",
    );
    check(
        "hand-over",
        "leader 1
         priority 2 1000
         until 5000
         bad-disk 2
         until 6000
         healthy 2
         until 13000 => hand-over 2 @12000",
    );
}

#[test]
fn an_operators_choice_a_joint_membership_or_an_unwilling_voter_keeps_the_leader() {
    check(
        "hand-over",
        "leader 1
         priority 2 1000
         chosen
         until 10000
         leader 1
         voters 1,2,3 1,2
         until 20000
         voters 1,2,3
         priority 2 1000 unwilling
         until 30000
         priority 2 1000
         until 37000 => hand-over 2 @36000",
    );
}

#[test]
fn the_probation_doubles_up_to_an_hour_until_one_term_of_a_preferred_voter_has_lasted() {
    check(
        "probation",
        "leader 1
         priority 2 1000
         until 50000 => probation 6s @0, probation 12s @6100, probation 24s @18200, probation 48s @42300
         until 400000 => probation 96s @90400, probation 192s @186500, probation 384s @378600
         until 4000000 => probation 768s @762700, probation 1536s @1530800, probation 3072s @3066900
         until 6200000 => probation 3600s @6139000
         call
         leader 2
         until 6700000
         leader 2
         until 7200000
         leader 1
         until 7201000 => probation 3600s @7200000
         leader 2
         until 7802000
         leader 1
         until 7803000 => probation 6s @7802000",
    );
}
