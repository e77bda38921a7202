//! Locks for Redis clients: each key is a hold.
//!
//! `connection` serves a client, `resp` reads and writes its bytes, and `session` has its commands. Those about keys are
//! evaluated on a `draft`, scripts by `lua` on the threads of `scripts`, and `rounds` has the leader confirm the result.

mod connection;
mod draft;
mod failure;
mod lua;
mod pattern;
mod resp;
mod scripts;
mod session;
mod swap;

pub(crate) use connection::Redis;
