//! Several operations in one request, and a client that makes such requests by itself.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use lockstead_chaos::dice::Dice;
use lockstead_client::{Acquire, AcquireTerms, Client, ClientConfig, Endpoint};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::harness::api::{Api, fresh_request_id};
use crate::harness::clock::{eventually, now, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::scale::scaled;

const CALLERS: u64 = 48;
const LOCKS: u64 = 16;

fn batch(api: Api, operations: &[Value]) -> Vec<Value> {
    let response = api.post("/v1/locks/batch", &json!({"operations": operations})).unwrap().must_be_ok();
    response.body["answers"].as_array().unwrap().clone()
}

fn statuses(answers: &[Value]) -> Vec<u64> {
    answers.iter().map(|answer| answer["status"].as_u64().unwrap()).collect()
}

#[test]
fn limits_request_ids_and_terms_apply_to_each_operation() {
    let cluster = Setup::of(3).with_args(&["--locks-max", "4"]).start();
    let (leader, [follower, _]) = cluster.leader_and_others();
    for api in [cluster.api(leader), cluster.api(follower)] {
        let once = json!({"acquire": {"name": "a", "request_id": fresh_request_id()}});
        let pair = json!({"acquire": {"names": ["c", "b"]}});
        let job = json!({"acquire": {"name": fresh_request_id(), "schedule": "0 3 * * *"}});
        let grants = batch(api, &[once.clone(), pair, job, once]);
        assert_eq!(statuses(&grants), [200; 4], "{grants:?}");
        assert_eq!(grants[0]["body"]["token"], grants[3]["body"]["token"]);
        assert_eq!(grants[1]["body"]["names"], json!(["c", "b"]));
        assert!(grants[2]["body"]["period"].is_string());

        let proof = |at: usize| json!({"name": grants[at]["body"]["name"], "token": grants[at]["body"]["token"]});
        let [held, too_many] = ["b", "d"].map(|name| json!({"acquire": {"name": name}}));
        assert_eq!(statuses(&batch(api, &[held, too_many, json!({"renew": proof(0)})])), [409, 429, 200]);
        let mut released = statuses(&batch(api, &[0, 1, 2, 3].map(|at| json!({"release": proof(at)}))));
        released.sort_unstable();
        assert_eq!(released, [200, 200, 200, 409]);
    }
}

/// A time in which a caller could count on a lock.
#[derive(Debug)]
struct Claim {
    lock: u64,
    fence: u64,
    from: Instant,
    until: Instant,
}

/// Callers that share a client, take a few locks in turn, and cancel some of their calls.
struct Crowd {
    runtime: Runtime,
    callers: JoinSet<()>,
    claims: Arc<Mutex<Vec<Claim>>>,
    is_stopped: Arc<AtomicBool>,
}

impl Crowd {
    fn start(cluster: &Cluster, ttl: Duration) -> Self {
        let endpoints = cluster.apis().iter().map(|api| api.address.to_string()).collect::<Vec<_>>();
        let (runtime, client) = (
            Runtime::new().unwrap(),
            Client::new(Endpoint::parse_list(&endpoints.join(",")).unwrap(), ClientConfig::default()),
        );
        let mut crowd = Self { runtime, callers: JoinSet::new(), claims: Arc::default(), is_stopped: Arc::default() };
        for caller in 0..CALLERS {
            let (client, claims, is_stopped) =
                (client.clone(), Arc::clone(&crowd.claims), Arc::clone(&crowd.is_stopped));
            let calling = async move {
                let mut dice = Dice::new(1, caller);
                while !is_stopped.load(Ordering::Relaxed) {
                    let claim = take_and_release(&client, &mut dice, ttl).await;
                    claims.lock().unwrap().extend(claim);
                }
            };
            crowd.callers.spawn_on(calling, crowd.runtime.handle());
        }
        crowd
    }

    fn wait_for_more_grants(&self, more: usize) {
        let goal = self.claims.lock().unwrap().len() + more;
        eventually("locks are granted", secs(60), || (self.claims.lock().unwrap().len() >= goal).then_some(()));
    }

    /// The client goes on releasing as long as the runtime lives.
    fn stop_and_check(self) -> Runtime {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.runtime.block_on(self.callers.join_all());
        let mut claims = self.claims.lock().unwrap();
        claims.retain(|claim| claim.from < claim.until);
        claims.sort_by_key(|claim| (claim.lock, claim.fence));
        for pair in claims.windows(2).filter(|pair| pair[0].lock == pair[1].lock) {
            assert!(pair[0].until <= pair[1].from, "two holders: {pair:?}");
        }
        self.runtime
    }
}

async fn take_and_release(client: &Client, dice: &mut Dice, ttl: Duration) -> Option<Claim> {
    let lock = dice.below(LOCKS);
    let request = Acquire { name: lock.to_string(), ttl: Some(ttl), ..Acquire::default() };
    let patience = if dice.chance(10) { Duration::from_millis(dice.below(5)) } else { secs(60) };
    let reply = timeout(patience, client.acquire_with(&request, &AcquireTerms::default())).await.ok()?.ok()?;
    let granted = reply.outcome.ok()?;
    let from = now();
    let valid_until = from + granted.lease.valid_for();
    // Its work is a call, in which others try.
    let _any = client.release("nobody holds this", "0").await;
    let until = now().min(valid_until);
    let _any = client.release(&request.name, granted.answer.token).await;
    Some(Claim { lock, fence: granted.answer.fence.0, from, until })
}

fn batches_answered(api: Api) -> bool {
    api.read("/metrics").unwrap().text.contains(r#"route="/v1/locks/batch",code="200""#)
}

#[test]
fn callers_that_share_a_client_and_cancel_leave_no_lock_behind() {
    let cluster = Setup::steady(3).start();
    let crowd = Crowd::start(&cluster, secs(3_600));
    crowd.wait_for_more_grants(500);
    let _runtime = crowd.stop_and_check();
    let api = cluster.api(cluster.leader());
    assert!(batches_answered(api));
    eventually("all locks are free", secs(20), || (api.list("").ok()?.body["locks"] == json!([])).then_some(()));
}

#[test]
fn callers_that_share_a_client_exclude_each_other_while_leaders_die_and_hang() {
    let mut cluster = Cluster::start(3);
    let crowd = Crowd::start(&cluster, secs(2));
    for _ in 0..scaled(1, 30) {
        crowd.wait_for_more_grants(100);
        let leader = cluster.leader();
        cluster.node(leader).freeze();
        crowd.wait_for_more_grants(100);
        cluster.node(leader).thaw();
        crowd.wait_for_more_grants(100);
        cluster.kill_and_restart(cluster.leader());
    }
    crowd.wait_for_more_grants(100);
    crowd.stop_and_check();
    assert!(cluster.apis().into_iter().any(batches_answered));
}

/// An owner releases its locks and acquires them again in one batch. Each of the grants must be a new hold.
fn check_release_then_acquire(api: Api, prefix: &str) {
    let acquire = |number| json!({"acquire": {"name": format!("{prefix}/{number}"), "owner": "one"}});
    let acquires: Vec<_> = (0..128).map(acquire).collect();
    let grants = batch(api, &acquires);
    let release = |grant: &Value| json!({"release": {"name": grant["body"]["name"], "token": grant["body"]["token"]}});
    let pairs = grants.iter().zip(acquires).flat_map(|(grant, acquire)| [release(grant), acquire]);
    let answers = batch(api, &pairs.collect::<Vec<_>>());
    assert_eq!(statuses(&answers), [200; 256]);
    for (first, pair) in grants.iter().zip(answers.chunks(2)) {
        assert!(pair[1]["body"]["fence"].as_u64() > first["body"]["fence"].as_u64(), "{first} {pair:?}");
    }
    api.acquire(&json!({"name": format!("{prefix}/0"), "owner": "other"})).unwrap().must_be(409, "held");
}

#[test]
fn an_owner_that_releases_and_acquires_in_one_batch_holds_the_lock() {
    let cluster = Cluster::start(3);
    let (leader, [follower, _]) = cluster.leader_and_others();
    check_release_then_acquire(cluster.api(leader), "at the leader");
    for round in 0..5 {
        check_release_then_acquire(cluster.api(follower), &format!("forwarded {round}"));
    }
}
