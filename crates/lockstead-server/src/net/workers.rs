//! The threads that serve connections.
//!
//! A runtime runs its tasks in turn, so thousands of busy connections or TLS handshakes would delay Raft's heartbeats by
//! seconds. A runtime of their own prevents that, but then each request wakes another thread twice. So connections share
//! the node's runtime only while there are few, and all further ones go to a second runtime. A flood then also leaves
//! alone the clients that were connected before it.

use std::future::Future;
use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::TaskTracker;

use super::ConnectionHandle;

/// A connection goes to the node's own runtime if no more than this many are open.
const SHARED_CONNECTIONS_MAX: usize = 128;

/// The second runtime, and the tasks of all connections.
pub(crate) struct Workers {
    /// `None` only while this is dropped.
    runtime: Option<Runtime>,
    second: Handle,
    tracker: TaskTracker,
}

impl Workers {
    /// Starts as many threads as the caller's runtime has.
    pub(crate) fn start() -> io::Result<Self> {
        let threads = Handle::current().metrics().num_workers();
        let runtime =
            Builder::new_multi_thread().worker_threads(threads).thread_name("clients").enable_all().build()?;
        Ok(Self { second: runtime.handle().clone(), runtime: Some(runtime), tracker: TaskTracker::new() })
    }

    /// Runs `serve` for a connection that the caller's runtime has accepted.
    pub(crate) fn spawn<F: Future<Output = ()> + Send + 'static>(
        &self,
        stream: TcpStream,
        handle: ConnectionHandle,
        serve: impl FnOnce(TcpStream, ConnectionHandle) -> F,
    ) {
        if handle.open_connections() <= SHARED_CONNECTIONS_MAX {
            self.tracker.spawn(serve(stream, handle));
            return;
        }
        // A socket belongs to the runtime that polls for its events. If it can't be moved, it is closed.
        let _second = self.second.enter();
        if let Ok(stream) = stream.into_std().and_then(TcpStream::from_std) {
            self.tracker.spawn_on(serve(stream, handle), &self.second);
        }
    }

    /// Resolves once the second runtime has reached a task that is queued now. An idle one is not woken for that.
    pub(crate) async fn take_a_turn(&self) {
        if self.second.metrics().num_alive_tasks() > 0 {
            let _ended = self.second.spawn(async {}).await;
        }
    }

    /// For how long the threads of the caller's runtime and of the second have been busy, divided by the threads of one.
    pub(crate) fn busy_time(&self) -> Duration {
        let runtimes = [Handle::current().metrics(), self.second.metrics()];
        let each =
            runtimes.iter().flat_map(|it| (0..it.num_workers()).map(|worker| it.worker_total_busy_duration(worker)));
        each.sum::<Duration>() / u32::try_from(runtimes[0].num_workers()).unwrap_or(u32::MAX)
    }

    /// Waits until all connections have ended.
    pub(crate) async fn finish(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        // A plain drop would wait for the threads, which a task must not do.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
