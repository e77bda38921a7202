//! The host: everything that a replica takes from its machine.
//!
//! A replica reads clocks, draws random numbers, opens sockets and touches files only through its [`Host`]. So the
//! simulator can run several replicas in one thread. Timers and tasks are tokio's, which it controls too.
//! `tests/rust/policy` keeps direct calls out of the other rooms.

mod anchor;
mod beat;
mod bounds;
mod clock;
mod entropy;
mod files;
pub(crate) mod local_files;
mod names;
mod network;
mod platform;
mod stalls;

use std::io;
use std::sync::Arc;

use tokio::sync::{Semaphore, oneshot};

pub(crate) use self::anchor::Anchor;
pub(crate) use self::beat::Beat;
pub use self::bounds::Bounds;
pub use self::clock::{Clock, ClockPair, wall_time};
pub(crate) use self::clock::{LocalClock, SystemClock, millis};
pub use self::entropy::Entropy;
pub(crate) use self::entropy::Tokens;
pub(crate) use self::files::{DirLock, Files};
pub use self::network::{Listener, Network, Socket};
pub use self::stalls::{StallPoint, Stalls};
use crate::storage::store::{DiskLog, LogStorage};

/// See [`Host::frame_budget`].
pub(crate) const FRAME_BUDGET_BYTES: usize = 64 << 20;

/// One machine, as a replica sees it. Clones share it.
#[derive(Clone)]
pub(crate) struct Host {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) files: Arc<dyn Files>,
    pub(crate) log: Arc<dyn LogStorage>,
    /// Of `files` and `log`.
    pub(crate) anchor: Anchor,
    /// The memory that large frames of all peer connections may take together, with one permit per byte.
    pub(crate) frame_budget: Arc<Semaphore>,
    pub(crate) bounds: Bounds,
    pub(crate) stalls: Stalls,
}

impl Host {
    /// The machine that this process runs on.
    pub(crate) fn real() -> Self {
        let anchor = Anchor::default();
        Self {
            clock: Arc::new(SystemClock),
            entropy: Arc::new(entropy::SystemEntropy),
            network: Arc::new(network::Tcp::new()),
            files: Arc::new(local_files::LocalFiles(anchor.clone())),
            log: Arc::new(DiskLog(anchor.clone())),
            anchor,
            frame_budget: Arc::new(Semaphore::new(FRAME_BUDGET_BYTES)),
            bounds: Bounds::default(),
            stalls: Stalls::default(),
        }
    }

    /// Runs work that waits for files, without blocking the async tasks. Dropping the future does not stop the work.
    ///
    /// # Errors
    /// The work panicked, or the runtime shut down before it began.
    pub(crate) async fn unblock<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let (result_in, result) = oneshot::channel();
        self.files.run_blocking(Box::new(move || drop(result_in.send(work()))));
        result.await.map_err(|_| io::Error::other("the work on a file did not finish"))
    }
}
