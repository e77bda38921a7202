//! The work of operators: members and handovers, snapshots, the saved history, founding, backups and recovery.

pub(crate) mod archive;
pub(crate) mod lifecycle;
pub(crate) mod members;
pub(crate) mod snapshots;
