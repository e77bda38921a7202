//! The HTTP server: the API, Terraform's state locks and the web page. The handlers are in `routes`.
//!
//! A request takes this path:
//! 1. `connection` drives hyper under the connection's timeouts, and `observed` tracks the phase that it is in.
//! 2. `service` passes the request to the router that `router` has built. Afterwards it adds `leader_headers`, counts
//!    the response and logs it. A long response gets a `long_body`.
//! 3. `access` refuses web pages of other sites (`browser`), and asks the gate whether the caller may use the route.
//!    `expiry` says what is left to a JWT that has expired.
//! 4. The handler reads the `body`, asks the node, and makes its `response`.
//!
//! Handlers share one `state`. `streams` sends server-sent events, `scheduled` computes the period of an acquire with a
//! schedule, and `name_search` filters lists. `state_age` knows how old a backup may be. `starting` stands in for all of
//! this until the node has opened its data.

mod access;
mod body;
mod browser;
mod connection;
mod expiry;
mod leader_headers;
mod long_body;
mod losses;
mod name_search;
mod observed;
mod response;
mod router;
mod routes;
mod scheduled;
mod service;
mod starting;
mod state;
mod state_age;
mod streams;

pub(crate) use connection::{serve_connection, serve_requests};
pub(crate) use service::HttpService;
pub use starting::serve_while_starting;
