//! Pages of lists: one at a time, and with pauses, so that lists don't take the processor from those who renew locks.
//!
//! In the long run, lists get about 1 % of one core. What they don't use is saved up, so an occasional long list is fast.
//! A crowd of clients gets none of the savings, and short pages, so that each client has its turn soon.

use std::sync::Arc;
use std::time::Duration;

use axum::body::HttpBody as _;
use lockstead_api::{ErrorBody, ErrorCode, REQUEST_GRACE_MS};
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
/// A page ends once its locks take so many bytes in the log.
const PAGE_BYTES: u64 = 256 << 10;
/// The same for a crowd.
const SHORT_PAGE_BYTES: u64 = 4 << 10;
/// So many clients that want a page at once are a crowd.
const CROWD: usize = 4;

/// Decides when a node makes its next page, and how large.
pub(crate) struct Pager {
    /// Each client that wants a page has a clone, so the count of references counts them.
    pace: Arc<Mutex<Pace>>,
}

struct Pace {
    /// The pages so far have used up the time until then. It may be up to [`SAVED_MAX`] ahead without slowing lists down.
    used_until: Instant,
    next_page_at: Instant,
}

impl Pager {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self { pace: Arc::new(Mutex::new(Pace { used_until: now, next_page_at: now })) }
    }

    /// Waits for its turn, then calls `make` with the size of the page in bytes. A call that is dropped uses nothing up.
    pub(crate) async fn page(&self, make: impl FnOnce(u64) -> Answer) -> Answer {
        let turn = Arc::clone(&self.pace).lock_owned();
        let Ok(mut pace) = timeout(Duration::from_millis(REQUEST_GRACE_MS), turn).await else {
            let message = "too many clients list locks at this node: try another node, or try later";
            return Err(ErrorBody::new(ErrorCode::Overloaded, message).retry_after_ms(1_000).into());
        };
        sleep_until(pace.next_page_at).await;
        let clients = Arc::strong_count(&self.pace) - 1;
        let (bytes, pause_factor) =
            if clients < CROWD { (PAGE_BYTES, PAUSE_FACTOR) } else { (SHORT_PAGE_BYTES, USE_FACTOR) };
        let answer = make(bytes)?;

        let cost = PAGE_COST + BYTE_COST * u32::try_from(answer.body().size_hint().lower()).unwrap_or(u32::MAX);
        let now = Instant::now();
        let used_until = pace.used_until.max(now) + cost * USE_FACTOR;
        let owed = (used_until - now).saturating_sub(SAVED_MAX);
        *pace = Pace { used_until, next_page_at: now + owed.max(cost * pause_factor) };
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse as _;
    use tokio::task::JoinSet;
    use tokio::time::sleep;

    use super::*;

    /// So many clients ask at once for a page of up to `bytes`, `rounds` times. How many milliseconds that takes.
    async fn list(pager: &Arc<Pager>, clients: usize, rounds: usize, bytes: u64) -> u128 {
        let (begun, mut listers) = (Instant::now(), JoinSet::new());
        let make = move |allowed: u64| Ok(vec![0; bytes.min(allowed).try_into().unwrap()].into_response());
        for pager in vec![Arc::clone(pager); clients] {
            listers.spawn(async move {
                for _ in 0..rounds {
                    assert!(pager.page(make).await.is_ok(), "a client was turned away");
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
}
