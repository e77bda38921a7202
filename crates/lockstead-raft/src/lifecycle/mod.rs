//! The beginning of a lineage: from nothing, from a backup, or from one survivor.

mod backup;
mod found;
mod lineage;
mod recover;

pub use backup::{Backup, BackupError, BackupMember};
pub(crate) use found::Founder;
pub use found::RestoreError;
pub use lineage::{Begun, LineageError, NewLineage};
pub use recover::{RecoverError, Recovered, recover};
