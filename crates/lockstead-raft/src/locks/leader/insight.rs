//! Questions about the leader's queues and figures.
//!
//! The leader task only makes a copy, and another thread works on it. There is one copy of each kind at a time, with a
//! pause after it. So no number of questions delays a renewal by more than one copy.

use std::sync::Arc;
use std::time::Duration;

use lockstead_core::LockKey;
use lockstead_core::insight::{Chains, Counted, Figures, QueueReport, QueuesAsk, Top, TopAsk};
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep_until};

use super::local::LocalLeader;
use super::queue::Note;
use crate::transport::peer::PeerAnswer;

/// A question about one lock is answered from a survey of at most this age.
const LOCK_AGE_MAX: Duration = Duration::from_secs(1);
/// The pause after a survey, for each of its waiters and each of their locks. That is about twenty times their cost.
const PAUSE_PER_PLACE: Duration = Duration::from_micros(25);
/// The pause after the figures were added up, as a multiple of the time that this took.
const TOP_PAUSE_FACTOR: u32 = 9;
const TOP_PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Insight {
    /// It stays locked while the next is made.
    latest: Mutex<Option<Surveyed>>,
    /// The moment from which the figures may be copied again.
    next_top: Mutex<Option<Instant>>,
}

struct Surveyed {
    asked: Instant,
    next: Instant,
    term: u64,
    chains: Arc<Chains>,
}

impl LocalLeader {
    /// Reports on the queues; `None` if this node does not lead. Questions that came before a survey share it.
    pub(crate) async fn queues(&self, ask: &QueuesAsk) -> Option<QueueReport> {
        let (called, queue) = (Instant::now(), self.wait_for_queue().await?);
        let age_max = if ask.lock.is_some() { LOCK_AGE_MAX } else { Duration::ZERO };
        let mut latest = self.insight.latest.lock().await;
        let chains = match &*latest {
            Some(it) if it.term == queue.term && it.asked + age_max > called => Arc::clone(&it.chains),
            before => {
                if let Some(before) = before {
                    sleep_until(before.next).await;
                }
                let (asked, (to, survey)) = (Instant::now(), oneshot::channel());
                queue.tell(Note::Survey(to));
                let survey = survey.await.ok()?;
                let pause = PAUSE_PER_PLACE * u32::try_from(survey.places()).unwrap_or(u32::MAX);
                let chains = Arc::new(self.node.host.unblock(|| Chains::new(survey)).await.ok()?);
                // A later leader would have other waiters.
                self.confirm(queue.term).await?;
                *latest = Some(Surveyed { asked, next: asked + pause, term: queue.term, chains: Arc::clone(&chains) });
                chains
            }
        };
        drop(latest);
        Some(chains.report(ask))
    }

    /// Adds refusals that a node has made itself to the figures.
    pub(crate) async fn count_refusals(&self, counts: &[(LockKey, u64)]) -> PeerAnswer {
        let Some(queue) = self.wait_for_queue().await else { return PeerAnswer::NotLeader };
        let figures = |refusals: u64| Figures { refusals, ..Figures::default() };
        queue.tell(Note::Count(counts.iter().map(|(lock, count)| Counted::of_lock(lock, figures(*count))).collect()));
        PeerAnswer::Counted
    }

    /// Reports the highest figures; `None` if this node does not lead.
    pub(crate) async fn top(&self, ask: TopAsk) -> Option<Top> {
        let queue = self.wait_for_queue().await?;
        let mut next = self.insight.next_top.lock().await;
        if let Some(next) = *next {
            sleep_until(next).await;
        }
        let (began, (to, recent)) = (Instant::now(), oneshot::channel());
        // This holds if the caller leaves before the end.
        *next = Some(began + TOP_PAUSE_MAX);
        queue.tell(Note::Recent { window_ms: ask.window_ms, to });
        let recent = recent.await.ok()?;
        let top = self.node.host.unblock(move || recent.top(&ask)).await.ok()?;
        *next = Some(Instant::now() + (began.elapsed() * TOP_PAUSE_FACTOR).min(TOP_PAUSE_MAX));
        drop(next);
        self.confirm(queue.term).await.map(|()| top)
    }
}
