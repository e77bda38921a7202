//! Traffic between the nodes of a cluster: one port, three purposes.
//!
//! A connection is TCP with length-delimited frames ([`frame`]). It opens with a hello each way ([`hello`],
//! [`starts`]), which checks who both ends are, and then serves one purpose to its end: calls of Raft ([`network`],
//! [`server`]), all other calls between members ([`calls`]: asked by [`link`] and [`call_client`], answered
//! by [`call_server`]), or one call to join.
//!
//! Invariants:
//! 1. Nothing but the hello is read from or written to a node whose identity was not checked.
//! 2. No vote and no pre-vote is granted while [`server::RaftPort::may_vote`] is false.
//! 3. No call reaches Raft in another name than that of the hello, or with entries or a snapshot that this node could
//!    not apply.
//! 4. An answer is only ever matched to the call that it answers: a connection on which a call was given up is closed
//!    (Raft) or matches by number (all others).
//! 5. A fresh grant that reaches nobody is given back by the node that knows so: by the leader before it is handed to
//!    the socket, by the forwarding node after.

mod call_client;
mod call_server;
mod calls;
mod dial;
mod formats;
mod frame;
mod hello;
mod link;
mod network;
mod server;
mod starts;
mod wire;

#[cfg(test)]
mod fakes;
#[cfg(test)]
mod golden_tests;

pub use calls::ScriptCall;
pub(crate) use calls::{
    EligibilityReport, NoDecision, PeerAnswer, PeerCall, PeerService, PriorityReport, ProgressReport, Restated,
    StatusReport,
};
pub(crate) use dial::{DialError, DialEvent, Dialer, Found, PeerVerdict};
pub(crate) use formats::Request;
pub(crate) use hello::{Advertised, NodeCard, RefusedWhy};
pub(crate) use link::CallLinks;
pub(crate) use network::{Pause, PeerNetworkFactory};
pub(crate) use server::{PeerServer, RaftPort};
pub(crate) use starts::{Position, lock};
pub(crate) use wire::VoteCall;

pub(crate) use call_client::LinkError;
