//! `lockstead dev`.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind, Read, pipe};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

use lockstead_chaos::cluster::ports::is_free;
use lockstead_chaos::process::isolated;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::run::{Ran, run_with};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::locker::insist;
use crate::harness::node::LOCKSTEAD;
use crate::harness::ports::free_address;

/// A development cluster, and what it printed.
struct Dev {
    child: Child,
    /// What reads its output, as a terminal does.
    reader: Child,
    port: u16,
    home: TempDir,
}

impl Dev {
    fn start(nodes: u16, more: &[&str]) -> Self {
        Self::start_at(free_range(nodes), nodes, more)
    }

    /// Whoever runs the tests by `nohup` has SIGHUP ignored.
    fn start_at(port: u16, nodes: u16, more: &[&str]) -> Self {
        Self::start_by("--default-signal=HUP", port, nodes, more)
    }

    /// Starts it by `env` with this option, and waits until it shows what to try.
    fn start_by(env_option: &str, port: u16, nodes: u16, more: &[&str]) -> Self {
        let home = TempDir::new().unwrap();
        fs::create_dir(home.path().join("tmp")).unwrap();
        let output = File::create(home.path().join("output")).unwrap();
        let mut command = isolated("env");
        command.args([env_option, LOCKSTEAD, "dev", "--nodes", &nodes.to_string(), "--port", &port.to_string()]);
        command.args(more);
        command.env("TMPDIR", home.path().join("tmp")).stdin(Stdio::null());
        let (read_end, write_end) = pipe().unwrap();
        let reader = isolated("cat").stdin(read_end).stdout(output).spawn().unwrap();
        command.stdout(write_end.try_clone().unwrap()).stderr(write_end);
        let dev = Self { child: command.spawn().unwrap(), reader, port, home };
        eventually("the commands to paste are shown", secs(60), || dev.output().contains("\nEND\n").then_some(()));
        dev
    }

    fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.home.path().join("output")).unwrap()).into_owned()
    }

    /// Waits until so many lines contain this text, and returns the last of them.
    #[track_caller]
    fn says(&self, text: &str, times: usize) -> String {
        eventually(&format!("{times} times {text:?}"), secs(40), || {
            let output = self.output();
            // The last piece may be half a line.
            let whole = output.rsplit_once('\n')?.0;
            whole.lines().filter(|line| line.contains(text)).nth(times - 1).map(str::to_owned)
        })
    }

    /// Kills a node by the process id that was said last.
    fn kill(&self, node: u16) {
        let output = self.output();
        let started = output.lines().rfind(|line| line.starts_with(&format!("node {node} runs")));
        let pid = started.and_then(|line| line.rsplit_once("pid ")).expect("its process id").1;
        shell(&format!("kill -9 {pid}"));
    }

    fn temporary(&self) -> PathBuf {
        self.home.path().join("tmp")
    }

    fn apis(&self, nodes: u16) -> Vec<Api> {
        (0..nodes).map(|node| Api::at(([127, 0, 0, 1], self.port + node).into())).collect()
    }

    fn interrupt(&mut self) -> ExitStatus {
        self.end_by(Signal::INT)
    }

    /// Nobody reads its output any more when the signal comes.
    fn close_terminal(&mut self) -> ExitStatus {
        self.reader.kill().and_then(|()| self.reader.wait()).unwrap();
        self.end_by(Signal::HUP)
    }

    fn end_by(&mut self, signal: Signal) -> ExitStatus {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
        eventually("it ends", secs(20), || self.child.try_wait().unwrap())
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- dev\n{}", self.output());
        }
        // Its nodes end with it.
        let _gone = (self.child.kill(), self.child.wait(), self.reader.kill(), self.reader.wait());
    }
}

/// A user's test suite: a shell that starts a cluster, and ends with its stdin without stopping the cluster.
struct Suite {
    shell: Child,
    /// The directory for its temporary files.
    home: TempDir,
}

