//! A rate limit for the log lines about peers that refuse this node's connection.
//!
//! The first refusal is logged at once. The many retries that follow must not flood the log.

use std::collections::BTreeMap;
use std::time::Duration;

use lockstead_core::NodeId;
use tokio::time::Instant;

use crate::transport::peer::RefusedWhy;

/// The shortest time between two lines about the same peer and the same reason.
const LOG_AGAIN: Duration = Duration::from_secs(10);

/// The reason and the time of the last line about each peer.
#[derive(Debug, Default)]
pub(crate) struct Complaints(BTreeMap<NodeId, (RefusedWhy, Instant)>);

impl Complaints {
    /// Whether to log this refusal. It is logged unless the last line about this peer is recent and has the same
    /// reason.
    pub(crate) fn should_log(&mut self, by: NodeId, why: RefusedWhy, now: Instant) -> bool {
        let was_logged = |(last, at): &(RefusedWhy, Instant)| *last == why && now.duration_since(*at) < LOG_AGAIN;
        let should_log = !self.0.get(&by).is_some_and(was_logged);
        if should_log {
            self.0.insert(by, (why, now));
        }
        should_log
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_said_once_and_again_with_another_reason_or_after_a_while() {
        let (mut complaints, start) = (Complaints::default(), Instant::now());
        let mut said = |by, why, at_ms| complaints.should_log(by, why, start + Duration::from_millis(at_ms));
        assert!(said(2, RefusedWhy::WrongCluster, 0));
        assert!(!said(2, RefusedWhy::WrongCluster, 100));
        assert!(said(3, RefusedWhy::WrongCluster, 100), "another peer");
        assert!(said(2, RefusedWhy::WrongNode, 200), "another reason");
        assert!(!said(2, RefusedWhy::WrongNode, 10_199));
        assert!(said(2, RefusedWhy::WrongNode, 10_200), "it lasts");
        assert!(!said(2, RefusedWhy::WrongNode, 20_199), "counted from the last line");
    }
}
