//! Changes of the membership and of who leads, as operators ask for them.
//!
//! Any node takes a request and passes it to the leader ([`request`]), which decides and performs it ([`plan`],
//! [`change`], [`handover`]). A node that is to be added is looked at before ([`newcomer`]). A node that joins by itself
//! asks for the same changes ([`join`]), and may take the place of a lost member ([`replace`]).
//! Raising the cluster's level takes the same turn as a change ([`upgrade`]).
//!
//! Invariants:
//! 1. One change at a time, each through openraft's joint consensus; a joint membership that a lost leader left behind
//!    is finished by the next one before anything else is changed ([`finish`]).
//! 2. Nothing is changed that would leave fewer voters answering *now* than a quorum of the old or of the new
//!    membership; only the cluster's own id forces it.
//! 3. Only a learner that has caught up with the log as it was at the request, and whose table is complete, is
//!    promoted.
//! 4. Whoever leads is neither removed nor demoted nor moved: it hands over first, and its successor does it.
//! 5. Every call ends by its wait and 5 s, and nothing is begun for it afterwards; it is told that there is no leader
//!    only if nothing was begun.
//! 6. A leader refuses only what a quorum lets it refuse: one that follows it in the same term after it has decided.

mod change;
mod finish;
mod handover;
mod join;
mod newcomer;
mod plan;
mod quorum;
mod replace;
mod request;
mod upgrade;

use std::sync::Arc;

use tokio::sync::Mutex;

use crate::leader::LocalLeader;
use crate::node::Node;
use crate::requests::Requests;

pub(crate) struct Members {
    node: Arc<Node>,
    leader: Arc<LocalLeader>,
    requests: Arc<Requests>,
    /// Held during a change, because openraft takes one change of the membership at a time.
    turn: Arc<Mutex<()>>,
}

impl Members {
    pub(crate) fn new(node: Arc<Node>, leader: Arc<LocalLeader>, requests: Arc<Requests>) -> Self {
        Self { node, leader, requests, turn: Arc::default() }
    }
}
