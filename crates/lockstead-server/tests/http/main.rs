//! The HTTP interface over real loopback sockets, on a stand-in for a node.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod answers;
mod batches;
mod browsers;
mod connections;
mod descriptors;
mod fake_node;
mod limits;
mod members;
mod observing;
mod operators;
mod overload;
mod reference;
mod requests;
#[path = "../../../../tests/rust/harness/rerun.rs"]
mod rerun;
mod streams;
mod timeouts;
mod waiting;
mod wire;
