//! A cluster on hosts that exist only in memory, under paused time. It works only if a replica takes nothing from the real
//! machine.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::future::BoxFuture;
use lockstead_core::{Caller, NodeId, Outcome, WallTime};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep};

use super::cluster::{LogLimits, acquire, config, until};
use crate::host::{Clock, ClockPair, DirLock, Entropy, Files, Host, Listener, Network, Socket, millis};
use crate::metrics::StoreMetrics;
use crate::store::{LogBackend, LogOp, LogStorage, OnFault, Queued, Tail};
use crate::types::Entry;
use crate::{JoinAs, OpenError, Replica};

/// The wall clock at the start, in milliseconds. It lies in 2001, far from the real one.
const EPOCH_MS: u64 = 1_000_000_000_000;

struct PausedClock(Instant);

impl Clock for PausedClock {
    fn elapsed(&self) -> ClockPair {
        let elapsed_us = u64::try_from(self.0.elapsed().as_micros()).unwrap();
        ClockPair { boottime_us: elapsed_us, monotonic_raw_us: elapsed_us }
    }

    fn wall(&self) -> WallTime {
        WallTime(EPOCH_MS + millis(self.0.elapsed()))
    }
}

/// Counts up in steps of 8 bytes, so that every number drawn from it begins with zeros.
struct Counter(AtomicU64);

impl Entropy for Counter {
    fn fill(&self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&self.0.fetch_add(1, Ordering::SeqCst).to_be_bytes());
        }
    }
}

#[derive(Default)]
struct Ports(Mutex<BTreeMap<String, mpsc::UnboundedSender<Box<dyn Socket>>>>);

impl Network for Ports {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let (near, far) = tokio::io::duplex(1 << 16);
            self.0.lock().unwrap()[address].send(Box::new(far)).map_err(|_| io::ErrorKind::ConnectionRefused)?;
            Ok(Box::new(near) as Box<dyn Socket>)
        })
    }
}

impl Listener for mpsc::UnboundedReceiver<Box<dyn Socket>> {
    fn address(&self) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn next(&mut self) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move { Ok(self.recv().await.unwrap()) })
    }
}

/// Every directory exists.
#[derive(Debug, Default)]
struct MemoryFiles(Mutex<BTreeMap<PathBuf, Vec<u8>>>);

impl Files for MemoryFiles {
    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }

    fn make_private_dir(&self, parent: &Path, name: &str) -> Result<PathBuf, OpenError> {
        Ok(parent.join(name))
    }

    fn lock(&self, _: &Path, _: NodeId) -> Result<DirLock, OpenError> {
        Ok(Box::new(()))
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn is_dir(&self, _: &Path) -> bool {
        true
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        Ok(self.0.lock().unwrap().keys().filter(|path| path.parent() == Some(dir)).cloned().collect())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.lock().unwrap().get(path).cloned().ok_or(io::ErrorKind::NotFound.into())
    }

    fn write_whole(&self, path: &Path, _: &str, bytes: &[u8]) -> io::Result<()> {
        self.0.lock().unwrap().insert(path.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.write_whole(to, "", &self.read(from)?)?;
        self.remove(from)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.lock().unwrap().remove(path).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn disk_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(self.0.lock().unwrap().values().map(|bytes| bytes.len() as u64).sum())
    }
}

struct NoDisk;

impl LogStorage for NoDisk {
    fn open(&self, _: &Path, _: StoreMetrics, _: OnFault) -> Result<Box<dyn LogBackend>, OpenError> {
        Ok(Box::new(TailOnly(Mutex::new(Tail::new(None, None, None)))))
    }
}

/// Never reports an append as readable, so all entries stay in the tail.
struct TailOnly(Mutex<Tail>);

impl LogBackend for TailOnly {
    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.0.lock().unwrap()
    }

    fn check(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, queued: Queued) -> io::Result<()> {
        match queued.op {
            LogOp::Append { done, .. } => done.io_completed(Ok(())),
            LogOp::Vote { done, .. } | LogOp::Truncate { done, .. } => drop(done.send(Ok(()))),
            LogOp::Purge { .. } => {}
        }
        Ok(())
    }

    fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        panic!("entries {start}..{end} have left the tail")
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_takes_time_randomness_sockets_and_files_from_its_hosts_alone() {
    let (home, ports) = (tempfile::tempdir().unwrap(), Arc::new(Ports::default()));
    let (clock, entropy) = (Arc::new(PausedClock(Instant::now())), Arc::new(Counter(AtomicU64::new(1))));
    let (mut nodes, files) = (Vec::new(), Arc::new(MemoryFiles::default()));
    for id in 1..=3 {
        let config = config(id.into(), id, home.path().join(id.to_string()), LogLimits::default());
        let (port, listener) = mpsc::unbounded_channel();
        ports.0.lock().unwrap().insert(config.advertise_peer.clone(), port);
        let host = Host {
            clock: clock.clone(),
            entropy: entropy.clone(),
            network: ports.clone(),
            files: files.clone(),
            log: Arc::new(NoDisk),
            frame_budget: Arc::new(Semaphore::new(1 << 20)),
        };
        nodes.push(Replica::open_on(host, None, config, Box::new(listener)).await.unwrap());
    }
    nodes[0].found(3).await.unwrap();
    for node in &nodes[1..] {
        let founder = [nodes[0].view().peer];
        while node.join(&founder, JoinAs::Voter).await.is_err() {
            assert!(clock.0.elapsed() < Duration::from_mins(5), "node {} does not join", node.id());
            sleep(Duration::from_millis(20)).await;
        }
    }
    until("all nodes are ready", || nodes.iter().all(|node| node.readiness().is_ok())).await;

    let grant = async |node: &Replica| {
        let op = acquire("a").ttl_ms(20_000).wait_ms(40_000).op();
        match node.submit(Caller::Trusted, op, Duration::from_mins(1)).await.unwrap().outcome {
            Outcome::Granted(grant) => grant,
            other => panic!("no grant: {other:?}"),
        }
    };
    let asked = Instant::now();
    let (first, second) = (grant(&nodes[1]).await, grant(&nodes[2]).await);
    assert_eq!(asked.elapsed().as_secs(), 20, "the lock expires by the hosts' clock");
    assert_eq!(first.fence.0 / 1_000 / 3_600_000, EPOCH_MS / 3_600_000, "fencing tokens begin at their wall clock");
    assert_eq!(
        [&first, &second].map(|grant| grant.token.0[..4] == [0; 4]),
        [true; 2],
        "tokens come from their entropy"
    );

    nodes[2].snapshot(Duration::from_secs(10)).await.unwrap();
    let written: BTreeSet<_> =
        files.0.lock().unwrap().keys().map(|path| path.extension().unwrap().to_owned()).collect();
    assert_eq!(written, ["json".into(), "snap".into()].into());
    assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 0, "the real disk is untouched");
}
