//! Clusters with TLS: who gets in, and what a key opens.

use std::net::SocketAddr;
use std::time::Duration;

use lockstead_chaos::http::{Conn, request_with};
use lockstead_chaos::keys::Secured;
use lockstead_chaos::process::isolated;
use lockstead_chaos::tls::Certs;
use serde_json::json;

use crate::harness::clock::{as_ms, eventually, now, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::follower::Follower;
use crate::harness::http::Answer;
use crate::harness::locker::{insist, take};
use crate::harness::node::{LOCKSTEAD, Node};
use crate::harness::scale::scaled;

const WITHIN: Duration = secs(10);
/// The lock in the examples of the interface.
const LOCK: &str = "jobs/nightly";

/// Each verb includes those before it.
const VERBS: [&str; 3] = ["read", "acquire", "admin"];
/// The names of scopes: two that miss [`LOCK`], then ever wider ones that include it.
const NAMES: [&str; 5] = ["other/*", "jobs", LOCK, "jobs/*", "*"];

/// The least that each route needs: a verb and names. `None` if it is open to all.
fn need_of(route: &str) -> Option<(&str, &str)> {
    match route {
        "GET /livez" | "GET /readyz" => None,
        "GET /v1/locks/get"
        | "GET /v1/locks/check"
        | "GET /v1/locks/history"
        | "GET /v1/jobs/get"
        | "GET /v1/jobs/missed"
        | "GET /v1/locks/list"
        | "GET /v1/locks/top"
        | "GET /v1/jobs" => Some(("read", LOCK)),
        "GET /v1/locks/watch" => Some(("read", "jobs/*")),
        "GET /v1/whoami" | "GET /v1/locks/waiting" | "POST /v1/locks/batch" => Some((VERBS[0], NAMES[0])),
        "GET /metrics" | "GET /v1/admin/cluster" | "GET /v1/admin/upgrade" | "GET /v1/admin/backup" => {
            Some(("read", "*"))
        }
        "POST /v1/locks/acquire"
        | "POST /v1/locks/renew"
        | "POST /v1/locks/release"
        | "POST /v1/locks/cancel"
        | "POST /v1/locks/step"
        | "POST /v1/jobs/declare" => Some(("acquire", LOCK)),
        "POST /v1/admin/locks/break"
        | "POST /v1/admin/jobs/reset"
        | "POST /v1/admin/jobs/forget"
        | "POST /v1/admin/jobs/pause"
        | "POST /v1/admin/jobs/resume" => Some(("admin", LOCK)),
        _ => Some(("admin", "*")),
    }
}

/// Whether `given` is `least`, or comes after it in `order`.
fn includes(order: &[&str], given: &str, least: &str) -> bool {
    order.iter().skip_while(|known| **known != least).any(|known| *known == given)
}

pub(crate) struct Door {
    pub(crate) certs: Certs,
    pub(crate) address: SocketAddr,
}

impl Door {
    pub(crate) fn knock(&self, key: Option<&str>, method: &str, path: &str, body: Option<&[u8]>) -> Answer {
        let key = key.map_or_else(String::new, |key| format!("authorization: Bearer {key}\r\n"));
        let mut conn = Conn::open_tls(self.address, self.certs.stranger()).unwrap();
        Answer(conn.call(&request_with(&key, method, path, body), WITHIN).unwrap())
    }

    /// Runs the program as the administrator; what it prints.
    pub(crate) fn run(&self, args: &[&str]) -> String {
        let mut command = isolated(LOCKSTEAD);
        command.args(args).env("LOCKSTEAD_ENDPOINTS", format!("https://{}", self.address));
        command.env("LOCKSTEAD_CA", self.certs.dir().join("ca.pem"));
        command.env("LOCKSTEAD_CERT", self.certs.dir().join("admin.pem"));
        let output = command.output().unwrap();
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }
}

pub(crate) fn start(nodes: u64) -> (Cluster, Certs, tempfile::TempDir) {
    let home = tempfile::tempdir().unwrap();
    let setup = Setup::of(nodes).with_tls(home.path());
    let certs = setup.certs().clone();
    (setup.start(), certs, home)
}

/// A request for each route that the node describes: its route, the path to ask for, and its body.
fn requests(door: &Door) -> Vec<(String, String, Option<Vec<u8>>)> {
    // Whatever the router takes for an id is behind the gate.
    for id in ["", "%2F", "%FF", "x"] {
        let status = door.knock(None, "POST", &format!("/v1/admin/members/{id}/promote"), None).status;
        assert!(matches!(status, 401 | 404), "{id:?}: {status}");
    }
    let document = &door.knock(None, "GET", "/openapi.json", None).body;
    let mut requests = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, said) in methods.as_object().unwrap() {
            let query = match path.as_str() {
                "/v1/locks/get" | "/v1/locks/history" | "/v1/jobs/get" | "/v1/jobs/missed" => format!("?name={LOCK}"),
                "/v1/locks/check" => format!("?name={LOCK}&fence=1"),
                "/v1/locks/list" | "/v1/locks/top" | "/v1/locks/watch" | "/v1/jobs" => "?prefix=jobs/".to_owned(),
                _ => String::new(),
            };
            // Nothing may wait, for the lock or for a node that isn't there.
            let body = match path.as_str() {
                "/v1/locks/acquire" => json!({"name": LOCK}),
                "/v1/locks/step" => json!({"name": LOCK, "owner": "run", "release": 1}),
                path if path.starts_with("/v1/admin/members") => json!({"wrong": 1}),
                _ => said["requestBody"]["content"]["application/json"]["example"].clone(),
            };
            let body = body.is_object().then(|| body.to_string().into_bytes());
            requests.push((format!("{} {path}", method.to_uppercase()), path.replace("{id}", "99") + &query, body));
        }
    }
    requests
}

