//! The beginning of a lineage: from nothing, from a backup, or from one survivor.
//!
//! - `found` founds a cluster on a running empty node, from nothing or from a backup.
//! - `recover` turns a stopped survivor into a cluster of its own.
//! - `lineage` computes the residue with which both begin, and keeps fencing tokens rising across lineages.
//! - `backup` takes a backup, and defines its file format.

mod backup;
mod found;
mod lineage;
mod recover;

pub use backup::{Backup, BackupError, BackupMember};
pub(crate) use found::Founder;
pub use found::RestoreError;
pub use lineage::{Begun, LineageError, NewLineage};
pub(crate) use recover::recover_on;
pub use recover::{RecoverError, Recovered, recover};
