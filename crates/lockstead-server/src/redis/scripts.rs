//! The scripts that a node knows, and the two threads that evaluate them.
//!
//! Each evaluation first gets a small budget. Those that need more start again with the full one, one at a time. So a
//! thread is always left for the scripts that renew locks.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sha1::{Digest as _, Sha1};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, timeout};

use super::channels::is_channel;
use super::draft::Draft;
use super::failure::Failure;
use super::lua::{self, Budget, Stop};
use super::resp::Reply;

const THREADS: usize = 2;
const SOURCE_BYTES_MAX: usize = 8 * 1_024;
/// The size of the script cache. The script that was used least recently is dropped first.
const KEPT_MAX: usize = 1_000;
/// How long an evaluation may wait for a thread.
const WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) struct Script {
    source: Vec<u8>,
    /// The source for this version of Lua.
    pub(super) adapted: Vec<u8>,
    /// Whether to evaluate it on the guess that its locks are free, instead of reading them first. That pays if it has
    /// ever taken a lock, or if only an evaluation can tell in which database its keys are.
    pub(super) is_worth_a_guess: AtomicBool,
    pub(super) has_run: AtomicBool,
}

/// A script with the values of `KEYS` and `ARGV`.
pub(super) struct Invocation {
    pub(super) script: Arc<Script>,
    pub(super) keys: Vec<Vec<u8>>,
    pub(super) arguments: Vec<Vec<u8>>,
}

struct Evaluation {
    invocation: Arc<Invocation>,
    draft: Draft,
    budget: Budget,
    done: oneshot::Sender<(Result<Reply, Stop>, Draft)>,
    _turn: Option<OwnedSemaphorePermit>,
}

/// Scripts by their SHA-1 in lower case, each with the time of its last use.
type Kept = HashMap<Vec<u8>, (Arc<Script>, Instant)>;

pub(super) struct Scripts {
    kept: Mutex<Kept>,
    /// The queue of the threads. It needs no bound, because a connection waits for only a few evaluations.
    evaluations: Sender<Evaluation>,
    /// The one permit to run with the full budget.
    full_budget: Arc<Semaphore>,
}

impl Script {
    fn new(source: &[u8]) -> Self {
        let selects = source.windows(6).any(|word| word.eq_ignore_ascii_case(b"select"));
        Self {
            source: source.to_vec(),
            adapted: lua::adapt(source),
            is_worth_a_guess: selects.into(),
            has_run: false.into(),
        }
    }

    pub(super) fn source(&self) -> &[u8] {
        &self.source
    }
}

impl Invocation {
    /// The keys that are locks, as far as their names tell. The script may still use the others as locks.
    pub(super) fn locks(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(Vec::as_slice).filter(|key| !is_channel(key, &self.keys))
    }
}

impl Scripts {
    /// Starts the threads. They end when the result is dropped.
    pub(super) fn start() -> io::Result<Self> {
        let (evaluations, queue) = channel();
        let queue = Arc::new(Mutex::new(queue));
        for _ in 0..THREADS {
            let queue = Arc::clone(&queue);
            std::thread::Builder::new().name("redis-script".to_owned()).spawn(move || work(&queue))?;
        }
        Ok(Self { kept: Mutex::default(), evaluations, full_budget: Arc::new(Semaphore::new(1)) })
    }

    /// Caches a script, and returns it with its SHA-1.
    pub(super) fn load(&self, source: &[u8]) -> Result<(Arc<Script>, Vec<u8>), Failure> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err(Failure::refused("script: it is longer than 8 KiB"));
        }
        let sha = sha_of(source);
        let mut kept = self.kept();
        if kept.len() >= KEPT_MAX
            && !kept.contains_key(&sha)
            && let Some(oldest) = kept.iter().min_by_key(|(_, (_, used))| *used).map(|(sha, _)| sha.clone())
        {
            kept.remove(&oldest);
        }
        let known = kept.remove(&sha).map(|(script, _)| script).filter(|known| known.source == source);
        let script = known.unwrap_or_else(|| Arc::new(Script::new(source)));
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

    /// Evaluates a script. If it fails, `draft` has the changes that it had made until then.
    pub(super) async fn evaluate(&self, invocation: &Arc<Invocation>, draft: &mut Draft) -> Result<Reply, Failure> {
        let run = async |budget, turn| {
            let (invocation, (done, result)) = (Arc::clone(invocation), oneshot::channel());
            let _reported_by_result =
                self.evaluations.send(Evaluation { invocation, draft: draft.clone(), budget, done, _turn: turn });
            result.await.ok()
        };
        let evaluating = async {
            match run(Budget::SMALL, None).await? {
                (Err(Stop::OutOfMemory | Stop::OutOfTime), _) => {
                    run(Budget::FULL, Arc::clone(&self.full_budget).acquire_owned().await.ok()).await
                }
                result => Some(result),
            }
        };
        let result = timeout(WAIT_MAX, evaluating).await.ok().flatten();
        let (reply, changed) =
            result.ok_or_else(|| Failure::TryAgain("too many slow scripts are waiting".to_owned()))?;
        *draft = changed;
        Ok(reply?)
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The SHA-1 by which clients name a script.
pub(super) fn sha_of(source: &[u8]) -> Vec<u8> {
    hex::encode(Sha1::digest(source)).into_bytes()
}

fn work(queue: &Mutex<Receiver<Evaluation>>) {
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).recv().ok();
    for mut evaluation in std::iter::from_fn(next).filter(|evaluation| !evaluation.done.is_closed()) {
        let reply = lua::evaluate(&evaluation.invocation, &mut evaluation.draft, evaluation.budget);
        let _client_has_left = evaluation.done.send((reply, evaluation.draft));
    }
}