#[test]
fn each_route_opens_to_the_keys_that_its_need_names_and_to_no_other() {
    let (cluster, certs, _home) = start(1);
    let door = Door { certs, address: cluster.nodes().next().unwrap().api_address };
    let requests = requests(&door);
    assert!(requests.len() >= 25, "{requests:?}");
    let scopes = VERBS.into_iter().flat_map(|verb| NAMES.map(|names| (verb, names)));
    for (number, (verb, names)) in scopes.enumerate() {
        let scope = format!("{verb}:{names}");
        let new =
            |name, life| door.run(&["key", "new", &format!("{name}-{number}"), "--allow", &scope, "--expires", life]);
        let (expired, revoked, right) = (new("expired", "1ms"), new("revoked", "1h"), new("right", "1h"));
        door.run(&["key", "revoke", &format!("revoked-{number}")]);
        for (route, path, body) in &requests {
            let knock = |key| door.knock(key, route.split_once(' ').unwrap().0, path, body.as_deref());
            let Some((least_verb, least_names)) = need_of(route) else {
                assert!([200, 503].contains(&knock(None).status), "{route} is open to all");
                continue;
            };
            for refused in [None, Some(&*revoked), Some(&expired)] {
                knock(refused).must_be(401, "unauthenticated");
            }
            // Unknown keys have no scope, and too many of them get 503.
            if number == 0 {
                knock(Some("lsk_unknown")).must_be(401, "unauthenticated");
                knock(Some("")).must_be(401, "unauthenticated");
            }
            let answer = knock(Some(&right));
            if includes(&VERBS, verb, least_verb) && includes(&NAMES, names, least_names) {
                assert!(![401, 403, 500].contains(&answer.status), "{route} with {scope}: {}", answer.text);
            } else {
                assert_eq!((answer.status, answer.code()), (403, "forbidden"), "{route} with {scope}");
                assert!(answer.body["error"]["needed"].is_string(), "{}", answer.text);
            }
        }
    }
}

/// It would not learn of a revocation. The leader is the one that is left, because it goes on believing that it leads.
#[test]
fn a_node_that_is_cut_off_for_a_minute_shows_keys_its_metrics_but_no_locks() {
    let (mut cluster, certs, _home) = start(3);
    let (leader, others) = cluster.leader_and_others::<2>();
    let door = Door { certs, address: cluster.node(leader).api_address };
    let key = door.run(&["key", "new", "reader", "--allow", "read:*"]);
    let read = || door.knock(Some(&key), "GET", "/v1/locks/get?name=L&consistency=stale", None);
    // With a snapshot, the node knows the key after a restart even without a leader.
    cluster.api(leader).snapshot().unwrap().must_be_ok();
    cluster.each(&others, Node::kill);
    let cut = now();
    read().must_be(404, "not_held");
    // The minute is left out at the smallest scale.
    if scaled(1, 2) == 2 {
        eventually("the key is refused", secs(80), || (read().code() == "no_leader").then_some(()));
        assert!(cut.elapsed() > secs(50));
    }
    cluster.kill_and_restart(leader);
    eventually("the administrator may read", WITHIN, || {
        (cluster.api(leader).get_stale("L").ok()?.status == 404).then_some(())
    });
    read().must_be(503, "no_leader");
    door.knock(Some(&key), "GET", "/metrics", None).must_be_ok();
    cluster.each(&others, Node::start);
    cluster.wait_until_ready();
    read().must_be(404, "not_held");
}

