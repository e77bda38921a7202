//! The measuring loop of `lockstead bench`. It is a part of that program, and no library for others.
//!
//! It is the only code of the command line that has to be fast. In a crate of its own, it lets the rest be built without
//! optimisation. So [`measure`] is neither generic nor `async`: either would be compiled in the caller's crate.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hdrhistogram::Histogram;
use lockstead_client::{Acquire, AcquireError, AcquireTerms, CallError, Client, Renew, RenewOutcome};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// How long a client pauses after a failure.
const PAUSE: Duration = Duration::from_millis(100);

/// The operation that one client repeats.
pub enum Operation {
    /// Take a lock and release it.
    Cycle(Acquire, AcquireTerms),
    /// Renew a lock.
    Renew(Renew),
    /// Be refused a lock.
    Refusal(Acquire),
}

/// The results of all clients.
pub struct Measured {
    /// The latencies of the operations in microseconds, to three significant digits.
    pub latencies: Histogram<u64>,
    /// The number of operations that failed.
    pub failed: u64,
    /// The error of the last of them.
    pub why: Option<String>,
    /// The length of the run.
    pub elapsed: Duration,
}

/// Lets each client repeat its operation for `length`, all on the calling thread. `each_second` gets the number of
/// operations in the last second.
///
/// # Errors
/// The runtime can't be started.
#[inline(never)]
pub fn measure(callers: Vec<(Client, Operation)>, length: Duration, each_second: fn(u64)) -> io::Result<Measured> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (begun, measured) = (Instant::now(), Arc::new(Mutex::default()));
        let repeating = |(client, operation)| repeat(client, operation, begun + length, Arc::clone(&measured));
        let mut all = std::pin::pin!(callers.into_iter().map(repeating).collect::<JoinSet<_>>().join_all());
        let mut before = 0;
        while timeout(Duration::from_secs(1), &mut all).await.is_err() {
            let done = lock(&measured).latencies.len();
            each_second(done - std::mem::replace(&mut before, done));
        }
        Ok(Measured { elapsed: begun.elapsed(), ..std::mem::take(&mut lock(&measured)) })
    })
}

async fn repeat(client: Client, operation: Operation, ends: Instant, measured: Arc<Mutex<Measured>>) {
    let mut begun = Instant::now();
    while begun < ends {
        if let Err(why) = operation.once(&client).await {
            lock(&measured).fail(why);
            sleep(PAUSE).await;
        } else {
            lock(&measured).record(begun.elapsed());
        }
        begun = Instant::now();
    }
}

fn lock(measured: &Mutex<Measured>) -> MutexGuard<'_, Measured> {
    measured.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Operation {
    async fn once(&self, client: &Client) -> Result<(), String> {
        let text = |error: CallError| error.to_string();
        match self {
            Self::Cycle(acquire, terms) => {
                let reply = client.acquire_with(acquire, terms).await.map_err(text)?;
                let token = reply.outcome.map_err(|refused| refused.to_string())?.token();
                client.release(&acquire.name, token).await.map(drop).map_err(text)
            }
            Self::Renew(renew) => match client.renew(renew).await.map_err(text)?.outcome {
                RenewOutcome::Renewed(_) => Ok(()),
                RenewOutcome::NotHolder => Err("a lock was lost".to_owned()),
            },
            Self::Refusal(acquire) => {
                match client.acquire_with(acquire, &AcquireTerms::default()).await.map_err(text)?.outcome {
                    Err(AcquireError::Held(_)) => Ok(()),
                    _ => Err("a lock that was held was given away".to_owned()),
                }
            }
        }
    }
}

impl Default for Measured {
    fn default() -> Self {
        let latencies = Histogram::new(3).expect("up to five digits are allowed");
        Self { latencies, failed: 0, why: None, elapsed: Duration::ZERO }
    }
}

impl Measured {
    fn record(&mut self, latency: Duration) {
        let _beyond_any_run = self.latencies.record(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX));
    }

    fn fail(&mut self, why: String) {
        self.failed += 1;
        self.why = Some(why);
    }
}
