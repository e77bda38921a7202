//! The headers that name the leader and the cluster in every response.

use std::sync::{Mutex, PoisonError};

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use lockstead_core::ClusterId;
use lockstead_raft::LeaderView;

use crate::node::Admin;

const LEADER: HeaderName = HeaderName::from_static(lockstead_api::LEADER_HEADER);
pub(super) const CLUSTER: HeaderName = HeaderName::from_static(lockstead_api::CLUSTER_HEADER);

/// A cache of the headers. They are rebuilt only when the leader or the cluster id changes.
#[derive(Debug, Default)]
pub(super) struct LeaderHeaders(Mutex<Cached>);

#[derive(Debug, Default)]
struct Cached {
    known: (Option<LeaderView>, Option<ClusterId>),
    headers: Vec<(HeaderName, HeaderValue)>,
}

impl LeaderHeaders {
    /// Adds the leader and the cluster id, if the node knows them.
    pub(super) fn add<N: Admin>(&self, node: &N, scheme: &str, headers: &mut HeaderMap) {
        let known = (node.leader(), node.cluster_id());
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cached.known != known {
            let leader = known.0.as_ref().map(|leader| (LEADER, format!("{scheme}://{}", leader.api)));
            let cluster = known.1.map(|cluster| (CLUSTER, cluster.to_string()));
            let texts = leader.into_iter().chain(cluster);
            cached.headers = texts.filter_map(|(name, text)| Some((name, HeaderValue::try_from(text).ok()?))).collect();
            cached.known = known;
        }
        headers.extend(cached.headers.iter().cloned());
    }
}