#[test]
fn a_lock_that_a_key_does_not_allow_leaves_an_audit_line_without_its_name() {
    let (cluster, certs, _home) = start(1);
    let node = cluster.nodes().next().unwrap();
    let door = Door { certs, address: node.api_address };
    let key = door.run(&["key", "new", "billing", "--allow", "read:billing/*"]);
    door.knock(Some(&key), "GET", "/v1/locks/get?name=billing/1", None).must_be(404, "not_held");
    door.knock(Some(&key), "GET", "/v1/locks/get?name=salaries", None).must_be(403, "forbidden");
    let log = eventually("there is a line", WITHIN, || Some(node.output()).filter(|log| log.contains("status=403")));
    assert!(log.matches("GET /v1/locks/get by=key billing").count() == 1 && !log.contains("salaries"), "{log}");
}

#[test]
fn a_key_is_judged_for_each_operation_of_a_batch() {
    let (cluster, certs, _home) = start(1);
    let node = cluster.nodes().next().unwrap();
    let door = Door { certs, address: node.api_address };
    let key = door.run(&["key", "new", "billing", "--allow", "acquire:billing/*"]);
    let body = json!({"operations": [{"acquire": {"name": "salaries"}}, {"acquire": {"name": "billing/1"}}]});
    let response = door.knock(Some(&key), "POST", "/v1/locks/batch", Some(body.to_string().as_bytes())).must_be_ok();
    assert_eq!([0, 1].map(|at| &response.body["answers"][at]["status"]), [403, 200]);
    let log = eventually("there is a line", WITHIN, || Some(node.output()).filter(|log| log.contains("status=403")));
    assert_eq!(log.matches("POST /v1/locks/acquire by=key billing").count(), 1, "{log}");
}

fn revoke_keys(cluster: &mut Cluster, certs: &Certs, tries: u64, with_kills: bool) -> Vec<String> {
    let nodes: Vec<SocketAddr> = cluster.nodes().map(|node| node.api_address).collect();
    let secured = Secured { certs: certs.clone(), nodes: || nodes.clone() };
    let mut found = Vec::new();
    for number in 0..tries {
        let kill = || {
            if with_kills {
                let leader = cluster.leader();
                cluster.kill_and_restart(leader);
            }
        };
        found.extend(secured.revoke_in_use(&format!("worker-{number}"), kill).unwrap());
        cluster.wait_until_ready();
    }
    found
}

#[test]
fn after_a_revocation_nothing_is_granted_whoever_leads() {
    let (mut cluster, certs, _home) = start(3);
    assert_eq!(revoke_keys(&mut cluster, &certs, scaled(4, 60), true), [""; 0]);
}

/// Else the test above could not fail.
#[test]
fn nodes_that_judge_keys_too_early_or_forget_revocations_are_found() {
    for (bug, with_kills) in [("keys-on-arrival", false), ("revocation-forgotten", true)] {
        let home = tempfile::tempdir().unwrap();
        let setup = Setup::of(3).with_tls(home.path()).with_bug(bug);
        let certs = setup.certs().clone();
        let mut cluster = setup.start();
        let is_found = (0..5).any(|_| !revoke_keys(&mut cluster, &certs, 1, with_kills).is_empty());
        assert!(is_found, "{bug}");
    }
}

