//! The tests of real nodes, and of the workspace's policy.
//!
//! They are one binary, because cargo runs test binaries in turn. Here, a test that waits leaves the CPU to all the
//! others, and the harness is compiled once.

#![cfg(test)]

mod cli;
mod cluster;
mod harness;
mod policy;
mod replicas;