impl Suite {
    fn start(more: &[&str]) -> Self {
        let home = TempDir::new().unwrap();
        let mut shell = isolated("sh");
        // The shell closes its own stdout, so that the pipe ends with dev.
        let script = r#""$0" dev --port 0 --json --exit-with-parent "$@" & exec >&-; read -r _"#;
        shell.args(["-c", script, LOCKSTEAD]).args(more);
        shell.env("TMPDIR", home.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        Self { shell: shell.spawn().unwrap(), home }
    }

    /// Waits for the line of JSON. It reads no byte more.
    fn ready(&mut self) -> Value {
        let mut line = String::new();
        BufReader::with_capacity(1, self.shell.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        serde_json::from_str(&line).expect("a line of JSON")
    }

    /// Waits until dev has ended, which closes its stdout.
    fn must_leave_nothing(&mut self) {
        self.shell.wait().unwrap();
        eventually("the data is deleted", secs(20), || is_empty(self.home.path()).then_some(()));
        let mut rest = String::new();
        self.shell.stdout.take().unwrap().read_to_string(&mut rest).unwrap();
        assert_eq!((rest.as_str(), processes_below(self.home.path())), ("", 0));
    }
}

/// The addresses in a list with commas.
fn addresses(list: &str) -> Vec<SocketAddr> {
    list.split(',').map(|address| address.trim().trim_start_matches("http://").parse().unwrap()).collect()
}

/// The first of so many ports in a row that are free, and free 100 above. They lie below all that `free_address` gives
/// out, and no two tests get the same: ten may ask.
fn free_range(nodes: u16) -> u16 {
    static FIRST: LazyLock<u16> = LazyLock::new(|| free_address().port() - 14_500);
    static GIVEN: AtomicU16 = AtomicU16::new(0);
    loop {
        let port = *FIRST + GIVEN.fetch_add(10, Ordering::Relaxed);
        let ports = (port..port + nodes).chain(port + 100..port + 100 + nodes);
        if ports.into_iter().all(|port| is_free((Ipv4Addr::LOCALHOST, port).into())) {
            return port;
        }
    }
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).unwrap().next().is_none()
}

/// The number of processes with an argument that is a path below this directory.
fn processes_below(dir: &Path) -> usize {
    let lines =
        fs::read_dir("/proc").unwrap().filter_map(|process| fs::read(process.ok()?.path().join("cmdline")).ok());
    lines.filter(|line| String::from_utf8_lossy(line).split('\0').any(|word| Path::new(word).starts_with(dir))).count()
}

/// Runs lines as if they were pasted, until one fails.
#[track_caller]
fn shell(lines: &str) -> Ran {
    let mut bash = isolated("bash");
    bash.arg("-eu");
    run_with(bash, lines).must_exit(0)
}

/// Runs the commands that dev shows, up to those that need curl.
#[track_caller]
fn paste(shown: &str) -> Ran {
    shell(&shown[shown.find("export PATH").unwrap()..shown.find("# Take, see").unwrap()])
}

#[test]
#[ignore = "needs curl"]
fn the_curl_commands_that_dev_shows_work() {
    isolated("curl").arg("--version").output().expect("needs curl");
    for (nodes, options) in [(3, &[][..]), (1, &["--secure"])] {
        let dev = Dev::start(nodes, options);
        let shown = dev.output();
        let export = shown.lines().find(|line| line.starts_with("export LOCKSTEAD_CA=")).unwrap_or_default();
        let calls = &shown[shown.find("# Take, see").unwrap()..shown.rfind("END\n").unwrap() + 4];
        let ran = shell(&format!("{export}\n{calls}"));
        // Of the read and the release.
        assert_eq!(ran.stdout.matches(r#""name":"demo""#).count(), 2, "{ran:?}");
    }
}

#[test]
fn the_commands_of_a_secure_cluster_work_and_its_key_opens_one_lock() {
    let dev = Dev::start(1, &["--secure"]);
    let ran = paste(&dev.output().replace("lockstead acquire other", "! lockstead acquire other"));
    assert!(ran.stderr.contains(r#"does not allow "acquire:other""#), "{ran:?}");
    assert!(ran.stdout.contains("leader"), "{ran:?}");
}

#[test]
fn the_commands_that_dev_shows_work_and_a_killed_leader_is_replaced_and_started_again() {
    let mut dev = Dev::start(3, &[]);
    assert!(!is_empty(&dev.temporary()), "the data is in a temporary directory");
    let apis = dev.apis(3);
    let held = insist(&apis, secs(10), |api| api.acquire(&json!({"name": "kept", "ttl_ms": 300_000}))).must_be_ok();

    let ran = paste(&dev.output());
    for expected in ["working with fence", "held by", "leader", "the cluster still works"] {
        assert!(ran.stdout.contains(expected), "{expected}: {ran:?}");
    }

    // They have killed the leader. The next one is killed by what is said of it.
    dev.says("was killed, starting it again in 3 s", 1);
    let leads = dev.says(" leads now; to kill it: ", 1);
    dev.says(" runs again, pid ", 1);
    eventually("the killed node is ready again", secs(40), || apis.iter().all(Api::is_ready).then_some(()));
    shell(leads.rsplit_once(": ").unwrap().1);
    dev.says("was killed, starting it again in 3 s", 2);
    dev.says(" leads now; to kill it: ", 2);
    insist(&apis, secs(10), |api| api.renew("kept", held.string("token"), 300_000)).must_be_ok();

    assert!(!dev.output().contains("INFO"), "the nodes' logs are in files");
    assert_eq!(dev.interrupt().code(), Some(0));
    assert!(is_empty(&dev.temporary()), "the temporary directory is left");
    assert!(apis.iter().all(|api| api.cluster().is_err()), "a node outlives it");
}

#[test]
fn a_node_that_was_removed_from_the_cluster_is_not_started_again() {
    let dev = Dev::start(3, &[]);
    insist(&dev.apis(2), secs(30), |api| api.remove(3)).must_be_ok();
    dev.says("node 3 was removed from the cluster; it is not started again", 1);
    dev.kill(1);
    dev.says("node 1 runs again", 1);
    assert!(!dev.output().contains("node 3 runs again") && !dev.output().contains("failed"));
}

#[test]
fn without_a_majority_dev_says_once_what_to_do() {
    let dev = Dev::start(3, &["--no-restart"]);
    dev.kill(1);
    dev.says("node 1 was killed; it is not started again", 1);
    dev.kill(2);
    let said = dev.says("there is no majority of nodes", 1);
    assert!(said.ends_with("press Ctrl-C and start over"), "nothing is started again: {said}");
    dev.kill(3);
    dev.says("node 3 was killed; it is not started again", 1);
    assert_eq!(dev.output().matches("there is no majority of nodes").count(), 1);
}

#[test]
fn logs_go_to_files_that_dev_names_and_with_verbose_to_the_terminal_too() {
    let home = TempDir::new().unwrap();
    let data = home.path().join("it's kept");
    let mut dev = Dev::start(1, &["--verbose", "--data-dir", data.to_str().unwrap()]);
    dev.kill(1);
    dev.says("node 1 | ready: node 1", 2);
    assert_eq!(dev.interrupt().code(), Some(0));
    let files = dev.says("the nodes write their logs to ", 1);
    let log = shell(&format!("cat {}", files.trim_start_matches("the nodes write their logs to "))).stdout;
    assert_eq!(log.matches("ready: node 1").count(), 2, "a restart adds to it: {log}");
    for line in log.lines() {
        dev.says(&format!("node 1 | {line}"), 1);
    }
}

#[test]
fn dev_keeps_a_directory_that_it_was_given_and_goes_on_from_it() {
    let home = TempDir::new().unwrap();
    let args = ["--data-dir", home.path().to_str().unwrap()];
    let mut dev = Dev::start(3, &args);
    let body = json!({"name": "kept", "ttl_ms": 300_000});
    let held = insist(&dev.apis(3), secs(10), |api| api.acquire(&body)).must_be_ok();
    assert_eq!(dev.interrupt().code(), Some(0));
    assert!(is_empty(&dev.temporary()));
    let again = Dev::start_at(dev.port, 3, &args);
    insist(&again.apis(3), secs(10), |api| api.renew("kept", held.string("token"), 300_000)).must_be_ok();
}

#[test]
fn a_second_dev_says_what_is_in_its_way() {
    let home = TempDir::new().unwrap();
    let args = ["--data-dir", home.path().to_str().unwrap()];
    let first = Dev::start(1, &args);
    let second = |port: u16| {
        let mut command = isolated(LOCKSTEAD);
        command.args(["dev", "--nodes", "1", "--port", &port.to_string()]).args(args);
        run_with(command, "")
    };
    let ran = second(first.port).must_exit(2);
    assert!(ran.stderr.contains(&format!("port {} ", first.port)) && ran.stderr.contains("--port"), "{ran:?}");
    let ran = second(free_range(1)).must_exit(69);
    assert!(ran.stderr.contains("node 1 failed") && ran.stderr.contains("in use by another process"), "{ran:?}");
}

#[test]
fn a_closed_terminal_ends_dev_and_its_nodes_and_leaves_nothing() {
    let mut dev = Dev::start(1, &[]);
    assert_eq!(dev.close_terminal().code(), Some(0));
    assert!(is_empty(&dev.temporary()), "the temporary directory is left");
    assert!(dev.apis(1).iter().all(|api| api.cluster().is_err()), "a node outlives it");
}

#[test]
fn no_node_outlives_a_killed_dev() {
    let mut dev = Dev::start(3, &[]);
    let data = dev.temporary();
    assert_eq!(processes_below(&data), 3);
    dev.end_by(Signal::KILL);
    eventually("the nodes end", secs(20), || (processes_below(&data) == 0).then_some(()));
}

#[test]
fn dev_under_nohup_outlives_its_terminal() {
    let dev = Dev::start_by("--ignore-signal=HUP", free_range(1), 1, &[]);
    kill_process(Pid::from_child(&dev.child), Signal::HUP).unwrap();
    dev.kill(1);
    dev.says("node 1 runs again", 1);
}

#[test]
fn the_nodes_serve_clients_at_the_address_that_is_given() {
    let mut dev = Dev::start(1, &["--listen", "127.0.0.2"]);
    dev.says(&format!("LOCKSTEAD_ENDPOINTS=http://127.0.0.2:{}", dev.port), 1);
    assert!(Api::at(([127, 0, 0, 2], dev.port).into()).is_ready() && !dev.apis(1)[0].is_ready());
    assert!(dev.interrupt().success());

    let mut dev = Dev::start(3, &["--listen", "0.0.0.0", "--secure"]);
    dev.says(&format!("LOCKSTEAD_ENDPOINTS=https://127.0.0.1:{}", dev.port), 1);
    TcpStream::connect((Ipv4Addr::new(127, 0, 0, 2), dev.port)).unwrap();
    TcpStream::connect((Ipv4Addr::new(127, 0, 0, 2), dev.port + 100)).unwrap_err();
    assert!(dev.interrupt().success());

    let refused = crate::cli::run::run(&[], &["dev", "--listen", "0.0.0.0:7401"]).must_exit(2);
    assert!(refused.stderr.contains("The port is --port"), "{refused:?}");
}

#[test]
fn eight_test_suites_side_by_side_each_get_a_cluster_and_leave_nothing_even_if_they_are_killed() {
    let sizes = [3, 3, 1, 1, 1, 1, 1, 1];
    let mut suites = sizes.map(|nodes| Suite::start(&["--nodes", &nodes.to_string()]));
    for (suite, nodes) in suites.iter_mut().zip(sizes) {
        let ready = suite.ready();
        assert_eq!(ready.as_object().unwrap().len(), 1, "{ready}");
        let endpoints = addresses(ready["endpoints"].as_str().unwrap());
        assert_eq!((endpoints.len(), processes_below(suite.home.path())), (nodes, nodes));
        // All take the same lock, at the first try.
        Api::at(endpoints[nodes - 1]).acquire(&json!({"name": "same", "ttl_ms": 300_000})).unwrap().must_be_ok();
    }
    for suite in suites.iter_mut().step_by(2) {
        suite.shell.kill().unwrap();
    }
    suites.iter_mut().for_each(Suite::must_leave_nothing);
}

#[test]
fn the_line_of_json_names_the_redis_ports_and_the_certificates() {
    let mut suite = Suite::start(&["--nodes", "1", "--secure", "--verbose", "--redis-listen", "127.0.0.1:0"]);
    let ready = suite.ready();
    let [endpoints, redis, certs] = ["endpoints", "redis", "certs"].map(|field| ready[field].as_str().unwrap());
    let (ca, admin) = (format!("{certs}/ca.pem"), format!("{certs}/admin.pem"));
    crate::cli::run::run(&[], &["acquire", "a", "--endpoints", endpoints, "--ca", &ca, "--cert", &admin]).must_exit(0);
    TcpStream::connect(redis).unwrap();
    suite.must_leave_nothing();
}

#[test]
fn dev_ends_if_nobody_reads_its_line_of_json() {
    let home = TempDir::new().unwrap();
    let mut command = isolated(LOCKSTEAD);
    command.args(["dev", "--nodes", "1", "--port", "0", "--json"]).env("TMPDIR", home.path());
    let mut dev = command.stdout(pipe().unwrap().1).stderr(Stdio::null()).spawn().unwrap();
    assert_eq!(eventually("it ends", secs(60), || dev.try_wait().unwrap()).code(), Some(141));
    assert!(is_empty(home.path()), "the temporary directory is left");
}

#[test]
fn a_node_on_ports_that_the_system_chose_refuses_clients_while_it_is_down_and_comes_back_there() {
    let dev = Dev::start_at(0, 1, &["--redis-listen", "127.0.0.1:0"]);
    let [client, redis] = ["export LOCKSTEAD_ENDPOINTS=", "give a Redis client one of these addresses:"]
        .map(|start| addresses(dev.says(start, 1).trim_start_matches(start))[0]);
    dev.kill(1);
    dev.says("node 1 was killed", 1);
    for address in [client, redis] {
        assert_eq!(TcpStream::connect(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    }
    dev.says("node 1 runs again", 1);
    eventually("it is ready at the same address", secs(40), || Api::at(client).is_ready().then_some(()));
    TcpStream::connect(redis).unwrap();
}

#[test]
fn a_cluster_that_was_kept_is_not_moved_to_other_ports() {
    let home = TempDir::new().unwrap();
    let data = home.path().to_str().unwrap();
    assert!(Dev::start_at(0, 1, &["--data-dir", data]).interrupt().success());
    let refused = crate::cli::run::run(&[], &["dev", "--port", "0", "--data-dir", data]).must_exit(2);
    assert!(refused.stderr.contains("can't move to other ports"), "{refused:?}");
}
