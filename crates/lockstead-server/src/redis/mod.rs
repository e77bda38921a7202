//! The Redis server, for lock libraries that were written for Redis. Each key is a hold.
//!
//! A command about keys, a script or a transaction is a piece of `work`. It runs on a `draft` of its keys, and then the
//! leader is asked to confirm the result with a swap.
//!
//! | files | job |
//! |---|---|
//! | `connection.rs`, `input.rs`, `resp.rs` | the socket and the protocol |
//! | `session.rs`, `command.rs`, `transaction.rs`, `listing.rs` | the state of a connection, and its commands |
//! | `subscriptions.rs`, `channels.rs`, `changes.rs` | messages that a lock is free |
//! | `work.rs`, `draft.rs`, `key.rs`, `key_commands.rs`, `origin.rs` | the effect of a command on its keys |
//! | `scripts.rs`, `script_sharing.rs`, `lua/` | scripts |
//! | `decide.rs`, `renewal.rs`, `leader.rs` | swaps |
//! | `budgets.rs` | the limits that all connections share |
//! | `failure.rs`, `refusal_log.rs` | errors |

#[cfg(test)]
mod budget_tests;
mod budgets;
mod changes;
mod channels;
mod command;
mod connection;
mod decide;
mod draft;
mod failure;
mod input;
mod key;
mod key_commands;
mod leader;
mod listing;
mod lua;
mod origin;
mod pattern;
mod refusal_log;
mod renewal;
mod resp;
mod script_sharing;
mod scripts;
mod session;
mod subscriptions;
mod transaction;
mod work;

pub(crate) use connection::Redis;
pub use leader::settle_swap;
