//! Changes of the membership, of the leader, and of the cluster's level.
//!
//! - `request` takes an operator's request on any node, and sends it to the leader.
//! - `change` checks the request on the leader, and carries it out.
//! - `plan` translates a request into a change for openraft.
//! - `healthy` checks that enough voters answer now and are healthy.
//! - `newcomer` checks the node at an address before a member is added or moved there.
//! - `handover` transfers leadership.
//! - `preference` returns leadership to a voter with a higher priority.
//! - `finish` completes a joint membership that a former leader left behind.
//! - `join` lets a node ask for its own addition and promotion, and records each of its starts.
//! - `promotion` decides whether a node that asks for its vote gets it.
//! - `replace` removes a lost member whose addresses a newcomer has taken.
//! - `upgrade` raises the cluster's level.
//!
//! Invariants:
//! 1. Changes are made one at a time, through joint consensus. A new leader finishes a joint membership that
//!    was left behind before it changes anything else.
//! 2. A change is refused unless the healthy voters that answer *now* are a quorum of the old and of the new
//!    membership. An operator can force it only by giving the cluster's id.
//! 3. A learner is promoted only if it has caught up with the log as it was at the request, and its table is complete.
//! 4. The leader is not removed or demoted, and it is moved only by force. It hands over leadership first, and its
//!    successor makes the change.
//! 5. Every request ends within its `wait_ms` plus 5 s, and nothing is begun for it afterwards. The caller is told that
//!    there is no leader only if nothing was begun.
//! 6. A leader returns a refusal only if a quorum still follows it, in the same term, after it has decided.

mod change;
mod finish;
mod handover;
mod healthy;
mod join;
mod newcomer;
mod plan;
mod preference;
mod promotion;
mod replace;
mod request;
mod upgrade;

use std::sync::Arc;

use tokio::sync::Mutex;

use crate::cluster::node::Node;
use crate::locks::leader::LocalLeader;
use crate::locks::requests::Requests;

pub(crate) struct Members {
    node: Arc<Node>,
    leader: Arc<LocalLeader>,
    requests: Arc<Requests>,
    /// The lock that is held during a change or an upgrade, because openraft takes one membership change at a time.
    turn: Arc<Mutex<()>>,
}

impl Members {
    pub(crate) fn new(node: Arc<Node>, leader: Arc<LocalLeader>, requests: Arc<Requests>) -> Self {
        Self { node, leader, requests, turn: Arc::default() }
    }
}
