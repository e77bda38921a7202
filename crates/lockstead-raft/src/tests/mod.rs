//! Nodes in one process, over real sockets and real files.

mod cluster;
mod lineages;
mod links;
mod snapshots;
mod upgrades;
mod voters;
