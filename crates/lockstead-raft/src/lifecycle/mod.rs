//! The beginning of a cluster: from nothing, from a backup, or from one survivor.

pub(crate) mod backup;
pub(crate) mod found;
pub(crate) mod lineage;
pub(crate) mod recover;
