//! `lockstead dev`: a cluster on this machine, with a line of output whenever a node or the leader changes.

mod commands;
mod node;
mod ports;

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use lockstead_client::api::ClusterAnswer;
use lockstead_client::{Client, ClientConfig, Credentials, Endpoint};
use lockstead_raft::has_node;
use serde::Serialize;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::commands::{cert, status};
use crate::options::duration;
use crate::output::{Exit, Failure, LineQueue, fitted, pastable, say, shell_word, stdout};
use crate::runtime::{on_this_thread, print_failure};
use crate::system::{Signals, after_parent};
use node::Node;
use ports::Ports;

pub(crate) const AFTER_HELP: &str = "Examples:
  lockstead dev
  lockstead dev --nodes 5 --data-dir ./cluster --port 9000
  lockstead dev --nodes 1 --port 0 --json --exit-with-parent   # for tests";

/// The interval at which the nodes are polled.
const POLL: Duration = Duration::from_millis(250);
/// How long a node may take to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
/// How long to wait for a leader.
const START_TIME_MAX: Duration = Duration::from_secs(30);
/// How long to wait for all nodes to be ready if there is a leader. A node that lost its vote in an earlier run never
/// is.
const READY_TIME_MAX: Duration = Duration::from_secs(10);
/// A lost quorum is reported only after this many polls in a row, because nodes on a busy machine may be slow to
/// answer.
const POLLS_WITHOUT_QUORUM: u32 = 4;

/// Output is queued, so that nodes are restarted and signals are handled even if nobody reads stdout.
static STDOUT: LazyLock<LineQueue> = LazyLock::new(|| LineQueue::to(io::stdout()));
/// Set by `--json`, which leaves stdout to its one line.
static PRINTS_TO_STDERR: AtomicBool = AtomicBool::new(false);

#[derive(Args, Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option")]
pub(crate) struct DevArgs {
    /// The number of nodes. A cluster of 3 keeps working if one is lost, a cluster of 5 if two are.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=7))]
    nodes: u16,
    /// The directory for the nodes' data and logs [default: a temporary directory, deleted at the end].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The first node's port for clients. The other nodes use the next ports. To talk to each other, each node uses its
    /// client port + 100. With 0, the system chooses free ports, and you can't start the cluster again from the same
    /// --data-dir.
    #[arg(long, default_value_t = 7401, value_parser = clap::value_parser!(u16).range(..=65_400))]
    port: u16,
    /// The IP address on which to serve clients. In a container, use 0.0.0.0. Without --secure, anyone who can reach it
    /// can take every lock.
    #[arg(long, value_name = "IP", default_value = "127.0.0.1", value_parser = parse_ip)]
    listen: IpAddr,
    /// Serve Redis lock clients at this address. An example is 127.0.0.1:6379. The other nodes use the next ports. With
    /// port 0, the system chooses free ports.
    #[arg(long, value_name = "IP:PORT", value_parser = parse_redis_address)]
    redis_listen: Option<SocketAddr>,
    /// The TTL for Redis keys that have none. An example is 10m [default: keys without a TTL are refused].
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, requires = "redis_listen")]
    redis_default_ttl: Option<Duration>,
    /// Don't restart a killed node. By default it is restarted after 3 s.
    #[arg(long)]
    no_restart: bool,
    /// Show the nodes' logs here, too.
    #[arg(long)]
    verbose: bool,
    /// Use TLS and API keys. New certificates are created in the data directory.
    #[arg(long)]
    secure: bool,
    /// Print the addresses as one line of JSON. It is printed once the cluster grants locks, and all other output goes
    /// to stderr. The field `endpoints` has the nodes' addresses, separated by commas. With --redis-listen, `redis` has
    /// the Redis addresses in the same form. With --secure, `certs` is the directory of ca.pem and admin.pem.
    #[arg(long)]
    json: bool,
    /// Stop when the parent process ends. This also works if the parent is killed. If the parent ends before `dev` has
    /// started, `dev` notices only if you gave --json and stdout is a pipe.
    #[arg(long)]
    exit_with_parent: bool,
}

/// The line that `--json` prints.
#[derive(Serialize)]
struct Ready {
    endpoints: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    redis: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    certs: Option<PathBuf>,
}

impl Ready {
    /// Fails if nobody reads the line. That also ends a cluster whose parent died too early to be watched.
    fn print(&self) -> Result<(), Failure> {
        let line = serde_json::to_vec(self).map_err(io::Error::other);
        line.and_then(|line| stdout::print_line(&line)).map_err(|error| print_failure(&error))
    }
}

