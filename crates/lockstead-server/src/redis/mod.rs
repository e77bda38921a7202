//! The Redis server, for lock libraries that were written for Redis. Each key is a hold.
//!
//! `connection` serves a client, `resp` reads and writes the protocol, and `session` dispatches the commands. A command
//! about keys runs on a `draft`, and so does a script (`lua`, on the threads of `scripts`). Then `swap` asks the leader
//! to confirm the result. `failure` has the error replies, and `origin` the labels that name a client.

mod connection;
mod draft;
mod failure;
mod lua;
mod origin;
mod pattern;
mod resp;
mod scripts;
mod session;
mod swap;

pub(crate) use connection::Redis;
