//! Consensus under the lock table: the only crate that names openraft or sled.
//!
//! This crate is internal to the `lockstead` program. Its public names stay, but its types may gain fields and variants.

mod backup;
mod bug;
mod cluster_time;
mod compaction;
mod compaction_metrics;
mod compat;
mod complaints;
mod config;
mod contact;
mod election;
mod error;
mod feed;
mod files;
mod found;
mod host;
mod identity;
mod leader;
mod lineage;
mod may_vote;
mod members;
mod metrics;
#[cfg(test)]
#[path = "../../../tests/harness/mutations.rs"]
mod mutations;
mod peer;
mod pulse;
mod raft;
mod read;
mod recover;
mod replica;
mod route;
mod service;
mod snapshot_now;
mod start;
mod status;
mod store;
#[cfg(test)]
mod tests;
mod timing;
mod tls;
mod types;
mod undelivered;
mod vitals;

pub use backup::{Backup, BackupError, BackupMember};
pub use compat::{
    AddressKind, BootstrapError, ClusterView, MemberChange, MemberError, MemberRefusal, MemberReply, MemberRequest,
    MemberView, MembershipId, SnapshotTaken, SnapshotView, ToGo,
};
pub use config::{JoinAs, ReplicaConfig};
pub use error::{JoinError, NotReady, OpenError, StopReason, SubmitError};
pub use feed::{Cursor, Feed, Seen};
pub use found::RestoreError;
pub use host::wall_time;
pub use identity::has_node;
pub use leader::queue::Reply;
pub use lineage::{Begun, LineageError, NewLineage};
pub use recover::{RecoverError, Recovered, recover};
pub use replica::Replica;
pub use snapshot_now::SnapshotError;
pub use status::LeaderView;
pub use tls::{ADMIN_NAME, CertificateInfo, Expiry, NODE_NAME, Role, Tls, TlsError, certificates_in, expiry_of};
pub use types::Member;
pub use undelivered::Undelivered;
