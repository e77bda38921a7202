//! The leader's short wait for more requests before a round. With larger entries, one sync serves more requests.
//!
//! Clients that have just got an answer tend to send their next requests at once. So a round waits for about as many
//! requests as the last round answered, for at most half a millisecond (which the timer rounds up). After a wait that
//! timed out, the next few rounds don't wait. A single client never waits.

use std::time::Duration;

/// The longest wait.
const LINGER_MAX: Duration = Duration::from_micros(500);
/// The number of waits that are skipped after one timed out.
const SKIPS_AFTER_MISS: u32 = 8;

/// An estimate of the size of the next round, from the rounds before it.
#[derive(Debug, Default)]
pub(crate) struct Linger {
    expected: usize,
    skips_left: u32,
}

impl Linger {
    /// Records that a round has answered `answers` requests, while `queued` more were in the queue already.
    pub(crate) fn answered(&mut self, answers: usize, queued: usize) {
        self.expected = answers + queued;
    }

    /// The number of requests that the next round can expect.
    pub(crate) fn expected(&self) -> usize {
        self.expected
    }

    /// Returns how many requests the next round should wait for, and for how long. `None` means that it should not
    /// wait.
    pub(crate) fn goal(&mut self) -> Option<(usize, Duration)> {
        // The goal is 90% of the expected requests, because the last few are not worth delaying all the others.
        let goal = self.expected * 9 / 10;
        if goal <= 1 {
            return None;
        }
        if self.skips_left > 0 {
            self.skips_left -= 1;
            return None;
        }
        Some((goal, LINGER_MAX))
    }

    /// Records that a wait timed out before it reached its goal.
    pub(crate) fn missed(&mut self) {
        self.skips_left = SKIPS_AFTER_MISS;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_alone_or_two_never_wait() {
        let mut linger = Linger::default();
        assert_eq!(linger.goal(), None);
        for answers in [1, 2] {
            linger.answered(answers, 0);
            assert_eq!(linger.goal(), None);
        }
    }

    #[test]
    fn most_of_those_just_answered_are_waited_for() {
        let mut linger = Linger::default();
        linger.answered(12, 4);
        assert_eq!(linger.goal(), Some((14, LINGER_MAX)));
    }

    #[test]
    fn a_miss_turns_it_off_for_a_while() {
        let mut linger = Linger::default();
        linger.answered(16, 0);
        linger.missed();
        let goals: Vec<bool> = (0..10).map(|_| linger.goal().is_some()).collect();
        assert_eq!(goals, [false, false, false, false, false, false, false, false, true, true]);
    }
}