#[test]
fn a_watch_sees_only_what_its_key_may_read_and_ends_with_the_key() {
    let (cluster, certs, _home) = start(1);
    let door = Door { certs, address: cluster.nodes().next().unwrap().api_address };
    let watch = |name: &str, life: &str| {
        let key = door.run(&["key", "new", name, "--allow", "read:billing/*", "--expires", life]);
        let mut program = isolated(LOCKSTEAD);
        program.env("LOCKSTEAD_ENDPOINTS", format!("https://{}", door.address)).env("LOCKSTEAD_KEY", key);
        let mut follower =
            Follower::start(program.env("LOCKSTEAD_CA", door.certs.dir().join("ca.pem")), &["--prefix", "billing/"]);
        follower.next();
        follower
    };
    let (mut revoked, mut expiring) = (watch("revoked", "1h"), watch("expiring", "6s"));
    door.run(&["acquire", "billing/1", "--also", "salaries"]);
    assert_eq!(revoked.next()["data"]["names"], json!(["billing/1"]));
    door.run(&["key", "revoke", "revoked"]);
    door.run(&["acquire", "billing/2"]);
    let (status, unread) = revoked.end();
    assert_eq!((status.code(), unread), (Some(77), Vec::new()));
    assert_eq!(expiring.end().0.code(), Some(77));
}

/// Its key is replaced in the file, and the old one ends, while a command runs.
#[test]
fn a_program_gets_a_new_key_without_an_interruption() {
    let (cluster, certs, home) = start(1);
    let door = Door { certs, address: cluster.nodes().next().unwrap().api_address };
    let file = home.path().join("key");
    std::fs::write(&file, door.run(&["key", "new", "worker", "--allow", "acquire:*"])).unwrap();
    let mut command = isolated(LOCKSTEAD);
    command.args(["exec", "L", "--ttl", "3s", "--key-file"]).arg(&file).args(["--", "sleep", "8"]);
    command.env("LOCKSTEAD_ENDPOINTS", format!("https://{}", door.address));
    command.env("LOCKSTEAD_CA", door.certs.dir().join("ca.pem"));
    let mut running = command.spawn().unwrap();
    eventually("it has the lock", secs(10), || (cluster.api(1).get("L").ok()?.status == 200).then_some(()));
    std::fs::write(&file, door.run(&["key", "rotate", "worker", "--overlap", "0s"])).unwrap();
    assert!(running.wait().unwrap().success());
}

#[test]
fn only_nodes_get_in_at_the_port_for_nodes() {
    let home = tempfile::tempdir().unwrap();
    let setup = Setup::of(1).with_tls(home.path()).with_args(&["--log-level", "debug,sled=info"]);
    let certs = setup.certs().clone();
    let cluster = setup.start();
    let node = cluster.nodes().next().unwrap();
    let peer: SocketAddr = node.peer_address().parse().unwrap();
    certs.speak_at(peer);
    // Neither the administrator nor a stranger.
    for (opened, why) in [
        (Conn::open(peer), "its certificate is not a node's"),
        (Conn::open_tls(peer, certs.stranger()), "peer sent no certificates"),
    ] {
        let _refused = opened.and_then(|mut conn| conn.call(b"", secs(1)));
        eventually("it is turned away", secs(10), || node.output().contains(why).then_some(()));
    }
    // Nor a node of another CA.
    let other = tempfile::tempdir().unwrap();
    let others = Certs::make(LOCKSTEAD.as_ref(), other.path().join("certs")).unwrap();
    let mut joiner = isolated(LOCKSTEAD);
    joiner.args(["serve", "--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--data-dir"]).arg(other.path());
    joiner.args(["--join", &node.api_address.to_string()]).args(others.args());
    let log = other.path().join("log");
    let mut joiner = joiner.stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap();
    eventually("it is not let in", secs(20), || {
        std::fs::read_to_string(&log).unwrap().contains("was signed by another CA").then_some(())
    });
    joiner.kill().unwrap();
    joiner.wait().unwrap();
    assert_eq!(node.api().cluster().unwrap().body["members"].as_array().unwrap().len(), 1);
}

