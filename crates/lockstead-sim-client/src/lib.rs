//! The source of `lockstead-client`, built a second time with another `host` folder, for `lockstead-sim`.
//!
//! So the simulator runs the client's own code, while the published crate has no hook for it.

// The tests in the client's files need the real host.
#![cfg(not(test))]
#![expect(dead_code, unreachable_pub, reason = "the simulator makes only some of the client's calls")]

mod host;

#[path = "../../lockstead-client/src/acquire/mod.rs"]
mod acquire;
#[path = "../../lockstead-client/src/calls/mod.rs"]
mod calls;
#[path = "../../lockstead-client/src/guards/mod.rs"]
mod guards;
#[path = "../../lockstead-client/src/http/mod.rs"]
mod http;
#[path = "../../lockstead-client/src/route.rs"]
mod route;
#[path = "../../lockstead-client/src/tokens/mod.rs"]
mod tokens;
#[path = "../../lockstead-client/src/tries/mod.rs"]
mod tries;
#[path = "../../lockstead-client/src/types/mod.rs"]
mod types;

pub use calls::client::{Client, ClientConfig};
pub use calls::lock::Lock;
pub use guards::guard::Guard;
pub use host::connect::Socket;
pub use host::endpoint::Endpoint;
pub use host::process::{Machine, Process};
pub use tokens::standing::LostReason;
pub use types::error::{AcquireError, CallError, ReleaseError, RenewError};
pub use types::lease::Lease;
