//! Three killed nodes of each release, started again by this version with their old options.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;

use lockstead_chaos::cluster::Links;
use lockstead_chaos::cluster::node::Launch;
use lockstead_chaos::http::{Answer, Conn, request_with};
use lockstead_chaos::tls::Certs;
use lockstead_core::Level;
use rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{RELEASES, Release, assert_same_jobs, difference, has_ended_pause, job_lists};
use crate::cli::run::{lockstead, run, run_with};
use crate::harness::clock::{eventually, now, secs};
use crate::harness::node::{LOCKSTEAD, Node};
use crate::harness::ports::free_address;

struct Restarted {
    nodes: Vec<Node>,
    /// Set if the release had TLS.
    tls: Option<Certs>,
    home: TempDir,
}

#[test]
fn a_killed_cluster_of_each_release_keeps_its_locks_responses_keys_and_metrics() {
    for release in RELEASES {
        let (cluster, recorded) = (Restarted::start(release), without_latches(release.recorded()));
        for node in &cluster.nodes {
            assert!(node.output().contains("elections after 1500 ms"), "{}", node.output());
        }
        cluster.replay(&json!({"path": "/v1/admin/leader", "body": {"to": 1}, "status": 200, "answer": {"leader": 1}}));
        // Only data below the floor is raised without `upgrade finish`.
        let level = recorded["level"].as_u64().unwrap_or(0).max(u64::from(Level::FLOOR.0));
        cluster.replay(&json!({"path": "/v1/admin/upgrade", "status": 200, "answer": {"level": level}}));
        let first = &cluster.nodes[0];
        for (path, jobs) in job_lists(&recorded) {
            assert_same_jobs(jobs, &cluster.ask(first, "GET", path, &Value::Null).body);
        }
        let calls = recorded["calls"].as_array().unwrap().iter();
        calls.filter(|call| !has_ended_pause(&call["answer"])).for_each(|call| cluster.replay(call));
        // A replay lets `waited_ms` vary, but a wait that was stored must not.
        for (name, waited_ms) in recorded["waits"].as_object().into_iter().flatten() {
            let history = cluster.ask(first, "GET", &format!("/v1/locks/history?name={name}"), &Value::Null);
            assert_eq!(&history.body["holds"][0]["waited_ms"], waited_ms, "{history:?}");
        }

        let grant = cluster.ask(first, "POST", "/v1/locks/acquire", &json!({"name": "new", "owner": "test"}));
        let last_fence = recorded["backup"]["last_fence"].as_u64().unwrap();
        // The first release counts from 1, and its tokens must stay small.
        let step_max = if last_fence < 1 << 32 { 1 } else { lockstead_core::LIFT_MAX };
        assert!((last_fence + 1..=last_fence + step_max).contains(&grant.body["fence"].as_u64().unwrap()), "{grant:?}");
        // After that grant, because the latch keys of Redisson's unlocks take fencing tokens too.
        for call in recorded["redis"].as_array().into_iter().flatten() {
            let reply = cluster.redis(recorded["key"].as_str().unwrap(), &call["command"]);
            assert_eq!(reply, format!("+OK\r\n{}+OK\r\n", call["reply"].as_str().unwrap()), "{call}");
        }
        // Only the last release's metrics have to stay.
        if RELEASES.last() == Some(&release) {
            let metrics = cluster.ask(first, "GET", "/metrics", &Value::Null).text;
            let old = release.read("metrics.txt");
            let missing: Vec<_> = old.lines().filter(|line| !metrics.contains(&format!("# TYPE {line}\n"))).collect();
            assert!(missing.is_empty(), "{release:?} had the metrics {missing:?}");
        }

        let run_with_key = |key: &str, args: &[&str]| {
            let mut command = lockstead(&[], args);
            command.env("LOCKSTEAD_ENDPOINTS", format!("https://{}", first.api_address));
            command.env("LOCKSTEAD_KEY", key).env("LOCKSTEAD_CA", cluster.home.path().join("certs/ca.pem"));
            run_with(command, "")
        };
        if let Some(key) = recorded["key"].as_str() {
            run_with_key(key, &["get", "done"]).must_exit(0);
        }
        // This key may take a lock, but it has made as many job records as it may.
        if let Some(key) = recorded["full_key"].as_str() {
            run_with_key(key, &["exec", "full/2", "--", "true"]).must_exit(0);
            run_with_key(key, &["exec", "full/2", "--schedule=@daily", "--zone=UTC", "--", "true"]).must_exit(77);
        }
        // Other keys have filled the cluster's limits, but the reserves have room for this one.
        if let Some(key) = recorded["newcomer_key"].as_str() {
            run_with_key(key, &["exec", "newcomer/job", "--schedule=@daily", "--zone=UTC", "--", "true"]).must_exit(0);
            run_with_key(key, &["exec", "newcomer/deploy", "--sequence=1", "--", "true"]).must_exit(0);
        }
    }
}

