//! Nodes in one process, over real sockets and real files.

mod cluster;
mod leadership;
mod lineages;
mod links;
mod memory_host;
mod requests;
mod snapshots;
mod upgrades;
mod vitals;
