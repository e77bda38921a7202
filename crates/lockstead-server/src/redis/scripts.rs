//! The scripts that a node knows, and the two threads that evaluate them.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sha1::{Digest as _, Sha1};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;

use super::draft::{Draft, Failure};
use super::lua;
use super::resp::Reply;

const THREADS: usize = 2;
const SOURCE_BYTES_MAX: usize = 8 * 1_024;
/// How many of the scripts that were used last are kept.
const KEPT_MAX: usize = 1_000;
/// The CPU time within which a script counts as quick. Those of lock libraries take a tenth of it.
const QUICK: Duration = Duration::from_millis(2);
/// How many quick evaluations in a row make a script trusted.
const TRUSTED_AFTER: u8 = 3;

/// A script, with what is known of its cost.
pub(super) struct Script {
    source: Vec<u8>,
    quick_in_a_row: AtomicU8,
}

/// A script with the values of `KEYS` and `ARGV`.
pub(super) struct Invocation {
    pub(super) script: Arc<Script>,
    pub(super) keys: Vec<Vec<u8>>,
    pub(super) arguments: Vec<Vec<u8>>,
}

struct Job {
    invocation: Arc<Invocation>,
    draft: Draft,
    done: oneshot::Sender<Result<(Reply, Draft), Failure>>,
    _turn: Option<OwnedSemaphorePermit>,
}

pub(super) struct Scripts {
    /// By their SHA-1 in lower case, each with the time of its last use.
    kept: Mutex<HashMap<Vec<u8>, (Arc<Script>, Instant)>>,
    /// A connection has one job at most.
    jobs: Sender<Job>,
    /// Scripts that are new or slow run one at a time. So a thread is always left for those that renew locks.
    untrusted: Arc<Semaphore>,
}

impl Scripts {
    /// The threads end when this is dropped.
    pub(super) fn start() -> io::Result<Self> {
        let (jobs, queue) = channel();
        let queue = Arc::new(Mutex::new(queue));
        for _ in 0..THREADS {
            let queue = Arc::clone(&queue);
            std::thread::Builder::new().name("redis-script".to_owned()).spawn(move || work(&queue))?;
        }
        Ok(Self { kept: Mutex::default(), jobs, untrusted: Arc::new(Semaphore::new(1)) })
    }

    /// Keeps a script, and gives it with its SHA-1.
    pub(super) fn load(&self, source: &[u8]) -> Result<(Arc<Script>, Vec<u8>), Failure> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err("ERR script: it is longer than 8 KiB".to_owned());
        }
        let sha = format!("{:x}", Sha1::digest(source)).into_bytes();
        let new = || Arc::new(Script { source: source.to_vec(), quick_in_a_row: AtomicU8::new(0) });
        let mut kept = self.kept();
        let script = kept.remove(&sha).map(|(script, _)| script).filter(|known| known.source == source);
        if kept.len() >= KEPT_MAX
            && let Some(oldest) = kept.iter().min_by_key(|(_, (_, used))| *used).map(|(sha, _)| sha.clone())
        {
            kept.remove(&oldest);
        }
        let script = script.unwrap_or_else(new);
        kept.insert(sha.clone(), (Arc::clone(&script), Instant::now()));
        Ok((script, sha))
    }

    pub(super) fn find(&self, sha: &[u8]) -> Option<Arc<Script>> {
        let mut kept = self.kept();
        let (script, used) = kept.get_mut(&sha.to_ascii_lowercase())?;
        *used = Instant::now();
        Some(Arc::clone(script))
    }

    pub(super) fn count(&self) -> usize {
        self.kept().len()
    }

    pub(super) fn forget_all(&self) {
        self.kept().clear();
    }

    /// What a script answers, and makes of a draft.
    pub(super) async fn evaluate(&self, invocation: &Arc<Invocation>, draft: Draft) -> Result<(Reply, Draft), Failure> {
        let is_trusted = invocation.script.quick_in_a_row.load(Ordering::Relaxed) >= TRUSTED_AFTER;
        let turn = if is_trusted { None } else { Arc::clone(&self.untrusted).acquire_owned().await.ok() };
        let (done, result) = oneshot::channel();
        let _shows_below = self.jobs.send(Job { invocation: Arc::clone(invocation), draft, done, _turn: turn });
        result.await.unwrap_or_else(|_| Err("ERR script: it was not evaluated".to_owned()))
    }

    fn kept(&self) -> MutexGuard<'_, HashMap<Vec<u8>, (Arc<Script>, Instant)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn work(queue: &Mutex<Receiver<Job>>) {
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
    for mut job in std::iter::from_fn(next).filter(|job| !job.done.is_closed()) {
        let (Invocation { script, keys, arguments }, begun) = (&*job.invocation, lua::cpu_time());
        let reply = lua::evaluate(&script.source, keys, arguments, &mut job.draft);
        let is_quick = lua::cpu_time().saturating_sub(begun) <= QUICK;
        let before = script.quick_in_a_row.load(Ordering::Relaxed);
        script.quick_in_a_row.store(if is_quick { before.saturating_add(1) } else { 0 }, Ordering::Relaxed);
        let _client_has_left = job.done.send(reply.map(|reply| (reply, job.draft)));
    }
}