/// Runs a cluster until it is told to stop.
pub(crate) fn run(args: &DevArgs) -> Result<Exit, Failure> {
    PRINTS_TO_STDERR.store(args.json, Ordering::Relaxed);
    let orphaned = CancellationToken::new();
    if args.exit_with_parent {
        let orphaned = orphaned.clone();
        let unwatched = |error| Failure::new(Exit::Internal, format!("the parent process can't be watched: {error}"));
        after_parent(parent_id(), move || orphaned.cancel()).map_err(unwatched)?;
    }
    let exit = on_this_thread(run_until_stopped(args, &orphaned));
    STDOUT.flush();
    exit
}

async fn run_until_stopped(args: &DevArgs, orphaned: &CancellationToken) -> Result<Exit, Failure> {
    // Signals are caught first, so that none can end this process before it has cleaned up.
    let mut signals = Signals::catch_with_hangup()?;
    let no_directory = |error| Failure::usage(format!("the data directory can't be made: {error}"));
    let (data_dir, _temporary) = if let Some(dir) = &args.data_dir {
        (fs::create_dir_all(dir).and_then(|()| fs::canonicalize(dir)).map_err(no_directory)?, None)
    } else {
        let dir = tempfile::Builder::new().prefix("lockstead-dev-").tempdir().map_err(no_directory)?;
        (dir.path().to_owned(), Some(dir))
    };
    // Dropping it kills the nodes, before the directory is deleted.
    let mut cluster = Cluster::start(args, &data_dir).await?;
    tokio::select! {
        failed = cluster.watch(args) => return failed,
        _ = signals.next() => print("stopping all nodes"),
        () = orphaned.cancelled() => print("stopping all nodes, because the parent process has ended"),
    }
    Ok(Exit::Done)
}

/// The nodes, and a client that knows them in the same order.
struct Cluster<'a> {
    nodes: Vec<Node<'a>>,
    client: Client,
    ready: Ready,
}

impl<'a> Cluster<'a> {
    async fn start(args: &'a DevArgs, data_dir: &Path) -> Result<Self, Failure> {
        if args.port == 0 && has_node(&data_dir.join("node-1")) {
            let why = "the cluster in --data-dir can't move to other ports";
            return Err(Failure::usage(format!("--port 0: {why}. Use an empty directory")));
        }
        let mut ports = Vec::new();
        for id in 1..=args.nodes {
            ports.push(Ports::of(id, args).await?);
        }
        let redis: Vec<_> = ports.iter().filter_map(|ports| Some(ports.redis.as_ref()?.address.to_string())).collect();
        let host = reached_at(args.listen);
        let certs = args.secure.then(|| data_dir.join("certs"));
        let scheme = if certs.is_some() { "https" } else { "http" };
        let url = |ports: &Ports| format!("{scheme}://{}", SocketAddr::new(host, ports.client.address.port()));
        let endpoints = ports.iter().map(url).collect::<Vec<_>>().join(",");
        let client = client(&endpoints, host, certs.as_deref())?;
        if let Some(ip) = unguarded_address(args) {
            print(&format!("anyone who can reach {ip} can take every lock: add --secure to prevent that"));
        }
        if !redis.is_empty() {
            print(&format!("give a Redis client one of these addresses: {}", redis.join(", ")));
        }
        print(&format!("the nodes write their logs to {}/node-*.log", shell_word(data_dir)));
        let nodes = (1..).zip(ports).map(|(id, ports)| Node::start(id, ports, args, data_dir, &endpoints));
        let nodes = nodes.collect::<Result<_, _>>()?;
        Ok(Self { nodes, client, ready: Ready { endpoints, redis: redis.join(","), certs } })
    }

    /// Supervises the nodes, and reports each change of the leader. Returns only with a failure.
    async fn watch(&mut self, args: &DevArgs) -> Result<Exit, Failure> {
        let (id, pid) = self.first_leader().await?;
        if args.json {
            self.ready.print()?;
        } else {
            let nodes: Vec<_> = self.running().map(|(node, endpoint)| (node.id, endpoint.to_string())).collect();
            let script = commands::to_try(&nodes, id, pid, self.ready.certs.as_deref());
            STDOUT.put((script.split('\n').map(pastable).collect::<Vec<_>>().join("\n") + "\n").into_bytes());
        }
        let (mut announced, mut missed) = (Some((id, pid)), 0);
        loop {
            sleep(POLL).await;
            let views = self.views().await;
            for node in &mut self.nodes {
                if let Err(failure) = node.supervise() {
                    let log = shell_word(&node.log_path);
                    print(&format!("{}. It is not started again; its log is {log}", failure.message));
                }
            }
            let leader = self.leader(&views);
            // Without a leader there may just be an election.
            let is_election = views.iter().any(|view| status::voters_missing(view) == 0);
            missed = if leader.is_some() || is_election { 0 } else { missed + 1 };
            match leader {
                _ if leader == announced => continue,
                Some((id, pid)) => print(&format!("node {id} leads now; to kill it: kill -9 {pid}")),
                None if missed < POLLS_WITHOUT_QUORUM => continue,
                None => {
                    let is_starting = self.nodes.iter().any(Node::will_restart);
                    let advice = if is_starting { "wait for the restart" } else { "press Ctrl-C and start over" };
                    print(&format!("there is no majority of nodes, so nobody can take or release a lock: {advice}"));
                }
            }
            announced = leader;
        }
    }

