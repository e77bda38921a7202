//! The order in which nodes are asked, and all else that the calls of one client learn about them.
//!
//! The leader's address is a hint: seen from here it may be silent, or lead to something else. Unless it is one of the
//! given endpoints, it is not asked before it has shown that it belongs to this cluster.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::platform::endpoint::Endpoint;

/// How long a node that has failed is asked after the others, even if it is the leader. Any node forwards, so nothing
/// is lost.
const AVOID: Duration = Duration::from_secs(5);
/// How long a node gets no batches after one has failed: it may be behind a proxy that breaks them.
const WITHOUT_BATCHES: Duration = Duration::from_secs(10);
/// How long the check of a hint may take, and how often it is repeated while it fails.
pub(crate) const HINT_CHECK: Duration = Duration::from_secs(5);
/// A client warns of trouble with its nodes at most this often, however many calls meet it.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The given endpoints in a ring, and the leader as the nodes last named it.
#[derive(Debug)]
pub(crate) struct Router {
    endpoints: Vec<Endpoint>,
    leaders: Leaders,
    /// The first cluster that a node named.
    cluster: OnceLock<String>,
    state: Mutex<State>,
}

/// Whom to believe as a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Leaders {
    /// Any address that a node names.
    #[default]
    Any,
    /// Only the configured endpoints.
    OnlyGiven,
}

#[derive(Debug, Default)]
struct State {
    position: usize,
    leader: Option<Endpoint>,
    hint: Option<Hint>,
    /// Only of the given endpoints and the hint.
    health: Vec<(Endpoint, Health)>,
    /// What went wrong last, unless a node has answered since.
    last_failure: Option<String>,
    warned_at: Option<Instant>,
    /// How long the latest answer to a batch of the guards' renewals took.
    renewal_batch_time: Duration,
}

/// A leader's address that is none of the given endpoints.
#[derive(Debug)]
struct Hint {
    endpoint: Endpoint,
    /// When to check it; `None` once it has passed.
    check_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Health {
    failed_at: Option<Instant>,
    batch_failed_at: Option<Instant>,
    batch_answered_at: Option<Instant>,
    /// A batch of acquires and releases has been silent, and none was answered since it was sent.
    has_silent_batches: bool,
    /// When a batch of any kind last failed, or one of renewals was lost, unless one of renewals was answered since.
    renewal_batches_paused_at: Option<Instant>,
    round_trip: Duration,
}

impl Health {
    fn pause_batches(&mut self) {
        let now = Some(Instant::now());
        (self.batch_failed_at, self.renewal_batches_paused_at, self.has_silent_batches) = (now, now, false);
    }
}

impl State {
    fn health(&self, endpoint: &Endpoint) -> Health {
        self.health.iter().find(|(known, _)| known == endpoint).map_or_default(|(_, health)| *health)
    }

    fn health_mut(&mut self, endpoint: &Endpoint) -> Option<&mut Health> {
        self.health.iter_mut().find(|(known, _)| known == endpoint).map(|(_, health)| health)
    }
}

impl Router {
    pub(crate) fn new(endpoints: Vec<Endpoint>, leaders: Leaders) -> Self {
        let health = endpoints.iter().map(|endpoint| (endpoint.clone(), Health::default())).collect();
        Self { endpoints, leaders, cluster: OnceLock::new(), state: Mutex::new(State { health, ..State::default() }) }
    }

    /// The leader, else the endpoint that last did not fail, else the next one, else the hint: the first of them that
    /// `may` be asked. Those that have just failed come last, in the order of their failures.
    pub(crate) fn pick(&self, may: impl Fn(&Endpoint) -> bool) -> Option<Endpoint> {
        let state = self.state();
        let (before, after) = self.endpoints.split_at(state.position);
        let hint = state.hint.as_ref().filter(|hint| hint.check_at.is_none()).map(|hint| &hint.endpoint);
        let leader = state.leader.as_ref().filter(|leader| self.is_given(leader) || hint == Some(leader));
        let failed_at = |endpoint: &&Endpoint| state.health(endpoint).failed_at.filter(|at| at.elapsed() < AVOID);
        let all = leader.into_iter().chain(after).chain(before).chain(hint).filter(|endpoint| may(endpoint));
        all.clone().find(|endpoint| failed_at(endpoint).is_none()).or_else(|| all.min_by_key(failed_at)).cloned()
    }

