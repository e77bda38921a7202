//! What a node says of its cluster and of itself.

use lockstead_core::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::members::MembershipId;

/// The cluster as the answering node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterAnswer {
    /// The id of the cluster, 32 hex digits; null before the node belongs to one.
    pub cluster_id: Option<String>,
    /// The answering node.
    pub node_id: NodeId,
    /// Where the other nodes reach it, `host:port`.
    pub peer: String,
    /// Which node should create the cluster, as this node sees it; null unless it waits for that.
    pub founder: Option<NodeId>,
    /// The leader, if this node has heard of it within 2 s, or twice the election timeout if that is longer.
    pub leader: Option<NodeId>,
    /// The term of this node.
    pub term: u64,
    /// The last index of its log.
    pub last_log: u64,
    /// The last index that it knows to be committed.
    pub committed: u64,
    /// The last index that it has applied.
    pub applied: u64,
    /// The clock of the locks, in milliseconds, as far as this node has applied it.
    pub lease_ms: u64,
    /// How many more voters may fail before the quorum is lost. Those that are not healthy count as failed.
    pub failures_tolerated: u64,
    /// Its newest snapshot.
    pub snapshot: Option<SnapshotBody>,
    /// The log that it keeps.
    pub tail: TailBody,
    /// How many locks are held, those in `cooldowns` included. A lock counts once for each holder.
    pub live_records: u64,
    /// How many locks are not held any more, and not free yet.
    pub cooldowns: u64,
    /// How many requests wait for locks. Only the leader knows it.
    pub waiting: Option<u64>,
    /// How long the first of them that is no standby has waited, in milliseconds: 0 if all are standbys, and null
    /// if nobody waits.
    pub longest_wait_ms: Option<u64>,
    /// For how long no locks are granted after a restore or recovery, in milliseconds in which there is a leader. 0
    /// means that locks are granted.
    pub hold_off_ms: u64,
    /// How many nodes create the cluster together. No locks are granted until more than half of them vote; then this is
    /// 0.
    pub founders: u64,
    /// What the data directory occupies, in bytes, measured every few seconds.
    pub disk_bytes: u64,
    /// The membership, as in the header `etag`; null before the node knows one.
    pub membership: Option<MembershipId>,
    /// The members.
    pub members: Vec<MemberBody>,
}

/// A snapshot on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct SnapshotBody {
    /// The log index up to which it stands for the log.
    pub index: u64,
    /// The log index at which it was taken. Until a node has read the log up to there, it serves nothing.
    pub built_at: u64,
    /// Its size.
    pub bytes: u64,
}

/// The snapshot that was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotAnswer {
    /// The log index up to which it stands for the log.
    pub index: u64,
    /// The log index at which it was taken.
    pub built_at: u64,
    /// The last log index that was deleted; 0 if nothing ever was. It is behind `index` while a follower still needs
    /// what lies between.
    pub purged_to: u64,
    /// Its size.
    pub bytes: u64,
}

/// The log that a node keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct TailBody {
    /// How many entries.
    pub entries: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// What a member does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum MemberRole {
    /// It leads.
    Leader,
    /// It votes.
    Follower,
    /// It doesn't vote.
    Learner,
}

/// A member, as the answering node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberBody {
    /// Its id.
    pub id: NodeId,
    /// What it does.
    pub role: MemberRole,
    /// Where clients reach it, `host:port`.
    pub api: String,
    /// Where the other nodes reach it, `host:port`.
    pub peer: String,
    /// The id of its data directory, 16 hex digits.
    pub incarnation: String,
    /// The version that it runs.
    pub version: String,
    /// How often it was started.
    pub starts: u64,
    /// It answers the answering node. Null for a member that is new.
    pub reachable: Option<bool>,
    /// How long ago it answered last, in milliseconds.
    pub last_contact_ms: Option<u64>,
    /// The last log index known to be on it. Only the leader knows it.
    pub matched: Option<u64>,
    /// How many log entries it lacks. Only the leader knows it.
    pub lag: Option<u64>,
}

/// Whether a node is alive, or ready to serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HealthAnswer {
    /// `live`, `ready` or `not_ready`.
    pub status: String,
    /// Why it is not ready, in one word.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The same, for people.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// A member's network, disk and wall clock. A value is null if it is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct MemberVitals {
    /// Its id.
    pub id: NodeId,
    /// Whether it has answered the leader lately.
    pub answers_leader: Option<bool>,
    /// The round trip to it from the answering node, in microseconds: the median of the last five.
    pub round_trip_us: Option<u64>,
    /// The time of a sync of its log, in microseconds: the median of the last five.
    pub sync_us: Option<u64>,
    /// How far its wall clock is ahead of the voters' median, in milliseconds; negative if it is behind.
    pub clock_skew_ms: Option<i64>,
}

impl MemberVitals {
    /// A member of which nothing is known.
    #[must_use]
    pub fn new(id: NodeId) -> Self {
        Self { id, answers_leader: None, round_trip_us: None, sync_us: None, clock_skew_ms: None }
    }
}

/// A member that the cluster can't count on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct UnhealthyMember {
    /// Its id.
    pub id: NodeId,
    /// The cause in one word: `silent`, `refused`, `disk`, `catching_up`, `behind`, `no_commit` or `link`. More may come.
    pub reason: String,
    /// The same, for people.
    pub message: String,
}

impl UnhealthyMember {
    /// A member with the cause of its bad health.
    #[must_use]
    pub fn new(id: NodeId, reason: String, message: String) -> Self {
        Self { id, reason, message }
    }
}
