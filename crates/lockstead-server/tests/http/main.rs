//! The HTTP interface over real loopback sockets, on a stand-in for a node.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod answers;
mod batches;
mod browsers;
mod connections;
mod fake_node;
mod limits;
mod members;
mod observing;
mod operators;
mod overload;
mod reference;
mod requests;
mod streams;
mod timeouts;
mod waiting;
mod wire;
