//! A CPU budget for long responses and for searches of schedules, so that they don't delay renewals.
//!
//! A node makes one page at a time, and a limited number of bytes per second. API keys take turns, so many clients with
//! one key don't hold up the others.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use axum::body::HttpBody as _;
use axum::response::Response;
use lockstead_api::{ErrorBody, ErrorCode, REQUEST_GRACE_MS};
use lockstead_core::Caller;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};

use crate::refused::Refused;

/// A page ends once its contents take this many bytes.
pub(crate) const PAGE_BYTES: u64 = 256 << 10;
/// Even an empty page costs as much as this many bytes.
const EMPTY_PAGE_BYTES: u64 = 2 << 10;
/// The usual CPU time per byte. A page that takes longer, because it has to search, is charged for its time instead.
const NANOS_PER_BYTE: u128 = 12;
/// By default, the budget of this much time can be spent at once.
const BURST: Duration = Duration::from_millis(100);

/// Decides when a node makes its next page.
pub(crate) struct Pager {
    /// The budget, as the time that one byte uses up.
    time_per_byte: Duration,
    /// The budget of this much time can be spent at once.
    burst: Duration,
    /// One queue for each API key. Only the first client of each queue waits for `spent_until`.
    queues: std::sync::Mutex<HashMap<Caller, Arc<Mutex<()>>>>,
    /// The time up to which earlier pages have used the budget.
    spent_until: Arc<Mutex<Instant>>,
}

/// The right to make the next page. Don't await while holding it, since it measures this thread's CPU time. Dropping it
/// spends nothing.
pub(crate) struct Turn {
    begun: Duration,
    time_per_byte: Duration,
    spent_until: OwnedMutexGuard<Instant>,
    _first_of_its_key: OwnedMutexGuard<()>,
}

impl Pager {
    pub(crate) fn new(bytes_per_second: u32) -> Self {
        let time_per_byte = Duration::from_secs(1) / bytes_per_second;
        let spent_until = Arc::new(Mutex::new(Instant::now()));
        Self { time_per_byte, burst: BURST, queues: HashMap::new().into(), spent_until }
    }

    /// Waits for the caller's turn, and then calls `make`. Refuses the request if the wait is too long.
    pub(crate) async fn page(
        &self,
        by: &Caller,
        make: impl FnOnce() -> Result<Response, Refused>,
    ) -> Result<Response, Refused> {
        self.turn_to_list(by).await?.page(make)
    }

    /// As [`Pager::page`], but `make` runs on a blocking thread.
    pub(crate) async fn page_on_thread(
        &self,
        by: &Caller,
        make: impl FnOnce() -> Result<Response, Refused> + Send + 'static,
    ) -> Result<Response, Refused> {
        self.turn_to_list(by).await?.on_thread(|turn| turn.page(make)).await
    }

    /// As [`Pager::page_on_thread`], for the long responses that operators need. It is never refused, and is charged only
    /// for its CPU time, so that a large backup doesn't hold up lists for seconds.
    pub(crate) async fn dump(
        &self,
        by: &Caller,
        make: impl FnOnce() -> Result<Response, Refused> + Send + 'static,
    ) -> Result<Response, Refused> {
        self.turn(by).await.on_thread(|turn| make().inspect(|_| turn.spend(0))).await
    }

    async fn turn_to_list(&self, by: &Caller) -> Result<Turn, ErrorBody> {
        timeout(Duration::from_millis(REQUEST_GRACE_MS), self.turn(by)).await.map_err(|_| {
            let message = "too many clients list locks at this node: try another node, or try later";
            ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000)
        })
    }

    /// Lets the budget of only this much time be spent at once.
    pub(crate) fn with_burst(self, burst: Duration) -> Self {
        Self { burst, ..self }
    }

    /// As [`Pager::page`], for work that makes no response. It is charged for its CPU time.
    pub(crate) async fn run<T>(&self, by: &Caller, work: impl FnOnce() -> T) -> Result<T, ErrorBody> {
        let Ok(turn) = timeout(Duration::from_millis(REQUEST_GRACE_MS), self.turn(by)).await else {
            let message = "this node has too much work for this caller: try another node, or try later";
            return Err(ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000));
        };
        let result = work();
        turn.spend(0);
        Ok(result)
    }

    pub(crate) async fn turn(&self, by: &Caller) -> Turn {
        let queue = {
            let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
            if !queues.contains_key(by) {
                queues.retain(|_, queue| Arc::strong_count(queue) > 1);
            }
            Arc::clone(queues.entry(by.clone()).or_default())
        };
        let first_of_its_key = queue.lock_owned().await;
        let spent_until = Arc::clone(&self.spent_until).lock_owned().await;
        let owed = spent_until.saturating_duration_since(Instant::now());
        if owed > self.burst {
            sleep_until(*spent_until - self.burst).await;
        }
        Turn { begun: cpu_time(), time_per_byte: self.time_per_byte, spent_until, _first_of_its_key: first_of_its_key }
    }
}

