//! Why tries settle nothing, and what a call that gives up says of them.

use std::time::Duration;

use tokio::time::Instant;

use crate::endpoint::Endpoint;
use crate::error::CallError;
use crate::route::Router;

const SAY_SO_AFTER: Duration = Duration::from_secs(1);

/// Why a try settles nothing.
#[derive(Clone)]
pub(crate) enum Trouble {
    /// The node knows nothing of the request.
    NotSent(String),
    /// The node could not have it decided; nothing was changed.
    NoQuorum(String),
    /// It may or may not have taken effect.
    Unknown(String),
    /// The response is not a node's. It may be a proxy's, so the request may have taken effect.
    Stranger(String),
    /// The scheme or a certificate is wrong: trying again won't help.
    Odd(String),
    /// The node belongs to another cluster than the ones before.
    OtherCluster { expected: String, found: String },
}

/// What the tries of one call met.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts, not states")]
pub(crate) struct Troubles {
    since: Option<Instant>,
    said_so: bool,
    quorum_missed: bool,
    outcome_unknown: bool,
    met_stranger: bool,
    /// Since when the last response of every endpoint has been no node's.
    only_strangers_since: Option<Instant>,
    /// The last trouble with each node, in the order in which they began.
    last: Vec<(Endpoint, Trouble)>,
}

impl Trouble {
    fn why(&self) -> &str {
        match self {
            Self::NotSent(why) | Self::NoQuorum(why) | Self::Unknown(why) | Self::Stranger(why) | Self::Odd(why) => why,
            Self::OtherCluster { .. } => "it belongs to another cluster",
        }
    }

    fn is_no_node(&self) -> bool {
        matches!(self, Self::Stranger(_) | Self::Odd(_))
    }
}

impl Troubles {
    pub(crate) fn may_have_taken_effect(&self) -> bool {
        self.outcome_unknown || self.met_stranger
    }

    pub(crate) fn has_tried(&self, endpoint: &Endpoint) -> bool {
        self.last.iter().any(|(known, _)| known == endpoint)
    }

    /// A node decided: what comes later is trouble of its own.
    pub(crate) fn are_over(&mut self) {
        (self.since, self.only_strangers_since) = (None, None);
        self.last.clear();
    }

    /// Takes in that a node has not answered since `asked`. It still may.
    pub(crate) fn note_silence(&mut self, router: &Router, endpoint: &Endpoint, asked: Instant) {
        self.since.get_or_insert(asked);
        if self.last.iter().any(|(known, trouble)| known == endpoint && trouble.is_no_node()) {
            // A slow stranger is still a stranger.
            return;
        }
        self.set_last(router, endpoint, Trouble::Unknown(format!("no answer for {} ms", asked.elapsed().as_millis())));
    }

    /// Takes in that a try was closed after its request was sent.
    pub(crate) fn note_closed_copy(&mut self) {
        self.outcome_unknown = true;
    }

    pub(crate) fn note(&mut self, router: &Router, endpoint: &Endpoint, trouble: Trouble) {
        self.since.get_or_insert_with(Instant::now);
        self.quorum_missed |= matches!(trouble, Trouble::NoQuorum(_));
        self.outcome_unknown |= matches!(trouble, Trouble::Unknown(_));
        self.met_stranger |= matches!(trouble, Trouble::Stranger(_));
        self.set_last(router, endpoint, trouble);
    }

    fn set_last(&mut self, router: &Router, endpoint: &Endpoint, trouble: Trouble) {
        tracing::debug!("{endpoint}: {}", trouble.why());
        match self.last.iter_mut().find(|(known, _)| known == endpoint) {
            Some((_, last)) => *last = trouble,
            None => self.last.push((endpoint.clone(), trouble)),
        }
        let only_strangers = self.is_true_of_all(router, Trouble::is_no_node);
        self.only_strangers_since = only_strangers.then(|| self.only_strangers_since.unwrap_or_else(Instant::now));
        router.set_trouble(self.last());
    }

    /// Whether the endpoints are so clearly wrong that even a long wait ends. Strangers are no proof if a node has
    /// answered before, or until they have lasted for `timeout`: a proxy may be in the middle of a reload.
    pub(crate) fn show_wrong_endpoints(&self, router: &Router, timeout: Duration) -> bool {
        self.is_true_of_all(router, |trouble| matches!(trouble, Trouble::Odd(_)))
            || self.only_strangers_since.is_some_and(|since| since.elapsed() >= timeout) && router.cluster().is_none()
    }

    fn is_true_of_all(&self, router: &Router, test: impl Fn(&Trouble) -> bool) -> bool {
        let passes = |given| self.last.iter().any(|(endpoint, trouble)| endpoint == given && test(trouble));
        router.endpoints().iter().all(passes)
    }

    /// A change of leader is over in half a second; only what lasts longer is worth a line, and only one.
    pub(crate) fn say_so_if_they_last(&mut self, router: &Router) {
        if !self.said_so && self.since.is_some_and(|since| since.elapsed() >= SAY_SO_AFTER) {
            self.said_so = true;
            if router.may_warn() {
                tracing::warn!("{}; still trying", self.last());
            }
        }
    }

    fn last(&self) -> String {
        if self.last.is_empty() {
            return "with a file: address, only guards work".to_owned();
        }
        let last: Vec<_> =
            self.last.iter().map(|(endpoint, trouble)| format!("{endpoint}: {}", trouble.why())).collect();
        last.join("; ")
    }

    /// What the call ends in if no try settles it.
    pub(crate) fn error(&self, router: &Router) -> CallError {
        let last = self.last();
        // If a node has ever answered, a stranger is probably a proxy in front of it.
        if self.outcome_unknown || self.met_stranger && router.cluster().is_some() {
            return CallError::OutcomeUnknown { request_id: None, last };
        }
        match self.last.iter().find(|(endpoint, trouble)| trouble.is_no_node() && router.is_given(endpoint)) {
            None if self.met_stranger => CallError::OutcomeUnknown { request_id: None, last },
            _ if self.quorum_missed => CallError::NoQuorum { last },
            Some((endpoint, trouble)) => {
                CallError::NotUnderstood { endpoint: endpoint.to_string(), why: trouble.why().to_owned() }
            }
            None => CallError::Unreachable { last },
        }
    }
}
