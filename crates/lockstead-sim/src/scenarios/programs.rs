//! Programs that use the real client.

use futures::future::join;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::judge::Ending;
use crate::programs::{Caller, Identity, Manner, Order};
use crate::trace::has_line;
use crate::workload::{lock, owner_of, request_id};
use crate::world::Route;

/// Sets the time that is added to each packet which the program sends from now on.
type Delay = Box<dyn Fn(u64) + Send + Sync>;

fn repeatable_order(caller: &Caller, ttl_ms: u64) -> Order {
    caller.order_of(&Identity::register(&caller.judge, caller.program, lock("a"), ttl_ms))
}

/// Plays a program, 15 ms away from one node, in which a caller gets its hold again. None of its calls may fail.
fn play_owner<F: Future<Output = ()> + Send>(work: impl FnOnce(Caller, Delay) -> F + Send + 'static) {
    play(Plan { programs: 1, latency_ms: 15, ..Plan::plain(1) }, async |stage| {
        let program = stage.world.programs().start;
        let caller = Caller::connect(&stage.world, program, 10_000, CancellationToken::new());
        let net = stage.world.net.clone();
        let delay = Box::new(move |delay_ms| net.change_link(program, 1, |link| link.delay_ms = delay_ms));
        let (done, is_done) = oneshot::channel();
        let main = async move {
            work(caller.await, delay).await;
            done.send(()).unwrap();
        };
        stage.world.start_program(program, Route::Direct, Box::pin(main));
        is_done.await.unwrap();
        assert!(has_line(|line| line.ends_with("is renewed")) && !has_line(|line| line.contains(" fails: ")));
    });
}

#[test]
fn an_owner_gets_no_token_whose_release_was_answered_while_the_grant_lay_unread() {
    play_owner(|caller, delay| async move {
        let order = repeatable_order(&caller, 4_000);
        delay(300);
        caller.work_as_owner(&order, Manner::Patient, 10, Manner::Drops { after_ms: 5 }).await;
        // The next acquire passes the release, and its caller reads the grant after that has been answered.
        delay(0);
        caller.work_as_owner(&order, Manner::Stalls { after_ms: 50, length_ms: 500 }, 10, Manner::Patient).await;
    });
}

#[test]
fn an_owner_gets_no_token_that_was_released_while_its_acquire_cancelled_a_copy() {
    play_owner(|caller, delay| async move {
        let order = repeatable_order(&caller, 4_000);
        let first = order.lock.acquire_as(owner_of(order.serial).as_str()).await.unwrap();
        // The first copy is stuck. The second is sent after a second, and the cancel follows two round trips later.
        delay(5_000);
        let release = async {
            sleep_ms(100).await;
            delay(0);
            sleep_ms(1_000).await;
            order.lock.release(first.token()).await.unwrap();
        };
        join(caller.work_as_owner(&order, Manner::Patient, 500, Manner::Patient), release).await;
    });
}

#[test]
fn a_guard_with_a_chosen_request_id_outlasts_an_earlier_release_that_is_still_on_its_way() {
    play_owner(|caller, delay| async move {
        let mut order = repeatable_order(&caller, 60_000);
        order.lock = order.lock.request_id(request_id(order.serial, 0).as_str());
        let (number, guard) = caller.work_with_guard(&order, 0, Manner::Patient, 10).await.unwrap();
        // The release is stuck for longer than the client tries, and so is its repeat in the background.
        delay(20_000);
        caller.judge.lock().use_ends(number, Ending::Release);
        guard.release().await.unwrap_err();
        sleep_ms(5).await;
        delay(0);
        let second = caller.work_with_guard(&order, 0, Manner::Patient, 20_000).await.unwrap();
        caller.release(second, Manner::Patient).await;
    });
}

/// The judge checks the guard's deadline, and that its caller hears of the loss on time.
#[test]
fn a_guard_whose_clock_is_slowed_down_is_lost_on_time() {
    // The last sleep before the loss has another length with each TTL. A suspend must not hide the slewing.
    for (ttl_ms, suspended_ms) in [(3_000, 0), (3_400, 0), (3_800, 0), (3_800, 500)] {
        play(Plan { programs: 1, ..Plan::plain(1) }, async move |stage| {
            let world = &stage.world;
            let program = world.programs().start;
            let _slewed = stage.damage(|damage, world| damage.slew(&world.program(program).clocks, -SLEW_PPM_MAX));
            let caller = Caller::connect(world, program, 10_000, CancellationToken::new());
            let main = async move {
                let caller = caller.await;
                let order = repeatable_order(&caller, ttl_ms);
                let held = caller.work_with_guard(&order, 0, Manner::Patient, 60_000).await.unwrap();
                caller.release(held, Manner::Patient).await;
            };
            world.start_program(program, Route::Direct, Box::pin(main));
            stage.until("the lock is granted", 1_000, || stage.is_held("a")).await;
            sleep_ms(100).await;
            let _cut = stage.partition(&[program], &[1]);
            world.program(program).freeze = Some(Freeze::Suspended);
            sleep_ms(suspended_ms).await;
            world.program(program).freeze = None;
            stage.until("the lock expires", ttl_ms, || !stage.is_held("a")).await;
            assert!(has_line(|line| line.contains("has lost")));
        });
    }
}

/// A program is killed while a proxy has its release. The next one does the same `work`, and the release arrives meanwhile.
fn check_restart<F: Future<Output = ()> + Send + 'static>(work: fn(Caller, Order, u64) -> F) {
    let scenario = async move |stage: Stage| {
        let (world, program) = (&stage.world, stage.world.programs().start);
        let identity = Identity::register(&world.judge, program, lock("a"), 60_000);
        let start = |work_ms| {
            let (caller, identity) =
                (Caller::connect(world, program, 10_000, CancellationToken::new()), identity.clone());
            let main = async move {
                let caller = caller.await;
                let order = caller.order_of(&identity);
                work(caller, order, work_ms).await;
            };
            world.start_program(program, Route::ProxyThatKeepsOpen, Box::pin(main));
        };
        start(100);
        stage.until("the lock is granted", 1_000, || stage.is_held("a")).await;
        world.net.change_link(program, 1, |link| link.delay_ms = 1_000);
        sleep_ms(200).await;
        world.net.change_link(program, 1, |link| link.delay_ms = 0);
        start(2_000);
        sleep_ms(2_000).await;
        assert!(stage.committed_hold("a").is_some_and(|hold| hold.use_number > 0));
        stage.until("the second program releases the lock", 1_000, || !stage.is_held("a")).await;
    };
    let plan = Plan { programs: 1, latency_ms: 15, ..Plan::plain(1) };
    let report = report_of("", plan.clone(), after_founding(boxed(scenario)));
    check_clean(&report);
    assert!(!report.tally.unreached().contains(&"a program's late release refused after a later use began"));
    assert_eq!(rule_broken_by("release-ignores-use", plan, scenario), Some(Rule::NoEarlyEnd));
}

#[test]
fn a_late_release_spares_a_restarted_program_with_the_same_owner() {
    check_restart(|caller, order, work_ms| async move {
        caller.work_as_owner(&order, Manner::Patient, work_ms, Manner::Patient).await;
    });
}

#[test]
fn a_late_release_spares_a_restarted_program_with_the_same_request_id() {
    check_restart(|caller, mut order, work_ms| async move {
        order.lock = order.lock.request_id(request_id(order.serial, 0).as_str());
        let held = caller.work_with_guard(&order, 0, Manner::Patient, work_ms).await.unwrap();
        caller.release(held, Manner::Patient).await;
    });
}