impl Turn {
    /// Runs `work` on a blocking thread, because it may take too long for a worker of the runtime. The turn lasts until
    /// the work has ended, even if this future is dropped.
    async fn on_thread(
        mut self,
        work: impl FnOnce(Self) -> Result<Response, Refused> + Send + 'static,
    ) -> Result<Response, Refused> {
        let working = spawn_blocking(move || {
            self.begun = cpu_time();
            work(self)
        });
        // This fails only if the runtime shuts down.
        working.await.map_err(|_| ErrorBody::new(ErrorCode::NoLeader, "this node is stopping: try another node"))?
    }

    /// Makes a page, and ends the turn.
    fn page(self, make: impl FnOnce() -> Result<Response, Refused>) -> Result<Response, Refused> {
        let page = make()?;
        self.spend(page.body().size_hint().lower());
        Ok(page)
    }

    /// Ends the turn after a page of this size.
    pub(crate) fn spend(mut self, bytes: u64) {
        let searched = cpu_time().saturating_sub(self.begun).as_nanos() / NANOS_PER_BYTE;
        let cost =
            self.time_per_byte * u32::try_from(searched.max((EMPTY_PAGE_BYTES + bytes).into())).unwrap_or(u32::MAX);
        *self.spent_until = Instant::now().max(*self.spent_until) + cost;
    }
}

/// The CPU time of this thread. Unlike a clock, it doesn't count a stall of the process.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse as _;
    use futures::FutureExt as _;
    use tokio::sync::oneshot;
    use tokio::task::JoinSet;
    use tokio::time::sleep;

    use super::*;

    fn pager() -> Arc<Pager> {
        Arc::new(Pager::new(10_000_000))
    }

    /// This many clients ask at once for a page of `bytes`, `rounds` times. Gives the tenths of a second that it takes.
    async fn list(pager: &Arc<Pager>, clients: usize, rounds: usize, bytes: usize) -> u128 {
        let (begun, mut listers) = (Instant::now(), JoinSet::new());
        for pager in vec![Arc::clone(pager); clients] {
            listers.spawn(async move {
                for _ in 0..rounds {
                    let page = pager.page(&Caller::Trusted, || Ok(vec![0; bytes].into_response())).await;
                    assert!(page.is_ok(), "a client was turned away");
                }
            });
        }
        listers.join_all().await;
        begun.elapsed().as_millis() / 100
    }

    /// CPU time counts too, so a page may cost a little more than its bytes.
    #[tokio::test(start_paused = true)]
    async fn any_number_of_clients_share_one_budget() {
        for (clients, rounds) in [(1, 100), (50, 2)] {
            assert!((23..30).contains(&list(&pager(), clients, rounds, 250_000).await));
        }
        assert!(list(&pager(), 1, 10_000, 0).await >= 19, "empty pages count too");
    }

    #[tokio::test(start_paused = true)]
    async fn a_search_costs_its_time_however_little_it_finds() {
        let (pager, begun) = (pager(), Instant::now());
        let turn = pager.turn(&Caller::Trusted).await;
        while cpu_time() < turn.begun + Duration::from_millis(36) {}
        turn.spend(0);
        pager.turn(&Caller::Trusted).await;
        assert!(begun.elapsed() >= Duration::from_millis(200));
    }

    #[tokio::test]
    async fn a_page_on_a_thread_leaves_the_worker_free_and_keeps_its_turn_if_the_client_leaves() {
        let (pager, worker) = (pager(), std::thread::current().id());
        let ((start, started), (finish, finished)) = (oneshot::channel(), std::sync::mpsc::channel::<()>());
        let make = move || {
            assert_ne!(std::thread::current().id(), worker);
            start.send(()).unwrap();
            let _dropped = finished.recv();
            Ok(().into_response())
        };
        tokio::select! {
            _ = pager.page_on_thread(&Caller::Trusted, make) => panic!("the page was made too early"),
            _ = started => {}
        }
        assert!(pager.turn(&Caller::Admin).now_or_never().is_none());
        drop(finish);
        pager.turn(&Caller::Admin).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_clients_that_poll_hardly_slow_a_long_list() {
        let pager = pager();
        let poll = async {
            for _ in 0..3 {
                list(&pager, 6, 1, 30_000).await;
                sleep(Duration::from_secs(1)).await;
            }
        };
        assert!(tokio::join!(list(&pager, 1, 100, 250_000), poll).0 < 30);
    }

    #[tokio::test(start_paused = true)]
    async fn the_crowd_of_one_key_does_not_hold_up_another() {
        let pager = pager();
        let other = async {
            sleep(Duration::from_secs(1)).await;
            timeout(Duration::from_millis(200), pager.turn(&Caller::Admin)).await.is_ok()
        };
        assert!(tokio::join!(list(&pager, 50, 2, 250_000), other).1);
    }
}
