//! A benchmark of nodes with default options, on long links and slow disks.
//!
//! Each pair of a round trip and a sync time has a cluster of three. They mostly wait, so all run side by side.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::args::TimingArgs;
use crate::availability::PAUSE_MAX;
use crate::binary;
use crate::clock::{ms, now, secs, wait_for};
use crate::cluster::disks::Disks;
use crate::cluster::view::view_of;
use crate::cluster::{Cluster, Links, Setup};
use crate::http::{Answer, Conn, request};
use crate::tls::Certs;

const FOUNDERS: u64 = 3;
/// A step that takes longer has failed.
const STEP_WITHIN: Duration = secs(40);
/// Before each kill, so many locks are taken to measure latency, or as many as fit into [`SAMPLE_FOR`].
const SAMPLES: usize = 40;
const SAMPLE_FOR: Duration = secs(2);
/// Between two questions about readiness. More of them would take the CPU from the other clusters.
const LOOK_AGAIN: Duration = ms(100);

/// The head of the table, in Markdown.
pub(crate) const HEAD: &str = "\
| round trip | sync | acquire, p50 | failover, p50 | failover, max | found | add a node | remove the leader |
|---|---|---|---|---|---|---|---|";

/// The outcome of one cluster.
pub(crate) struct Row {
    /// Its line of the table.
    pub(crate) text: String,
    /// Whether every step worked, and every failover was in time.
    pub(crate) passed: bool,
}

/// Runs the benchmark. The nodes' output goes into `out`.
pub(crate) fn run(args: &TimingArgs, out: &Path) -> io::Result<Vec<Row>> {
    let binary = args.bin.clone().map_or_else(binary::beside_us, std::path::absolute)?;
    let certs = args.secure.then(|| Certs::make(&binary, out.join("certs"))).transpose()?;
    let mut cells = Vec::new();
    for &round_trip_ms in &args.round_trip_ms {
        for &sync_ms in &args.sync_ms {
            let home = out.join(format!("round-trip-{round_trip_ms}-sync-{sync_ms}"));
            fs::create_dir(&home)?;
            let disks = Disks::make(home.join("disks"))?;
            (1..=FOUNDERS + 1).try_for_each(|id| disks.slow(id, ms(sync_ms)))?;
            let setup = Setup {
                peers: if round_trip_ms == 0 { Links::Direct } else { Links::Proxied },
                round_trip: ms(round_trip_ms),
                disks: (sync_ms > 0).then_some(disks),
                certs: certs.clone(),
                ..Setup::new(FOUNDERS, binary.clone(), home)
            };
            cells.push(move || {
                let failed = |error| Row { text: format!("FAILED: {error}"), passed: false };
                let row = measure(&setup, args.kills).unwrap_or_else(failed);
                Row { text: format!("| {round_trip_ms} ms | {sync_ms} ms | {} |", row.text), ..row }
            });
        }
    }
    thread::scope(|threads| {
        let running: Vec<_> = cells.into_iter().map(|cell| threads.spawn(cell)).collect();
        running.into_iter().map(|cell| cell.join().map_err(|_| io::Error::other("a measurement panicked"))).collect()
    })
}

fn measure(setup: &Setup, kills: u32) -> io::Result<Row> {
    let mut cluster = setup.start()?;
    let found = step("founding", || ready(&cluster))?;
    let (mut latencies, mut failovers) = (Vec::new(), Vec::new());
    for _ in 0..kills {
        let (leader, follower) = leader_and_follower(&cluster)?;
        latencies.extend(sample(cluster.node(leader).api_address)?);
        cluster.node_mut(leader).kill();
        failovers.push(step("failover", || acquire(&mut Conn::open(follower)?))?);
        cluster.start_node(leader)?;
        step("restart", || ready(&cluster))?;
    }

    let members: Vec<String> = cluster.ids().into_iter().map(|id| cluster.client_address(id).to_string()).collect();
    cluster.start_new(&["--join".to_owned(), members.join(",")])?;
    let add = step("adding a node", || ready(&cluster))?;
    let (leader, follower) = leader_and_follower(&cluster)?;
    let removal = request("DELETE", &format!("/v1/admin/members/{leader}"), None);
    let remove = step("removing the leader", || call(&mut Conn::open(follower)?, &removal))?;
    cluster.forget(leader);
    step("a lock after the removal", || acquire(&mut Conn::open(follower)?))?;
    if let Some(disks) = &setup.disks
        && !disks.mend(&cluster.ids())?
    {
        return Err(io::Error::other("no sync was delayed; use a binary that is linked dynamically"));
    }

    let worst = failovers.iter().copied().max().unwrap_or_default();
    let times = [median(failovers), worst, found, add, remove].map(|time| format!("{:.2} s", time.as_secs_f64()));
    let text = format!("{:.0} ms | {}", median(latencies).as_secs_f64() * 1_000.0, times.join(" | "));
    Ok(Row { text, passed: worst <= PAUSE_MAX })
}

/// Tries until it works, and returns how long that took.
fn step<T>(name: &str, mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<Duration> {
    let (begin, mut last) = (now(), String::new());
    let done = wait_for(STEP_WITHIN, || attempt().map_err(|error| last = error.to_string()).ok());
    done.map(|_| begin.elapsed()).ok_or_else(|| io::Error::other(format!("{name}: {last}")))
}

fn ready(cluster: &Cluster) -> io::Result<()> {
    thread::sleep(LOOK_AGAIN);
    cluster.wait_until_ready(Duration::ZERO).then_some(()).ok_or_else(|| io::Error::other("not all nodes are ready"))
}

fn leader_and_follower(cluster: &Cluster) -> io::Result<(u64, SocketAddr)> {
    let leader = cluster.nodes().find_map(|node| view_of(node.api_address, STEP_WITHIN)?.leader);
    let follower = cluster.nodes().find(|node| Some(node.id) != leader).map(|node| node.api_address);
    leader.zip(follower).ok_or_else(|| io::Error::other("a cluster that was ready has lost its leader"))
}

/// Latencies of acquires. Nothing disturbs the cluster, so each must be granted.
fn sample(leader: SocketAddr) -> io::Result<Vec<Duration>> {
    let (mut conn, begin) = (Conn::open(leader)?, now());
    (0..SAMPLES).take_while(|_| begin.elapsed() < SAMPLE_FOR).map(|_| acquire(&mut conn)).collect()
}

/// Takes a new lock. It outlasts the benchmark, so no expiry delays a later acquire.
fn acquire(conn: &mut Conn) -> io::Result<Duration> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let body = json!({"name": format!("timing {}", NEXT.fetch_add(1, Ordering::Relaxed)), "ttl_ms": 600_000});
    let answer = call(conn, &request("POST", "/v1/locks/acquire", Some(body.to_string().as_bytes())))?;
    Ok(answer.received - answer.sent)
}

fn call(conn: &mut Conn, bytes: &[u8]) -> io::Result<Answer> {
    let answer = conn.call(bytes, STEP_WITHIN)?;
    if answer.status == 200 { Ok(answer) } else { Err(io::Error::other(answer.text.trim())) }
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}
