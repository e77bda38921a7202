//! The source of `lockstead-client`, built a second time with another `platform` folder, for `lockstead-sim`.
//!
//! So the simulator runs the client's own code, while the published crate has no hook for it.

// The tests in the client's files need the real host.
#![cfg(not(test))]
#![expect(dead_code, unreachable_pub, reason = "the simulator makes only some of the client's calls")]

mod platform;

#[path = "../../lockstead-client/src/acquire/mod.rs"]
mod acquire;
#[path = "../../lockstead-client/src/admission/mod.rs"]
mod admission;
#[path = "../../lockstead-client/src/calls/mod.rs"]
mod calls;
#[path = "../../lockstead-client/src/cleanup/mod.rs"]
mod cleanup;
#[path = "../../lockstead-client/src/guard/mod.rs"]
mod guard;
#[path = "../../lockstead-client/src/protocol/mod.rs"]
mod protocol;
#[path = "../../lockstead-client/src/registry/mod.rs"]
mod registry;
#[path = "../../lockstead-client/src/renewer/mod.rs"]
mod renewer;
#[path = "../../lockstead-client/src/retry/mod.rs"]
mod retry;
#[path = "../../lockstead-client/src/route.rs"]
mod route;
#[path = "../../lockstead-client/src/transport/mod.rs"]
mod transport;

pub use calls::client::{Client, ClientConfig};
pub use calls::lock::Lock;
pub use guard::guard::Guard;
pub use platform::connect::Socket;
pub use platform::endpoint::Endpoint;
pub use platform::process::{Machine, Process};
pub use protocol::error::{AcquireError, CallError, ReleaseError, RenewError};
pub use protocol::lease::Lease;
pub use registry::status::LostReason;
