//! The public API of the libraries.

mod api;
mod blocking;
mod client;
mod flock;
