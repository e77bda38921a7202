//! A node's storage: the log in sled with a journal in front of it, and snapshots in files.
//!
//! Invariants:
//! 1. Nothing is reported durable before the journal's sync has returned ([`disk::writer`]). sled is filled afterwards
//!    ([`disk::filler`]).
//! 2. A failed write, insert, flush or sync is final: it is reported once, and no sync follows it.
//! 3. On disk the log is contiguous from `last_purged + 1`, or from 0 if nothing was purged.
//! 4. A snapshot holds no lock, token or owner, only the residue ([`snapshot`]).

use lockstead_core::record::BATCH_HEADER_BYTES;

mod appended;
mod backend;
mod change;
mod codec;
mod disk;
mod first;
mod log_store;
mod machine;
mod seal;
mod snapshot;
mod tail;
#[cfg(test)]
mod tests;
mod unsynced;

pub(crate) use appended::Appended;
pub(crate) use backend::{LogBackend, LogStorage, OnFault, Op as LogOp, Queued};
pub(crate) use codec::entry_bytes;
pub(crate) use disk::DiskLog;
pub(crate) use disk::journal::{Layout, Medium};
pub(crate) use disk::sled_file::Disk;
pub(crate) use first::{first_snapshot, write_first_snapshot};
pub(crate) use log_store::LogStore;
pub(crate) use machine::{Machine, StateMachine, check_entries, check_snapshot};
pub(crate) use seal::Seal;
pub(crate) use tail::Tail;

/// The bytes that an entry takes in the log in addition to its records.
pub(crate) const ENTRY_EXTRA_BYTES: u64 = (codec::HEAD_BYTES + BATCH_HEADER_BYTES) as u64;