    /// Takes in that a node named a leader.
    pub(crate) fn learn_leader(&self, leader: &Endpoint) {
        let mut state = self.state();
        if state.leader.as_ref() == Some(leader) {
            return;
        }
        let given = self.endpoints.iter().find(|given| *given == leader);
        let is_given = given.is_some();
        // No token leaves TLS.
        let is_like_us = self.endpoints.iter().all(|known| known.is_tls() == leader.is_tls());
        let is_believed = is_given || self.leaders == Leaders::Any && is_like_us;
        if !is_believed {
            return;
        }
        // A clone compares faster than an equal.
        state.leader = Some(given.unwrap_or(leader).clone());
        if let Some(former) = state.hint.take_if(|hint| hint.endpoint != *leader) {
            state.health.retain(|(known, _)| *known != former.endpoint);
        }
        if !is_given && state.hint.is_none() {
            state.health.push((leader.clone(), Health::default()));
            state.hint = Some(Hint { endpoint: leader.clone(), check_at: Some(Instant::now()) });
        }
    }

    /// The hint, if the caller is to check it now.
    pub(crate) fn hint_to_check(&self) -> Option<Endpoint> {
        let mut state = self.state();
        let hint = state.hint.as_mut().filter(|hint| hint.check_at.is_some_and(|at| at <= Instant::now()))?;
        hint.check_at = Some(Instant::now() + HINT_CHECK);
        Some(hint.endpoint.clone())
    }

    /// Takes in that the hint answers as a node of `cluster`.
    pub(crate) fn hint_belongs_to(&self, endpoint: &Endpoint, cluster: &str) {
        let mut state = self.state();
        let is_ours = self.cluster() == Some(cluster);
        if let Some(hint) = state.hint.as_mut().filter(|hint| is_ours && hint.endpoint == *endpoint) {
            hint.check_at = None;
        }
    }

    /// The cluster that this client talks to, once it knows.
    pub(crate) fn cluster(&self) -> Option<&str> {
        self.cluster.get().map(AsRef::as_ref)
    }

    /// Takes in that a node belongs to a cluster; the cluster that this client talks to, which is the first.
    pub(crate) fn learn_cluster(&self, cluster: &str) -> &str {
        self.cluster.get_or_init(|| cluster.to_owned())
    }

    /// Takes in that a node could not serve a request: the next try goes elsewhere.
    pub(crate) fn failed(&self, endpoint: &Endpoint) {
        let mut state = self.state();
        state.leader.take_if(|leader| leader == endpoint);
        if let Some(health) = state.health_mut(endpoint) {
            health.failed_at = Some(Instant::now());
        }
        if let Some(hint) = state.hint.as_mut().filter(|hint| hint.endpoint == *endpoint) {
            hint.check_at.get_or_insert_with(Instant::now);
        }
        if self.endpoints.get(state.position) == Some(endpoint) {
            state.position = (state.position + 1) % self.endpoints.len();
        }
    }

    /// Takes in that a batch has failed as a whole.
    pub(crate) fn batch_failed(&self, endpoint: &Endpoint) {
        self.note(endpoint, Health::pause_batches);
    }

    /// Records that a batch of renewals was closed without a response.
    pub(crate) fn renewal_batch_lost(&self, endpoint: &Endpoint) {
        self.note(endpoint, |health| health.renewal_batches_paused_at = Some(Instant::now()));
    }

    /// Records that a batch of the guards' renewals was answered after this `time`.
    pub(crate) fn renewal_batch_answered(&self, endpoint: &Endpoint, time: Duration) {
        self.note(endpoint, |health| health.renewal_batches_paused_at = None);
        self.state().renewal_batch_time = time;
    }

    pub(crate) fn renewal_batch_time(&self) -> Duration {
        self.state().renewal_batch_time
    }

    pub(crate) fn batch_answered(&self, endpoint: &Endpoint) {
        self.note(endpoint, |health| {
            (health.batch_answered_at, health.has_silent_batches) = (Some(Instant::now()), false);
        });
    }

    /// Records that a batch of acquires and releases has had no response since it was `sent`.
    pub(crate) fn batch_is_silent(&self, endpoint: &Endpoint, sent: Instant) {
        self.note(endpoint, |health| health.has_silent_batches |= health.batch_answered_at < Some(sent));
    }

    /// Records that a single request was answered `at` this time. If batches are still silent, the link loses only those.
    pub(crate) fn probe_answered(&self, endpoint: &Endpoint, at: Instant) {
        self.note(endpoint, |health| {
            if health.has_silent_batches && health.batch_answered_at < Some(at) {
                health.pause_batches();
            }
        });
    }

    pub(crate) fn has_silent_batches(&self, endpoint: &Endpoint) -> bool {
        self.state().health(endpoint).has_silent_batches
    }

