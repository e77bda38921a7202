//! A backlog of guards that are due. The timers stand still unless a test moves them.
#![expect(clippy::unwrap_used, reason = "a helper that fails ends its test")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use futures::future::join_all;
use lockstead_client::{Client, Guard, LostReason, Moment};
use serde_json::Value;
use tokio::sync::Notify;
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::advance;

use crate::batches::{BATCH, RELEASED, answers, operations};
use crate::client;
use crate::fake::{Asked, FakeNode, Step, error, say};

/// It is due at once, and has a minute left.
const GRANT: &str = r#"{"name":"l","token":"000102030405060708090a0b0c0d0e0f","fence":7,"ttl_ms":600000,"expires_in_ms":66000,"waited_ms":0,"renewed":false}"#;
const RENEWAL: &str = r#"{"name":"l","fence":7,"ttl_ms":600000,"expires_in_ms":600000}"#;
/// How many requests a renewer has under way.
const GROUPS: usize = 16;
const SILENT: Duration = Duration::from_millis(1_010);

/// A node that grants and releases, and treats batches of renewals by `rule`. It answers a single renewal only if that is
/// a plug's, when `unplug` is notified.
async fn node(unplug: &Arc<Notify>, rule: impl Fn(usize) -> Step + Send + 'static) -> FakeNode {
    let unplug = Arc::clone(unplug);
    FakeNode::start_with_rule(move |asked| match (asked.target.as_str(), operations(asked)) {
        (BATCH, all) if is_renewal(&all[0]) => rule(all.len()),
        (BATCH, all) => say(200, &answers(&vec![(200, GRANT); all.len()])),
        ("/v1/locks/acquire", _) => say(200, GRANT),
        ("/v1/locks/release", _) => say(200, RELEASED),
        _ if asked.body["ttl_ms"] == 599_000 => Step::SayWhen(Arc::clone(&unplug), RENEWAL.to_owned()),
        _ => Step::Hang,
    })
    .await
}

fn is_renewal(operation: &Value) -> bool {
    operation.get("renew").is_some()
}

fn renewed(count: usize) -> String {
    answers(&vec![(200, RENEWAL); count])
}

/// The sizes of the batches of renewals that a node has got.
fn batches(node: &FakeNode) -> Vec<usize> {
    let size = |asked: &Asked| operations(asked).first().is_some_and(is_renewal).then(|| operations(asked).len());
    node.asked().iter().filter_map(size).collect()
}

fn singles(node: &FakeNode) -> usize {
    node.asked().iter().filter(|asked| asked.target == "/v1/locks/renew").count()
}

fn are_renewed(guards: &[Guard]) -> bool {
    guards.iter().all(|guard| guard.lease().valid_for() > Duration::from_mins(2))
}

/// Keeps paused time from moving on by itself while a socket is waited for, until the result is dropped.
fn hold_time() -> mpsc::Sender<()> {
    let (held, dropped) = mpsc::channel();
    spawn_blocking(move || dropped.recv());
    held
}

async fn until(is_true: impl Fn() -> bool) {
    let started = Moment::now();
    while !is_true() {
        assert!(Moment::now().since(started) < Duration::from_secs(30));
        yield_now().await;
    }
}

/// Takes guards while other guards, the plugs, keep the renewer busy. So all are due when it goes on.
async fn backlog(client: &Client, (first, unplug): (&FakeNode, &Notify), count: usize) -> Vec<Guard> {
    let (before, mut plugs) = (singles(first), Vec::new());
    for plug in 1..=GROUPS {
        plugs.push(client.lock("plug").ttl(Duration::from_secs(599)).acquire().await.unwrap());
        until(|| singles(first) == before + plug).await;
    }
    let lock = client.lock("l").ttl(Duration::from_mins(10));
    let guards = join_all((0..count).map(|_| lock.acquire())).await;
    unplug.notify_waiters();
    until(|| are_renewed(&plugs)).await;
    guards.into_iter().map(Result::unwrap).collect()
}

