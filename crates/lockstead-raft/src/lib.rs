//! Consensus under the lock table: the only crate that names openraft or sled.
//!
//! This crate is internal to the `lockstead` program. Its public names stay, but its types may gain fields and variants.
//! Its log targets stay too, so each file that logs names its target in a constant.

mod archive;
mod bugs;
mod compat;
mod config;
mod consensus;
mod error;
mod feed;
mod health;
mod host;
mod identity;
mod leader;
mod lifecycle;
mod members;
mod metrics;
#[cfg(test)]
#[path = "../../../tests/rust/harness/mutations.rs"]
mod mutations;
mod node;
mod peer;
mod replica;
mod requests;
mod scripts;
#[doc(hidden)]
pub mod sim;
mod snapshots;
mod store;
mod tls;
mod types;
mod vitals;

pub use compat::{
    AddressKind, BootstrapError, ClusterView, MemberChange, MemberError, MemberRefusal, MemberReply, MemberRequest,
    MemberView, MembershipId, SnapshotTaken, SnapshotView, ToGo,
};
pub use config::{JoinAs, LEADER_PRIORITY_DEFAULT, ReplicaConfig};
pub use error::{JoinError, NotReady, OpenError, StopReason, SubmitError};
pub use feed::{Cursor, Feed, HistoryView, Seen};
pub use host::wall_time;
pub use identity::has_node;
pub use lifecycle::{
    Backup, BackupError, BackupMember, Begun, LineageError, NewLineage, RecoverError, Recovered, RestoreError, recover,
};
pub use metrics::LeaderWork;
pub use node::LeaderView;
pub use peer::ScriptCall;
pub use replica::Replica;
pub use requests::{Reply, Undelivered};
pub use snapshots::SnapshotError;
pub use tls::{ADMIN_NAME, CertificateInfo, Expiry, NODE_NAME, Role, Tls, TlsError, certificates_in, expiry_of};
pub use types::Member;
