//! Requests whose callers leave, or whose way to the leader breaks.

use futures::future::join;

use super::*;

#[test]
fn a_grant_that_reaches_nobody_is_given_back_at_whichever_moment_its_caller_leaves() {
    play(Plan { latency_ms: 5, ..Plan::plain(3) }, async |stage| {
        for at in [stage.leader(), stage.followers()[0]] {
            for (patience_ms, held_back_ms) in (1..=32).map(|patience_ms| (patience_ms, None)).chain([(50, Some(99))]) {
                let name = format!("{at}/{patience_ms}");
                let call = Call { patience_ms, held_back_ms, ..Call::to(at, TIME_LEFT_MS) };
                if stage.ask(call, &stage.wish(&name, LONG_TTL_MS, 0)).await.is_err() {
                    sleep_ms(80).await;
                    assert!(!stage.is_held(&name), "{name}");
                }
            }
        }
    });
}

#[test]
fn a_waiter_that_leaves_is_skipped_at_the_leader_and_behind_a_follower() {
    play(Plan::plain(3), async |stage| {
        for at in [stage.leader(), stage.followers()[0]] {
            let held = stage.take(at, "a", LONG_TTL_MS).await;
            let leaves = Call { patience_ms: 100, ..Call::to(at, 25_000) };
            assert!(stage.ask(leaves, &stage.wish("a", LONG_TTL_MS, 20_000)).await.is_err());
            let (next, ()) = join(stage.take(at, "a", LONG_TTL_MS), stage.release(at, &held)).await;
            assert_eq!(next.grant.fence.0, held.grant.fence.0 + 1);
            stage.release(at, &next).await;
        }
    });
}

#[test]
fn a_release_and_the_grant_to_the_next_waiter_are_one_entry() {
    play(Plan { tick_ms: 60_000, ..Plan::plain(1) }, async |stage| {
        let held = stage.take(1, "a", LONG_TTL_MS).await;
        let before = stage.world.judge.lock().committed();
        let release = async {
            stage.until_waiting("a", 1).await;
            stage.release(1, &held).await;
        };
        join(stage.take(1, "a", LONG_TTL_MS), release).await;
        assert_eq!(stage.world.judge.lock().committed(), before + 1);
    });
}

#[test]
fn a_retry_gets_the_grant_that_it_has_also_from_the_next_leader() {
    play(Plan::plain(3), async |stage| {
        let (leader, term) = (stage.leader(), stage.term());
        let Held { wish, grant } = stage.take(leader, "a", LONG_TTL_MS).await;
        let _killed = stage.kill(&[leader]);
        let again = stage.ask(Call::to(stage.next_leader(term, 1_000).await, TIME_LEFT_MS), &wish).await.unwrap();
        assert_eq!(again.grant().map(|it| (it.fence, it.token, it.fresh)), Some((grant.fence, grant.token, false)));
    });
}

#[test]
fn a_request_whose_link_breaks_after_it_was_sent_is_unknown_and_not_sent_again() {
    play(Plan::plain(3), async |stage| {
        let follower = stage.followers()[0];
        stage.take(follower, "a", LONG_TTL_MS).await;
        let reset = async {
            stage.until_waiting("a", 1).await;
            stage.world.net.reset_all(follower);
        };
        let (outcome, ()) = join(stage.ask(Call::to(follower, 8_000), &stage.wish("a", 1_000, 3_000)), reset).await;
        assert_eq!(outcome, Err(Undecided::Unknown));
        stage.until_waiting("a", 0).await;
    });
}
