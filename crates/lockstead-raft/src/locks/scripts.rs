//! The calls by which nodes share the scripts of Redis clients. The scripts are a cache of the server, and not in the log.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use crate::cluster::consensus::members;
use crate::cluster::node::Node;
use crate::transport::peer::{PeerAnswer, PeerCall, ScriptCall};

/// A client waits for these calls, and Redisson gives a command 3 s.
const CALL_TIME_MAX: Duration = Duration::from_secs(1);

/// The cache of this node. It returns a source only for [`ScriptCall::Find`].
pub(crate) type Cache = Box<dyn Fn(ScriptCall) -> Option<Vec<u8>> + Send + Sync>;

pub(crate) struct SharedScripts {
    node: Arc<Node>,
    /// A node without a Redis port has none.
    cache: OnceLock<Cache>,
}

impl SharedScripts {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self { node, cache: OnceLock::new() }
    }

    pub(crate) fn set_cache(&self, cache: Cache) {
        self.cache.get_or_init(|| cache);
    }

    pub(crate) fn answer(&self, call: ScriptCall) -> PeerAnswer {
        PeerAnswer::Script(self.cache.get().and_then(|cache| cache(call)))
    }

    /// Calls the other members, except those that are silent. Returns the first source that one of them has.
    pub(crate) async fn call_others(&self, call: ScriptCall) -> Option<Vec<u8>> {
        let (_, others) = members(&self.node.raft);
        let mut answers: FuturesUnordered<_> = others
            .iter()
            .filter(|(id, _)| !self.node.view().has_missed_poll(*id, self.node.now()))
            .map(|(id, member)| {
                self.node.links.ask(*id, member, PeerCall::Script(call.clone()), CALL_TIME_MAX, pending())
            })
            .collect();
        while let Some(answer) = answers.next().await {
            if let Ok(PeerAnswer::Script(Some(source))) = answer {
                return Some(source);
            }
        }
        None
    }
}