#[tokio::test(start_paused = true)]
async fn a_backlog_goes_in_full_batches_and_these_go_on_at_the_next_node() {
    let no_leader = |count| say(200, &answers(&vec![(503, r#"{"error":{"code":"no_leader","message":"m"}}"#); count]));
    let troubles: [fn(usize) -> Step; 4] = [|_| Step::Hang, |_| Step::HangUp, |_| error(503, "no_leader"), no_leader];
    let (_held, unplug) = (hold_time(), Arc::default());
    for trouble in troubles {
        let (first, next) = (node(&unplug, trouble).await, node(&unplug, |count| say(200, &renewed(count))).await);
        let guards = backlog(&client(&[&first.endpoint, &next.endpoint]), (&first, &unplug), 300).await;
        // A group may learn of the trouble before its first try.
        until(|| !batches(&first).is_empty()).await;
        while !are_renewed(&guards) {
            assert!(guards[0].is_held());
            advance(Duration::from_millis(1)).await;
        }
        let mut sizes = batches(&next);
        sizes.sort_unstable();
        sizes.dedup();
        assert_eq!(sizes, [44, 256]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_gets_batches_again_a_second_after_one_has_failed_and_few_single_calls() {
    let (_held, unplug, has_failed) = (hold_time(), Arc::default(), AtomicBool::new(false));
    let fail_once = move |count| {
        if has_failed.swap(true, Ordering::Relaxed) {
            say(200, &renewed(count))
        } else {
            Step::Stranger(502, "bad gateway".to_owned())
        }
    };
    let node = node(&unplug, fail_once).await;
    let guards = backlog(&client(&[&node.endpoint]), (&node, &unplug), 200).await;
    until(|| node.hanging() == 32).await;
    assert_eq!((batches(&node), singles(&node)), (vec![200], GROUPS + 32));
    advance(SILENT).await;
    until(|| are_renewed(&guards) && node.hanging() == 0).await;
    assert_eq!(batches(&node), [200, 200]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_as_slow_as_the_one_before_is_not_repeated() {
    let (_held, unplug, answer) = (hold_time(), Arc::default(), Arc::new(Notify::new()));
    let told = Arc::clone(&answer);
    let node = node(&unplug, move |count| Step::SayWhen(Arc::clone(&told), renewed(count))).await;
    let client = client(&[&node.endpoint]);
    for (sent, with_repeats) in [(1, 2), (3, 3)] {
        let guards = backlog(&client, (&node, &unplug), 100).await;
        until(|| batches(&node).len() == sent).await;
        advance(SILENT).await;
        // By the end of another call, a repeat would have arrived.
        client.release("l", "0").await.unwrap();
        until(|| batches(&node).len() >= with_repeats).await;
        answer.notify_one();
        until(|| are_renewed(&guards)).await;
        answer.notify_waiters();
        assert_eq!(batches(&node).len(), with_repeats);
        until(|| node.hanging() == 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_guard_of_a_batch_gets_its_own_answer_and_one_that_is_released_is_not_repeated() {
    let (_held, unplug) = (hold_time(), Arc::default());
    let not_holder = (409, r#"{"error":{"code":"not_holder","message":"m"}}"#);
    let (first, next) = (
        node(&unplug, |_| Step::Hang).await,
        node(&unplug, move |count| say(200, &answers(&[vec![not_holder], vec![(200, RENEWAL); count - 1]].concat())))
            .await,
    );
    let mut guards = backlog(&client(&[&first.endpoint, &next.endpoint]), (&first, &unplug), 50).await;
    until(|| batches(&first) == [50]).await;
    guards.pop().unwrap().release().await.unwrap();
    advance(SILENT).await;
    until(|| guards.iter().any(|guard| !guard.is_held())).await;
    let lost: Vec<_> = guards.extract_if(.., |guard| !guard.is_held()).map(|guard| guard.lost_reason()).collect();
    assert_eq!((lost, batches(&next)), (vec![Some(LostReason::NotHolder)], vec![49]));
    assert!(are_renewed(&guards));
}

#[tokio::test(start_paused = true)]
async fn all_guards_of_a_batch_are_lost_if_it_reaches_another_cluster() {
    let (_held, unplug) = (hold_time(), Arc::default());
    let first = node(&unplug, |_| error(503, "no_leader")).await;
    let other = FakeNode::start_in("two", vec![error(409, "wrong_cluster")]).await;
    let guards = backlog(&client(&[&first.endpoint, &other.endpoint]), (&first, &unplug), 10).await;
    while guards[0].is_held() {
        advance(Duration::from_millis(1)).await;
    }
    assert!(guards.iter().all(|guard| guard.lost_reason() == Some(LostReason::WrongCluster)));
    assert_eq!(batches(&other), [10]);
}

#[tokio::test(start_paused = true)]
async fn renewals_go_on_after_a_log_handler_has_panicked() {
    let _held = hold_time();
    let unplug = Arc::default();
    let first = node(&unplug, |_| error(503, "no_leader")).await;
    let next = node(&unplug, |count| say(200, &renewed(count))).await;
    let has_panicked = Arc::new(AtomicBool::new(false));
    let told = Arc::clone(&has_panicked);
    let broken = move || {
        if !told.swap(true, Ordering::Relaxed) {
            // Unlike `panic!`, this spends no second of CPU on a backtrace.
            std::panic::resume_unwind(Box::new("the handler fails once"));
        }
        std::io::sink()
    };
    let handler = tracing_subscriber::fmt().with_env_filter("lockstead_client=debug").with_writer(broken).finish();
    // With only one subscriber in the process, tracing lets another test's thread switch a log line off for all.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::default());
    let _logging = tracing::subscriber::set_default(handler);
    let guards = backlog(&client(&[&first.endpoint, &next.endpoint]), (&first, &unplug), 50).await;
    while !are_renewed(&guards) {
        assert!(guards[0].is_held());
        advance(Duration::from_millis(1)).await;
    }
    until(|| has_panicked.load(Ordering::Relaxed)).await;
}

#[tokio::test(start_paused = true)]
async fn renewals_go_on_while_a_log_handler_hangs() {
    let _held = hold_time();
    let unplug = Arc::default();
    let first = node(&unplug, |_| error(503, "no_leader")).await;
    let next = node(&unplug, |count| say(200, &renewed(count))).await;
    let (_stalling, stalled) = mpsc::channel::<()>();
    let stalled = Mutex::new(stalled);
    let has_given_up = Arc::new(AtomicBool::new(false));
    let told = Arc::clone(&has_given_up);
    let hanging = move || {
        if !told.load(Ordering::Relaxed) {
            let _ended = stalled.lock().unwrap().recv_timeout(Duration::from_secs(20));
            told.store(true, Ordering::Relaxed);
        }
        std::io::sink()
    };
    let handler = tracing_subscriber::fmt().with_env_filter("lockstead_client=debug").with_writer(hanging).finish();
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::default());
    let _logging = tracing::subscriber::set_default(handler);
    let guards = backlog(&client(&[&first.endpoint, &next.endpoint]), (&first, &unplug), 50).await;
    while !are_renewed(&guards) {
        assert!(guards[0].is_held());
        advance(Duration::from_millis(1)).await;
    }
    assert!(!has_given_up.load(Ordering::Relaxed));
}
