//! Pages of lists: one at a time, and with pauses, so that lists don't take the processor from those who renew locks.
//!
//! In the long run, lists get a small share of one core. What they don't use is saved up, so an occasional long list is
//! fast. A crowd of clients gets none of the savings, and short pages, so that each client has its turn soon. Keys take
//! turns, so one program's crowd does not hold up the others.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use axum::body::HttpBody as _;
use lockstead_api::{ErrorBody, ErrorCode, REQUEST_GRACE_MS};
use lockstead_core::Caller;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

use crate::answer::Answer;

/// The processor time of an empty page, with its read point. It is estimated, because a clock also counts a node's stalls.
const PAGE_COST: Duration = Duration::from_micros(200);
/// The processor time of each byte of the answer.
const BYTE_COST: Duration = Duration::from_nanos(12);
/// A page uses up this many times its cost.
const USE_FACTOR: u32 = 100;
/// The most time that is saved up: enough for about 300,000 locks.
const SAVED_MAX: Duration = Duration::from_secs(100);
/// The pause after a page is at least this many times its cost.
const PAUSE_FACTOR: u32 = 10;
/// A page ends once its locks take this many bytes in the log.
const PAGE_BYTES: u64 = 256 << 10;
/// The same for a crowd, and for clients that queue when nothing is saved up.
const SHORT_PAGE_BYTES: u64 = 4 << 10;
/// This many clients of one key that want a page at once are a crowd. So are this many keys.
const CROWD: usize = 4;

/// Decides when a node makes its next page, and how large.
pub(crate) struct Pager {
    /// A client first queues with the others of its key. Each has a clone of the queue, so references count clients.
    queues: std::sync::Mutex<HashMap<Caller, Arc<Mutex<()>>>>,
    pace: Mutex<Pace>,
}

struct Pace {
    /// The pages so far have used up the time until then. It may be up to [`SAVED_MAX`] ahead without slowing lists down.
    used_until: Instant,
    next_page_at: Instant,
    has_saved: bool,
}

impl Pager {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self {
            queues: HashMap::new().into(),
            pace: Mutex::new(Pace { used_until: now, next_page_at: now, has_saved: true }),
        }
    }

    /// Waits for its turn, then calls `make` with the size of the page in bytes. A call that is dropped uses nothing up.
    pub(crate) async fn page(&self, by: &Caller, make: impl FnOnce(u64) -> Answer) -> Answer {
        let queue = Arc::clone(self.queues_in_use().entry(by.clone()).or_default());
        let turn = async { (queue.lock().await, self.pace.lock().await) };
        let Ok((_first_of_its_key, mut pace)) = timeout(Duration::from_millis(REQUEST_GRACE_MS), turn).await else {
            let message = "too many clients list locks at this node: try another node, or try later";
            return Err(ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000).into());
        };
        sleep_until(pace.next_page_at).await;
        let queued = self.queues_in_use().len().max(Arc::strong_count(&queue) - 1);
        let is_slow = queued >= CROWD || (queued > 1 && !pace.has_saved);
        let (bytes, pause_factor) = if is_slow { (SHORT_PAGE_BYTES, USE_FACTOR) } else { (PAGE_BYTES, PAUSE_FACTOR) };
        let answer = make(bytes)?;

        let cost = PAGE_COST + BYTE_COST * u32::try_from(answer.body().size_hint().lower()).unwrap_or(u32::MAX);
        let now = Instant::now();
        let used_until = pace.used_until.max(now) + cost * USE_FACTOR;
        let owed = (used_until - now).saturating_sub(SAVED_MAX);
        *pace = Pace { used_until, next_page_at: now + owed.max(cost * pause_factor), has_saved: owed.is_zero() };
        Ok(answer)
    }

    fn queues_in_use(&self) -> std::sync::MutexGuard<'_, HashMap<Caller, Arc<Mutex<()>>>> {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        queues
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse as _;
    use tokio::task::JoinSet;
    use tokio::time::sleep;

    use super::*;

    /// This many clients ask at once for a page of up to `bytes`, `rounds` times. How many milliseconds that takes.
    async fn list(pager: &Arc<Pager>, clients: usize, rounds: usize, bytes: u64) -> u128 {
        let (begun, mut listers) = (Instant::now(), JoinSet::new());
        let make = move |allowed: u64| Ok(vec![0; bytes.min(allowed).try_into().unwrap()].into_response());
        for pager in vec![Arc::clone(pager); clients] {
            listers.spawn(async move {
                for _ in 0..rounds {
                    assert!(pager.page(&Caller::Trusted, make).await.is_ok(), "a client was turned away");
                }
            });
        }
        listers.join_all().await;
        begun.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_list_is_fast_unless_lists_go_on_all_the_time() {
        let pager = Arc::new(Pager::new());
        for _ in 0..2 {
            assert_eq!(list(&pager, 1, 100, 250_000).await / 1_000, 3);
            list(&pager, 1, 300, 250_000).await;
            assert_eq!(list(&pager, 1, 100, 250_000).await, 32_000);
            assert!(list(&pager, 2, 10, 250_000).await < 2_000, "two get short pages now");
            sleep(SAVED_MAX * 10).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn empty_pages_count_too() {
        let pager = Arc::new(Pager::new());
        list(&pager, 1, 10_000, 0).await;
        assert_eq!(list(&pager, 1, 50, 0).await, 1_000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_crowd_is_slowed_down_at_once_and_each_client_gets_its_turn_soon() {
        let pager = Arc::new(Pager::new());
        assert_eq!(list(&pager, 50, 10, 250_000).await / 1_000, 12);
    }

    #[tokio::test(start_paused = true)]
    async fn the_crowd_of_one_key_does_not_hold_up_another() {
        let pager = Arc::new(Pager::new());
        let other = async {
            sleep(Duration::from_secs(1)).await;
            let make = |bytes| {
                assert_eq!(bytes, PAGE_BYTES);
                Ok(().into_response())
            };
            timeout(Duration::from_millis(100), pager.page(&Caller::Admin, make)).await.unwrap().is_ok()
        };
        assert!(tokio::join!(list(&pager, 50, 2, 250_000), other).1);
        assert!(pager.queues_in_use().is_empty());
    }
}