/// Whatever strangers ask for, and also if they leave before the answer.
#[test]
fn strangers_leave_no_lines_in_the_log_and_a_key_that_is_not_enough_leaves_few() {
    let (cluster, certs, _home) = start(1);
    let node = cluster.nodes().next().unwrap();
    let door = Door { certs, address: node.api_address };
    let [reader, ended] = ["reader", "ended"].map(|name| door.run(&["key", "new", name, "--allow", "read:*"]));
    door.run(&["key", "revoke", "ended"]);
    let begun = node.output().len();
    let lock = json!({"name": "L", "fence": 1, "reason": "none"}).to_string();
    for number in 0..300 {
        let key = format!("lsk_{number}");
        let (method, path, body) = match number % 2 {
            0 => ("GET", "/v1/admin/keys", None),
            _ => ("POST", "/v1/admin/locks/break", Some(lock.as_bytes())),
        };
        if number % 3 == 0 {
            let request = request_with(&format!("authorization: Bearer {key}\r\n"), method, path, body);
            Conn::open_tls(door.address, door.certs.stranger()).unwrap().send(&request).unwrap();
        } else {
            assert!([401, 503].contains(&door.knock(Some(&key), method, path, body).status));
        }
    }
    let list_keys = |key: &String| door.knock(Some(key), "GET", "/v1/admin/keys", None).status;
    assert_eq!(list_keys(&ended), 401, "its program has to learn that, however many strangers there are");
    let asked = now();
    assert!((0..100).all(|_| list_keys(&reader) == 403));
    let lines_max = 10 * (as_ms(now() - asked) / 1_000 + 2);
    let log = eventually("there is a line", secs(10), || {
        let log = node.output().split_off(begun);
        log.contains("by=key reader").then_some(log)
    });
    let lines: Vec<&str> = log.lines().filter(|line| line.contains(" audit: ")).collect();
    assert!(lines.iter().all(|line| line.contains("by=key reader")) && lines.len() as u64 <= lines_max, "{log}");
}

#[test]
fn new_certificates_are_used_without_a_restart_and_without_a_failure() {
    let (mut cluster, certs, _home) = start(3);
    let door = Door { certs, address: cluster.nodes().next().unwrap().api_address };
    door.run(&["cert", "renew", &door.certs.dir().display().to_string()]);
    eventually("all nodes have the new ones", secs(30), || {
        for api in cluster.apis() {
            api.get("nobody-ever-holds-this").unwrap().must_be(404, "not_held");
        }
        cluster.nodes().all(|node| node.output().contains("now using the new certificates")).then_some(())
    });
    // All connections are made anew, those between nodes too.
    let leader = cluster.leader();
    cluster.kill_and_restart(leader);
    cluster.wait_until_ready();
    cluster.must_work();
}

#[test]
fn locks_stay_held_as_a_cluster_changes_to_tls() {
    let home = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(3);
    let held = take(&cluster.apis()[0], "L", secs(60));
    let certs = Certs::make(LOCKSTEAD.as_ref(), home.path().join("certs")).unwrap();
    cluster.kill_all();
    for id in cluster.ids() {
        certs.speak_at(cluster.node(id).api_address);
        cluster.node(id).add_args(&certs.args());
    }
    cluster.start_all();
    cluster.wait_until_ready();
    let body = json!({"name": "L", "token": held.token, "ttl_ms": 60_000});
    insist(&cluster.apis(), secs(20), |api| api.renew_with(&body)).must_be_ok();
}

#[test]
fn no_level_of_the_log_no_metric_no_answer_and_no_backup_shows_a_key() {
    let home = tempfile::tempdir().unwrap();
    let setup = Setup::of(1).with_tls(home.path()).with_args(&["--log-level", "trace,sled=trace"]);
    let certs = setup.certs().clone();
    let cluster = setup.start();
    let node = cluster.nodes().next().unwrap();
    let door = Door { certs, address: node.api_address };
    let (known, unknown) = (door.run(&["key", "new", "spy", "--allow", "read:*"]), "lsk_hidden-secret".to_owned());
    let mut shown = String::new();
    for (key, route) in [(&known, "/metrics"), (&unknown, "/metrics"), (&known, "/v1/admin/keys"), (&known, "/lsk_")] {
        shown += &door.knock(Some(key), "GET", route, None).text;
    }
    let body = json!({"name": "L"}).to_string();
    shown += &door.knock(Some(&known), "POST", "/v1/locks/acquire", Some(body.as_bytes())).text;
    shown += &door.run(&["key", "list"]);
    let backup = home.path().join("backup");
    door.run(&["backup", "save", backup.to_str().unwrap()]);
    shown += &String::from_utf8_lossy(&std::fs::read(backup).unwrap());
    shown += &node.output();
    for part in ["lockstead_voters", "DEBUG", "key spy"] {
        assert!(shown.contains(part), "{part}");
    }
    for secret in [&known, &unknown] {
        assert!(!shown.contains(secret.trim_start_matches("lsk_")), "{secret}");
    }
}
