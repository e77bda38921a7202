//! The time and the node of a call's next try.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::open::Stage;
use super::{Copies, RetryLoop, SILENCE};
use crate::platform::endpoint::Endpoint;
use crate::transport::exchange::{ANSWER_GRACE, Connection};

/// How many repeats of a call, and of a renewal, wait for their answers at once.
const REPEATS_MAX: usize = 2;
const RENEWAL_REPEATS_MAX: u8 = 4;

/// When tries begin and end while nobody answers.
pub(super) struct Pace {
    /// After this time without an answer the next node is asked.
    pub(super) silence: Duration,
    /// After this time a node is asked again. It doubles with each repeat, up to `repeat_after_max`.
    pub(super) repeat_after: Duration,
    pub(super) repeat_after_max: Duration,
    pub(super) repeats_max: usize,
    /// No younger repeat is closed to make room.
    pub(super) repeat_age_min: Duration,
    /// How long a try may be unanswered after the end of its wait, even past the deadline.
    pub(super) answer_grace: Duration,
}

/// The next try. A repeat has a new connection: one that was open while packets were lost may stay silent long after
/// the node answers again.
pub(super) struct Next {
    pub(super) endpoint: Endpoint,
    pub(super) connection: Connection,
    pub(super) at: Instant,
}

impl Pace {
    pub(super) fn of_a_call(copies: Copies, answer_grace: Duration) -> Self {
        Self {
            silence: SILENCE,
            repeat_after: SILENCE,
            repeat_after_max: ANSWER_GRACE,
            repeats_max: if copies == Copies::OnePerNode { 0 } else { REPEATS_MAX },
            repeat_age_min: ANSWER_GRACE,
            answer_grace,
        }
    }

    pub(super) fn of_a_renewal(silence: Duration) -> Self {
        let age = silence * u32::from(RENEWAL_REPEATS_MAX);
        Self {
            silence,
            repeat_after: silence,
            repeat_after_max: silence,
            repeats_max: RENEWAL_REPEATS_MAX.into(),
            repeat_age_min: age,
            answer_grace: age,
        }
    }
}

impl RetryLoop<'_> {
    /// Whichever is due first: a try at a node that has none, or a repeat.
    pub(super) fn next(&self, paused_until: Option<Instant>, repeats_paused_until: Instant) -> Option<Next> {
        let open = &self.open;
        if self.has_one_copy() && open.iter().any(|open| open.stage != Stage::Greeting) {
            return None;
        }
        let endpoint = self.pick().or_else(|| self.first_to_recover());
        let Some(paused_until) = paused_until else {
            return Some(self.next_at(endpoint?, Connection::Pooled, Instant::now()));
        };
        let youngest = open.iter().rfind(|open| !open.is_repeat());
        let at = youngest.map_or(paused_until, |youngest| paused_until.max(youngest.asked + self.pace.silence));
        let first = endpoint.map(|endpoint| self.next_at(endpoint, Connection::Pooled, at));
        let next = first.into_iter().chain(self.next_repeat(repeats_paused_until)).min_by_key(|next| next.at);
        next.filter(|next| self.is_in_time(next.at.max(Instant::now())))
    }

    fn next_repeat(&self, paused_until: Instant) -> Option<Next> {
        let open = &self.open;
        let mut at = paused_until.max(open.last()?.asked + self.pace.repeat_after);
        let mut repeats = open.iter().filter(|open| open.is_repeat());
        if repeats.clone().count() >= self.pace.repeats_max {
            at = at.max(repeats.next()?.sending.sent_at() + self.pace.repeat_age_min);
        }
        let last_asked = |endpoint: &&Endpoint| open.iter().rposition(|open| open.endpoint == **endpoint);
        // A hint that is silent has to pass its check again.
        let given = open.iter().map(|open| &open.endpoint).filter(|endpoint| self.transport.router.is_given(endpoint));
        Some(self.next_at(given.min_by_key(last_asked)?.clone(), Connection::New, at))
    }

    /// A try `at` this time, or later if its node is left alone.
    fn next_at(&self, endpoint: Endpoint, connection: Connection, at: Instant) -> Next {
        let at = self.left_alone_until(&endpoint).map_or(at, |until| until.max(at));
        Next { endpoint, connection, at }
    }

    /// The best node that has no open try, and is not left alone.
    pub(super) fn pick(&self) -> Option<Endpoint> {
        self.transport.router.pick(|endpoint| self.is_free(endpoint) && self.left_alone_until(endpoint).is_none())
    }

    /// Of the nodes that are left alone and have no open try, the one that may be asked first.
    fn first_to_recover(&self) -> Option<Endpoint> {
        let free =
            self.left_alone.iter().filter(|(node, _)| self.is_free(node) && self.transport.router.is_given(node));
        free.min_by_key(|(_, until)| until).map(|(endpoint, _)| endpoint.clone())
    }

    fn is_free(&self, endpoint: &Endpoint) -> bool {
        self.open.iter().all(|open| open.endpoint != *endpoint)
    }

    fn left_alone_until(&self, endpoint: &Endpoint) -> Option<Instant> {
        let until = self.left_alone.iter().find(|(node, _)| node == endpoint).map(|(_, until)| *until);
        until.filter(|until| *until > Instant::now())
    }

    pub(super) fn leave_alone(&mut self, endpoint: &Endpoint, pause: Duration) {
        self.left_alone.retain(|(node, _)| node != endpoint);
        self.left_alone.push((endpoint.clone(), Instant::now() + pause));
    }
}

/// Waits until it is time for the next try; `None` if there is none.
pub(super) async fn due(next: Option<Next>) -> Option<Next> {
    let next = next?;
    // The shortest sleep takes a millisecond: longer than many an answer.
    if next.at > Instant::now() {
        sleep_until(next.at).await;
    }
    Some(next)
}