/// Releases up to level 3 wrongly counted a latch as a lock. Each recorded lock of Redisson has one, the first of its unlocks.
fn without_latches(mut recorded: Value) -> Value {
    if recorded["level"].as_u64() >= Some(4) {
        return recorded;
    }
    let first_latch = format!("}}:{:032x}", 1);
    let commands = recorded["redis"].as_array().into_iter().flatten();
    let latches = commands.filter(|call| call["command"].to_string().contains(&first_latch)).count() as u64;
    for call in recorded["calls"].as_array_mut().unwrap() {
        if let Some(counted) = call["answer"]["live_records"].as_u64() {
            call["answer"]["live_records"] = json!(counted - latches);
        }
    }
    recorded
}

/// Replaces the three timing options of the first release by `--election-ms`, as the changelog tells its users to. Its
/// nodes have them as flags, as variables and in a file.
fn with_election_ms(mut recorded: Value, home: &Path) -> Value {
    let flags = recorded["nodes"][0]["options"].as_array_mut().unwrap();
    flags.retain(|flag| !flag.as_str().unwrap().contains("-ms="));
    flags.push(json!("--election-ms=1500"));
    recorded["nodes"][1]["variables"] = json!({"LOCKSTEAD_ELECTION_MS": "1500"});
    std::fs::write(home.join("3.toml"), "election_ms = 1500\n").unwrap();
    recorded
}

impl Restarted {
    fn start(release: Release) -> Self {
        let (home, recorded) = (release.unpack(), release.recorded());
        let recorded = if release == RELEASES[0] { with_election_ms(recorded, home.path()) } else { recorded };
        let old = recorded["nodes"].as_array().unwrap();
        let peers: Vec<_> = old.iter().map(|_| free_address()).collect();
        let mut nodes: Vec<_> = old.iter().zip(&peers).map(|(old, peer)| node(old, *peer, home.path())).collect();
        let certs = Some(home.path().join("certs")).filter(|certs| certs.exists());
        if let Some(certs) = &certs {
            replace_if_expired(release, certs);
        }
        let mut more: Vec<_> = peers.iter().zip(1..).map(|(peer, id)| format!("--peer-route={id}={peer}")).collect();
        more.extend(certs.iter().map(|certs| format!("--tls-dir={}/127.0.0.1", certs.display())));
        for node in &mut nodes {
            node.add_args(&more);
            node.start();
        }
        let cluster = Self { nodes, tls: certs.map(|dir| Certs::read(dir).unwrap()), home };
        for node in &cluster.nodes {
            cluster.ask(node, "GET", "/readyz", &Value::Null);
        }
        cluster
    }

    /// Repeats a recorded call until it gets the recorded response: a busy node may lag, or miss a heartbeat.
    fn replay(&self, call: &Value) {
        let give_up = now() + secs(20);
        let method = call["method"].as_str().unwrap_or(if call["body"].is_null() { "GET" } else { "POST" });
        eventually("the recorded response", secs(120), || {
            let (key, path) = (call["key"].as_str(), call["path"].as_str().unwrap());
            let answer = self.ask_as(key, &self.nodes[0], method, path, &call["body"]);
            let differs = difference("status", &call["status"], &answer.status.into())
                .or_else(|| difference("the body", &call["answer"], &answer.body));
            let Some(differs) = differs else { return Some(()) };
            assert!(now() < give_up, "{differs}\nrecorded: {call}\nnow: {}", answer.text);
            None
        });
    }

