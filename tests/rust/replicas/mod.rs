//! Nodes in one process, over real sockets and real files.
//!
//! These tests read or set the private state of a replica, which no process shows.

mod cluster;
mod lineages;
mod snapshots;
mod upgrades;
mod voters;