    /// Waits until all nodes are ready. A node that fails before that is a reason to give up.
    async fn first_leader(&mut self) -> Result<(u16, u32), Failure> {
        let begun = Instant::now();
        loop {
            self.nodes.iter_mut().try_for_each(Node::supervise)?;
            match self.leader(&self.views().await) {
                Some(leader) if begun.elapsed() >= READY_TIME_MAX || self.are_ready().await => return Ok(leader),
                None if begun.elapsed() >= START_TIME_MAX => {
                    return Err(Failure::new(
                        Exit::Unavailable,
                        "the nodes found no leader within 30 s. If the cluster in this directory had more nodes, start \
                         as many with --nodes",
                    ));
                }
                _ => sleep(POLL).await,
            }
        }
    }

    /// Whether all nodes that run are ready.
    async fn are_ready(&self) -> bool {
        let asking = self.running().map(|(_, endpoint)| self.client.unready_at(endpoint, ANSWER_TIME_MAX));
        join_all(asking).await.into_iter().all(|response| response.is_ok_and(|reply| reply.outcome.is_none()))
    }

    /// The nodes that run, and where clients reach them.
    fn running(&self) -> impl Iterator<Item = (&Node<'a>, &Endpoint)> {
        self.nodes.iter().zip(self.client.endpoints()).filter(|(node, _)| node.pid().is_some())
    }

    /// The views of the nodes that answer.
    async fn views(&self) -> Vec<ClusterAnswer> {
        let asking = self.client.endpoints().iter().map(|endpoint| self.client.cluster_at(endpoint, ANSWER_TIME_MAX));
        join_all(asking).await.into_iter().flatten().map(|reply| reply.outcome).collect()
    }

    /// The id and the process id of the node that says that it leads. It says so only while a majority follows it.
    fn leader(&self, views: &[ClusterAnswer]) -> Option<(u16, u32)> {
        let leaders = views.iter().filter(|view| view.leader == Some(view.node_id));
        let leader = leaders.max_by_key(|view| view.term)?.node_id;
        let node = self.nodes.iter().find(|node| u64::from(node.id) == leader)?;
        Some((node.id, node.pid()?))
    }
}

/// A client with the administrator's rights. Makes the certificates if there are none yet.
fn client(endpoints: &str, host: IpAddr, certs: Option<&Path>) -> Result<Client, Failure> {
    let endpoints: Vec<_> = endpoints.split(',').map(str::parse).collect::<Result<_, _>>().map_err(Failure::usage)?;
    let Some(certs) = certs else { return Ok(Client::new(endpoints, ClientConfig::default())) };
    if !certs.exists() {
        cert::new(certs, &[cert::Names::of_this_machine(host)])?;
    }
    let credentials = Credentials::read(&endpoints, Some(&certs.join("ca.pem")), Some(&certs.join("admin.pem")), None);
    let credentials = credentials.map_err(Failure::usage)?;
    Ok(Client::new(endpoints, ClientConfig { credentials, ..ClientConfig::default() }))
}

/// An address at which other hosts could take locks without a key.
fn unguarded_address(args: &DevArgs) -> Option<IpAddr> {
    let mut addresses = [args.listen].into_iter().chain(args.redis_listen.map(|address| address.ip()));
    addresses.find(|ip| !args.secure && !ip.is_loopback())
}

/// Reads the value of `--redis-listen`.
fn parse_redis_address(text: &str) -> Result<SocketAddr, &'static str> {
    let address = text.parse().ok().filter(|address: &SocketAddr| address.port() <= 65_400);
    address.ok_or("allowed: an IP address and a port from 0 to 65400, as in 127.0.0.1:6379")
}

/// Reads the value of `--listen`.
fn parse_ip(text: &str) -> Result<IpAddr, &'static str> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    bare.parse().map_err(|_| "allowed: an IP address without a port, as in 0.0.0.0. The port is --port")
}

/// The address that the nodes advertise. Loopback also works through a container's published ports.
fn reached_at(listen: IpAddr) -> IpAddr {
    match listen {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        one => one,
    }
}

/// Writes a line for people.
fn print(line: &str) {
    if PRINTS_TO_STDERR.load(Ordering::Relaxed) {
        say(line);
    } else {
        STDOUT.put(format!("{}\n", fitted(line)).into_bytes());
    }
}