    /// The replies of the first node to `AUTH`, one command and `QUIT`.
    fn redis(&self, key: &str, command: &Value) -> String {
        let output = self.nodes[0].output();
        let address = output.rsplit_once("Redis clients on ").unwrap().1.split_whitespace().next().unwrap();
        let socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(secs(40))).unwrap();
        let config = self.tls.as_ref().unwrap().admin();
        let tls = ClientConnection::new(config, "127.0.0.1".try_into().unwrap()).unwrap();
        let (mut stream, mut replies) = (StreamOwned::new(tls, socket), Vec::new());
        for words in [&json!(["AUTH", key]), command, &json!(["QUIT"])].map(|words| words.as_array().unwrap()) {
            write!(stream, "*{}\r\n", words.len()).unwrap();
            for word in words.iter().map(|word| word.as_str().unwrap()) {
                write!(stream, "${}\r\n{word}\r\n", word.len()).unwrap();
            }
        }
        let _closed_either_way = stream.read_to_end(&mut replies);
        String::from_utf8(replies).unwrap()
    }

    /// The first response other than 503.
    fn ask(&self, node: &Node, method: &str, path: &str, body: &Value) -> Answer {
        self.ask_as(None, node, method, path, body)
    }

    /// As [`Self::ask`], with an API key, or else as the administrator.
    fn ask_as(&self, key: Option<&str>, node: &Node, method: &str, path: &str, body: &Value) -> Answer {
        let header = key.map_or_default(|key| format!("authorization: Bearer {key}\r\n"));
        let body = (!body.is_null()).then(|| body.to_string());
        let bytes = request_with(&header, method, path, body.as_deref().map(str::as_bytes));
        let give_up = now() + secs(60);
        eventually("a response", secs(120), || {
            assert!(now() < give_up, "no response to {path}: {}", node.output());
            let connection = match &self.tls {
                // A certificate would take precedence over the key.
                Some(tls) if key.is_some() => Conn::open_tls(node.api_address, tls.stranger()),
                Some(tls) => Conn::open_tls(node.api_address, tls.admin()),
                None => Conn::open(node.api_address),
            };
            connection.ok()?.call(&bytes, secs(40)).ok().filter(|answer| answer.status != 503)
        })
    }
}

/// The node advertises its recorded addresses, but listens on free ports, so that tests can run side by side.
fn node(old: &Value, peer: SocketAddr, home: &Path) -> Node {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let api = free_address();
    let mut args = vec!["serve".to_owned(), format!("--listen={api}"), format!("--peer-listen={peer}")];
    args.extend([format!("--advertise={}", text(&old["api"])), format!("--advertise-peer={}", text(&old["peer"]))]);
    let config = format!("--config={}/", home.display());
    args.extend(old["options"].as_array().unwrap().iter().map(|option| text(option).replace("--config=", &config)));
    let env = old["variables"].as_object().unwrap().iter().map(|(name, value)| (name.clone(), text(value))).collect();
    let launch = Launch { binary: LOCKSTEAD.into(), args, env, descriptors_max: None, log: Links::Direct };
    Node::launched_by(old["id"].as_u64().unwrap(), api, home, launch)
}

/// The recorded certificates are valid for five years. The data has to open on any date.
fn replace_if_expired(release: Release, certs: &Path) {
    if !release.recorded_at().elapsed().is_ok_and(|age| age < secs(5 * 364 * 86_400)) {
        std::fs::remove_dir_all(certs).unwrap();
        run(&[], &["cert", "new", certs.to_str().unwrap(), "--node", "127.0.0.1"]).must_exit(0);
    }
}
