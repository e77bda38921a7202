//! The failed tries of a call, and the error that the call returns when it gives up.

use std::time::Duration;

use lockstead_core::units::in_words;
use tokio::time::Instant;

use crate::platform::endpoint::Endpoint;
use crate::platform::log;
use crate::protocol::error::CallError;
use crate::protocol::request::unsigned_ms;
use crate::route::Router;

const WARN_AFTER: Duration = Duration::from_secs(1);

/// The reason why a try did not decide its call.
#[derive(Clone)]
pub(crate) enum Failure {
    /// The request did not reach the node.
    NotSent(String),
    /// The node has no leader, is catching up or is overloaded. Nothing was changed.
    NoQuorum(String),
    /// The same, and the node is to be left alone for this long.
    Overloaded(String, Duration),
    /// The request may or may not have taken effect.
    Unknown(String),
    /// The response is not a node's. It may be a proxy's, so the request may have taken effect.
    NotANode(String),
    /// The scheme or a certificate is wrong: trying again won't help.
    Misconfigured(String),
    /// The node belongs to another cluster than the ones before.
    OtherCluster { expected: String, found: String },
}

/// The failures of the tries of one call.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states")]
pub(crate) struct Failures {
    since: Option<Instant>,
    has_warned: bool,
    quorum_missed: bool,
    outcome_unknown: bool,
    met_non_node: bool,
    /// The time since which the last failure at every given endpoint has shown that it is not a node.
    only_non_nodes_since: Option<Instant>,
    /// The last failure at each endpoint, in the order in which the endpoints first failed.
    last: Vec<(Endpoint, Failure)>,
}

impl Failure {
    pub(crate) fn why(&self) -> &str {
        match self {
            Self::NotSent(why)
            | Self::NoQuorum(why)
            | Self::Overloaded(why, _)
            | Self::Unknown(why)
            | Self::NotANode(why)
            | Self::Misconfigured(why) => why,
            Self::OtherCluster { .. } => "it belongs to another cluster",
        }
    }

    fn is_no_node(&self) -> bool {
        matches!(self, Self::NotANode(_) | Self::Misconfigured(_))
    }
}

impl Failures {
    pub(crate) fn may_have_taken_effect(&self) -> bool {
        self.outcome_unknown || self.met_non_node
    }

    pub(crate) fn has_tried(&self, endpoint: &Endpoint) -> bool {
        self.last.iter().any(|(known, _)| known == endpoint)
    }

    /// Forgets the last failures after a node has decided. Whether an earlier try may have taken effect is still known.
    pub(crate) fn reset(&mut self) {
        (self.since, self.only_non_nodes_since) = (None, None);
        self.last.clear();
    }

    /// Records that a node has not answered since `asked`. The try is still open.
    pub(crate) fn note_silence(&mut self, router: &Router, endpoint: &Endpoint, asked: Instant) {
        self.since.get_or_insert(asked);
        if self.last.iter().any(|(known, failure)| known == endpoint && failure.is_no_node()) {
            // This endpoint has shown that it is not a node, and a slow response does not change that.
            return;
        }
        let silence = in_words(unsigned_ms(asked.elapsed()));
        self.set_last(router, endpoint, Failure::Unknown(format!("no answer for {silence}")));
    }

    /// Records that a try was closed after its request was sent, so it may have taken effect.
    pub(crate) fn note_closed_copy(&mut self) {
        self.outcome_unknown = true;
    }

    pub(crate) fn note(&mut self, router: &Router, endpoint: &Endpoint, failure: Failure) {
        self.since.get_or_insert_with(Instant::now);
        self.quorum_missed |= matches!(failure, Failure::NoQuorum(_) | Failure::Overloaded(..));
        self.outcome_unknown |= matches!(failure, Failure::Unknown(_));
        self.met_non_node |= matches!(failure, Failure::NotANode(_));
        self.set_last(router, endpoint, failure);
    }

    fn set_last(&mut self, router: &Router, endpoint: &Endpoint, failure: Failure) {
        let message = format!("{endpoint}: {}", failure.why());
        log::debug_later(move || tracing::debug!("{message}"));
        match self.last.iter_mut().find(|(known, _)| known == endpoint) {
            Some((_, last)) => *last = failure,
            None => self.last.push((endpoint.clone(), failure)),
        }
        let only_non_nodes = self.is_true_of_all(router, Failure::is_no_node);
        self.only_non_nodes_since = only_non_nodes.then(|| self.only_non_nodes_since.unwrap_or_else(Instant::now));
        router.set_last_failure(self.last());
    }

    /// Whether the endpoints are so clearly wrong that even a long wait should end. A proxy may be in the middle of a
    /// reload, so responses that are not a node's count only if they have lasted for `timeout` and no node has ever
    /// answered.
    pub(crate) fn show_wrong_endpoints(&self, router: &Router, timeout: Duration) -> bool {
        self.is_true_of_all(router, |failure| matches!(failure, Failure::Misconfigured(_)))
            || self.only_non_nodes_since.is_some_and(|since| since.elapsed() >= timeout) && router.cluster().is_none()
    }

    fn is_true_of_all(&self, router: &Router, test: impl Fn(&Failure) -> bool) -> bool {
        let passes = |given| self.last.iter().any(|(endpoint, failure)| endpoint == given && test(failure));
        router.endpoints().iter().all(passes)
    }

    pub(crate) fn never_warn(&mut self) {
        self.has_warned = true;
    }

    /// Logs one warning per call if its failures last for a second. A change of leader takes half a second, and needs
    /// no warning.
    pub(crate) fn warn_if_lasting(&mut self, router: &Router) {
        if !self.has_warned && self.since.is_some_and(|since| since.elapsed() >= WARN_AFTER) {
            self.has_warned = true;
            if router.may_warn() {
                let message = format!("{}; still trying", self.last());
                log::warn_later(move || tracing::warn!("{message}"));
            }
        }
    }

    fn last(&self) -> String {
        if self.last.is_empty() {
            return "with a file: address, only guards work".to_owned();
        }
        let last: Vec<_> =
            self.last.iter().map(|(endpoint, failure)| format!("{endpoint}: {}", failure.why())).collect();
        last.join("; ")
    }

    /// The error of the call if no try decides it.
    pub(crate) fn error(&self, router: &Router) -> CallError {
        let last = self.last();
        // If a node has ever answered, a response that is not a node's is probably from a proxy, which may have passed
        // the request on.
        if self.outcome_unknown || self.met_non_node && router.cluster().is_some() {
            return CallError::OutcomeUnknown { request_id: None, last };
        }
        match self.last.iter().find(|(endpoint, failure)| failure.is_no_node() && router.is_given(endpoint)) {
            None if self.met_non_node => CallError::OutcomeUnknown { request_id: None, last },
            _ if self.quorum_missed => CallError::NoQuorum { last },
            Some((endpoint, failure)) => {
                CallError::NotUnderstood { endpoint: endpoint.to_string(), why: failure.why().to_owned() }
            }
            None => CallError::Unreachable { last },
        }
    }
}