    pub(crate) fn takes_batches(&self, endpoint: &Endpoint) -> bool {
        self.state().health(endpoint).batch_failed_at.is_none_or(|at| at.elapsed() >= WITHOUT_BATCHES)
    }

    pub(crate) fn takes_renewal_batches(&self, endpoint: &Endpoint) -> bool {
        self.renewal_batches_paused_at(endpoint).is_none()
    }

    /// When the pause began, if a node gets no batches of renewals at present.
    pub(crate) fn renewal_batches_paused_at(&self, endpoint: &Endpoint) -> Option<Instant> {
        self.state().health(endpoint).renewal_batches_paused_at.filter(|at| at.elapsed() < WITHOUT_BATCHES)
    }

    /// Takes in that a node has decided a call.
    pub(crate) fn served(&self, endpoint: &Endpoint) {
        let mut state = self.state();
        state.last_failure = None;
        if let Some(health) = state.health_mut(endpoint) {
            health.failed_at = None;
        }
    }

    /// Takes in how long a request took that did not wait at the node.
    pub(crate) fn learn_round_trip(&self, endpoint: &Endpoint, round_trip: Duration) {
        self.note(endpoint, |health| health.round_trip = round_trip);
    }

    pub(crate) fn round_trip(&self, endpoint: &Endpoint) -> Duration {
        self.state().health(endpoint).round_trip
    }

    /// Remembers what went wrong, for guards that expire and callers that are turned away because of it.
    pub(crate) fn set_last_failure(&self, failure: String) {
        self.state().last_failure = Some(failure);
    }

    pub(crate) fn last_failure(&self) -> Option<String> {
        self.state().last_failure.clone()
    }

    /// Whether the caller may log a warning now.
    pub(crate) fn may_warn(&self) -> bool {
        let mut state = self.state();
        let may = state.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if may {
            state.warned_at = Some(Instant::now());
        }
        may
    }

    pub(crate) fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    pub(crate) fn is_given(&self, endpoint: &Endpoint) -> bool {
        self.endpoints.contains(endpoint)
    }

    fn note(&self, endpoint: &Endpoint, change: impl FnOnce(&mut Health)) {
        if let Some(health) = self.state().health_mut(endpoint) {
            change(health);
        }
    }

    /// The state is whole between any two statements, so a poisoned lock is as good as any.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(name: &str) -> Endpoint {
        format!("{name}:1").parse().unwrap()
    }

    /// Runs a script of steps such as `fail a`, and says in which order the nodes are asked then.
    async fn check(script: &str, expected: &str) {
        let router = Router::new(vec![endpoint("a"), endpoint("b"), endpoint("c")], Leaders::Any);
        router.learn_cluster("ours");
        for step in script.split(", ").filter(|step| !step.is_empty()) {
            match step.split_once(' ') {
                Some(("fail", name)) => router.failed(&endpoint(name)),
                Some(("leader", name)) => router.learn_leader(&endpoint(name)),
                Some((cluster @ ("ours" | "theirs"), name)) => router.hint_belongs_to(&endpoint(name), cluster),
                Some(("wait", seconds)) => tokio::time::advance(Duration::from_secs(seconds.parse().unwrap())).await,
                _ => panic!("unknown step {step}"),
            }
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        let mut asked = Vec::new();
        while let Some(next) = router.pick(|endpoint| !asked.contains(endpoint)) {
            asked.push(next);
        }
        assert_eq!(asked.iter().map(Endpoint::host).collect::<String>(), expected, "{script}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_endpoint_is_tried_first_and_the_others_follow_in_a_ring() {
        check("", "abc").await;
        check("fail a", "bca").await;
        check("fail a, fail b", "cab").await;
        check("fail a, fail b, fail c", "abc").await;
    }

    #[tokio::test(start_paused = true)]
    async fn the_leader_is_followed_until_it_fails() {
        check("leader c", "cab").await;
        check("fail a, leader c", "cba").await;
        check("leader a, fail a", "bca").await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_has_failed_is_not_preferred_for_a_while() {
        check("fail a, leader a", "bca").await;
        check("fail a, fail b, leader a", "cab").await;
        check("fail a, wait 5, leader a", "abc").await;
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_was_not_given_is_asked_only_while_it_is_known_to_be_ours() {
        check("leader z", "abc").await;
        check("leader z, theirs z", "abc").await;
        check("leader z, ours z", "zabc").await;
        check("leader z, ours z, fail z, leader z", "abc").await;
        check("leader z, ours z, fail z, ours z, leader z", "abcz").await;
        check("leader z, leader y, ours z", "abc").await;
    }
}
