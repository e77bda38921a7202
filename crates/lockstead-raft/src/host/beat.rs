//! The common beat of a node's periodic tasks.
//!
//! Waking an idle thread costs more than most of those tasks do. So their periods count from one moment, and tasks whose
//! periods have a common multiple share their wake-ups.

use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// The moment from which all periods of a node count.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Beat(Instant);

impl Beat {
    /// The period of the tasks that have no reason to hurry.
    pub(crate) const CALM: Duration = Duration::from_millis(300);

    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    /// The end of the current period. It is in the future, by `period` at most.
    pub(crate) fn end_of(self, period: Duration) -> Instant {
        let now = Instant::now();
        let passed = (now - self.0).as_nanos().checked_rem(period.as_nanos()).unwrap_or(0);
        now + period - Duration::from_nanos_u128(passed)
    }

    /// Waits until the next period begins.
    pub(crate) fn next(self, period: Duration) -> Sleep {
        sleep_until(self.end_of(period))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn periods_end_together_however_long_the_work_between_them_takes() {
        let beat = Beat::start();
        for (work_ms, period_ms, woken_at_ms) in [(0, 50, 50), (7, 50, 100), (1, 300, 300), (950, 300, 1_500)] {
            tokio::time::advance(Duration::from_millis(work_ms)).await;
            beat.next(Duration::from_millis(period_ms)).await;
            assert_eq!(beat.0.elapsed().as_millis(), woken_at_ms);
        }
    }
}
