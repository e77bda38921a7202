//! What clients reach of a node: HTTP, and the protocol of Redis.
//!
//! [`serve`] accepts connections (`serve`, `socket`), drives each under its timeouts (`connection`), passes requests through one
//! service (`service`: adds headers, metrics, the log line) and the checks of their route (`access`: refuses pages of other
//! sites, and asks the `gate` about keys) to the handlers (`locks`, `batch`, `terraform`, `watch`, `jobs`, `cluster`,
//! `members`, `upgrade`, `keys`, `health`, `page`). Each of these files adds its calls to `calls`, with what they say of
//! themselves in `GET /openapi.json`. `redis` serves its own connections, behind the same gate.
//!
//! This crate is internal to the `lockstead` program. Its public names stay, but its types may gain fields and variants.
//!
//! Invariants:
//! 1. What a node answered to a submitted request is turned into bytes and handed to the connection without an await in
//!    between: the time left of a hold is that of its writing.
//! 2. A client that leaves drops the future of its request, which withdraws a waiter. What would change something is
//!    not begun, nor gone on with, once its client has left.
//! 3. Every route says what its caller needs, and `calls` wraps it in its checks as it is added.
//! 4. No token, owner or secret of a key reaches a log line of this crate or a metric's label. Lines of what operators did name keys,
//!    and the locks that they broke, with the reason.

mod config;
mod gate;
mod http;
mod jobs;
mod metrics;
mod net;
mod node;
mod outcome;
mod redis;
mod refused;
mod serve;

pub use config::ServerConfig;
pub use http::serve_while_starting;
pub use jobs::timetable;
pub use metrics::LogLines;
pub use node::{Admin, Locks, Node};
pub use serve::{serve, serve_with_redis, spawn, spawn_with_redis};
