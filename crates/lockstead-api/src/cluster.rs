//! What a node says of its cluster and of itself.

use std::collections::BTreeMap;

use lockstead_core::NodeId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::membership::MembershipId;

/// The cluster as the answering node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ClusterAnswer {
    /// The id of the cluster, 32 hex digits; null before the node belongs to one.
    pub cluster_id: Option<String>,
    /// The answering node.
    pub node_id: NodeId,
    /// Where the other nodes reach this node, `host:port`.
    pub peer: String,
    /// While the answering node waits for the cluster to be created: the node that it expects to create the cluster.
    /// Otherwise null.
    pub founder: Option<NodeId>,
    /// The leader's ID, if this node has heard of that leader in the last 2 s. If twice the election timeout is longer
    /// than 2 s, that time applies instead.
    pub leader: Option<NodeId>,
    /// The Raft term of this node.
    pub term: u64,
    /// The last index of this node's Raft log.
    pub last_log: u64,
    /// The last log index that this node knows to be committed.
    pub committed: u64,
    /// The last log index that this node has applied.
    pub applied: u64,
    /// The cluster's own clock, by which locks expire, in milliseconds. The value is that of the last log entry that
    /// this node has applied.
    pub lease_ms: u64,
    /// How many more voters may fail before the quorum is lost. Unhealthy voters count as already failed.
    pub failures_tolerated: u64,
    /// This node's newest snapshot.
    pub snapshot: Option<SnapshotBody>,
    /// The part of the Raft log that this node still stores.
    pub tail: TailBody,
    /// How many locks are held, those in `cooldowns` included. A lock counts once for each holder.
    pub live_records: u64,
    /// How many locks have expired or were broken, but can't be granted again yet because the old holder may still be
    /// working.
    pub cooldowns: u64,
    /// How many requests wait for locks. Only the leader knows it.
    pub waiting: Option<u64>,
    /// The longest current wait for a lock, in milliseconds, ignoring waiters with the label `standby=true`. It is 0 if
    /// all waiters have that label, and null if nobody waits.
    pub longest_wait_ms: Option<u64>,
    /// After a restore or recovery: how much longer the cluster refuses to grant locks, in milliseconds. The time
    /// counts down only while there is a leader. 0 means that locks are granted.
    pub hold_off_ms: u64,
    /// While a new cluster forms: the number of its initial nodes. No locks are granted until more than half of them
    /// are voters. From then on, the value is 0.
    pub founders: u64,
    /// What the data directory occupies, in bytes, measured every few seconds.
    pub disk_bytes: u64,
    /// The version of the member list, as in the header `etag`. Null until the node has a member list.
    pub membership: Option<MembershipId>,
    /// The members.
    pub members: Vec<MemberBody>,
    /// True if the answering node has no data yet, and was started to create a cluster.
    pub bootstrapping: bool,
    /// The network, disk and wall clock of each member. Values that are not known are null.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vitals: Vec<MemberVitals>,
    /// The members that are not healthy, each with the cause. Absent if all are healthy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unhealthy: Vec<UnhealthyMember>,
    /// The ids of the members that reuse an address of a removed member. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub successors: Vec<u64>,
    /// The addresses in the answering node's `--join` that belong to other clusters, each with that cluster's id. Absent
    /// if there are none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub other_clusters: BTreeMap<String, String>,
    /// Absent unless the answering node is overloaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overload: Option<Overload>,
    /// The percentage of this leader's capacity that was spent on renewals in the last 30 seconds. Absent if it is
    /// below 70.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewal_load_percent: Option<u64>,
    /// Problems that the answering node sees coming, such as a certificate that expires soon. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// A snapshot on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct SnapshotBody {
    /// The snapshot replaces the log up to this index.
    pub index: u64,
    /// The log index at which the snapshot was taken. A node that loads the snapshot serves nothing until it has
    /// replayed the log up to this index.
    pub built_at: u64,
    /// The snapshot's size in bytes.
    pub bytes: u64,
}

impl SnapshotBody {
    /// A snapshot with these figures.
    #[must_use]
    pub fn new(index: u64, built_at: u64, bytes: u64) -> Self {
        Self { index, built_at, bytes }
    }
}

/// The snapshot that was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SnapshotAnswer {
    /// The snapshot replaces the log up to this index.
    pub index: u64,
    /// The log index at which the snapshot was taken.
    pub built_at: u64,
    /// The last log index that was deleted; 0 if nothing ever was. It is lower than `index` while a follower still
    /// needs the entries between the two indexes.
    pub purged_to: u64,
    /// The snapshot's size in bytes.
    pub bytes: u64,
}

impl SnapshotAnswer {
    /// This snapshot, after which the log was deleted up to `purged_to`.
    #[must_use]
    pub fn new(SnapshotBody { index, built_at, bytes }: SnapshotBody, purged_to: u64) -> Self {
        Self { index, built_at, purged_to, bytes }
    }
}

/// The log that a node keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct TailBody {
    /// The number of stored log entries.
    pub entries: u64,
    /// The size of the stored log entries in bytes.
    pub bytes: u64,
}

impl TailBody {
    /// This many entries, of this size.
    #[must_use]
    pub fn new(entries: u64, bytes: u64) -> Self {
        Self { entries, bytes }
    }
}

/// What a member does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
#[non_exhaustive]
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
#[non_exhaustive]
pub struct MemberBody {
    /// The member's ID.
    pub id: NodeId,
    /// The member's Raft role.
    pub role: MemberRole,
    /// Where clients reach the member, `host:port`.
    pub api: String,
    /// Where the other nodes reach the member, `host:port`.
    pub peer: String,
    /// The id of the member's data directory, 16 hex digits.
    pub incarnation: String,
    /// The version that the member runs.
    pub version: String,
    /// How many times the member has been started.
    pub starts: u64,
    /// Whether the member responds to the node that you asked. Null for a new member.
    pub reachable: Option<bool>,
    /// How long ago the member last responded, in milliseconds.
    pub last_contact_ms: Option<u64>,
    /// The last log index known to be stored on the member. Only the leader reports this.
    pub matched: Option<u64>,
    /// How many log entries the member lacks. Only the leader reports this, and only if the member has answered it since
    /// its election.
    pub lag: Option<u64>,
}

impl MemberBody {
    /// A member of which only the role and the addresses are known.
    #[must_use]
    pub fn new(id: NodeId, role: MemberRole, api: String, peer: String) -> Self {
        Self {
            id,
            role,
            api,
            peer,
            incarnation: String::new(),
            version: String::new(),
            starts: 0,
            reachable: None,
            last_contact_ms: None,
            matched: None,
            lag: None,
        }
    }
}

/// Whether a node is alive, or ready to serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct HealthAnswer {
    /// `live`, `ready` or `not_ready`.
    pub status: String,
    /// Why the node is not ready, in one word.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// A human-readable explanation of `reason`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl HealthAnswer {
    /// The process answers.
    #[must_use]
    pub fn live() -> Self {
        Self { status: "live".to_owned(), reason: None, message: None }
    }

    /// The node serves.
    #[must_use]
    pub fn ready() -> Self {
        Self { status: "ready".to_owned(), reason: None, message: None }
    }

    /// The node doesn't serve, for this reason.
    #[must_use]
    pub fn not_ready(reason: &str, message: String) -> Self {
        Self { status: "not_ready".to_owned(), reason: Some(reason.to_owned()), message: Some(message) }
    }
}

/// A member's network, disk and wall clock. A value is null if it is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct MemberVitals {
    /// The member's ID.
    pub id: NodeId,
    /// Whether the member has answered the leader lately.
    pub answers_leader: Option<bool>,
    /// The round-trip time from the answering node to the member, in microseconds: the median of the last five.
    pub round_trip_us: Option<u64>,
    /// How long the member takes to sync its log to disk, in microseconds: the median of the last five syncs.
    pub sync_us: Option<u64>,
    /// How far the member's wall clock is ahead of the voters' median, in milliseconds; negative if it is behind.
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
    /// The member's ID.
    pub id: NodeId,
    /// The cause in one word: `silent`, `refused`, `disk`, `catching_up`, `behind`, `no_commit` or `link`. Later
    /// versions may add values.
    pub reason: String,
    /// A human-readable explanation of `reason`.
    pub message: String,
}

impl UnhealthyMember {
    /// A member with the cause of its bad health.
    #[must_use]
    pub fn new(id: NodeId, reason: String, message: String) -> Self {
        Self { id, reason, message }
    }
}

/// The state of an overloaded node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct Overload {
    /// How long requests queue at this node, in milliseconds. In each of the last three seconds, some request queued
    /// for at least this long. The time of three disk syncs on the leader is normal, and has been subtracted. Acquires
    /// that may wait for a lock don't count.
    pub queue_delay_ms: u64,
    /// How much of the node's limit on waiters and watches is in use, in percent. One API key may use half of that
    /// limit. If a key has used a higher percentage of its half, that percentage is shown instead.
    pub waiting_room_percent: u64,
    /// If requests are queueing: up to three clients that sent the most requests in the last second.
    pub busiest: Vec<BusySender>,
    /// If the node is near its limit on waiters and watches: up to three clients that use the most of that limit.
    pub most_waiting: Vec<WaitingSender>,
}

impl Overload {
    /// An overload with these figures and senders.
    #[must_use]
    pub fn new(
        queue_delay_ms: u64,
        waiting_room_percent: u64,
        busiest: Vec<BusySender>,
        most_waiting: Vec<WaitingSender>,
    ) -> Self {
        Self { queue_delay_ms, waiting_room_percent, busiest, most_waiting }
    }
}

/// A client that has many waiters and watches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct WaitingSender {
    /// The client's IP address, or the proxy's if the client is behind a proxy.
    pub address: String,
    /// The name of the client's API key; null without one.
    pub key: Option<String>,
    /// How many waiters, watches and subscriptions the client has.
    pub places: u64,
}

impl WaitingSender {
    /// A client with this many places.
    #[must_use]
    pub fn new(address: String, key: Option<String>, places: u64) -> Self {
        Self { address, key, places }
    }
}

/// A client that sends many requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct BusySender {
    /// The client's IP address, or the proxy's if the client is behind a proxy.
    pub address: String,
    /// The name of the client's API key; null without one.
    pub key: Option<String>,
    /// The client's request rate. Each operation of a batch counts as a request, and so does each new connection.
    pub requests_per_second: u64,
}

impl BusySender {
    /// A client with this request rate.
    #[must_use]
    pub fn new(address: String, key: Option<String>, requests_per_second: u64) -> Self {
        Self { address, key, requests_per_second }
    }
}

/// Something that works now, but needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct Warning {
    /// The subject of the warning: `limit`, `certificate`, `key`, `upgrade` or `pause`. Later versions may add values.
    pub about: String,
    /// The answering node, or null if the warning concerns the whole cluster.
    pub node: Option<NodeId>,
    /// A human-readable explanation of the cause and of what to do.
    pub message: String,
}

impl Warning {
    /// A warning about one node, or with `None` about the cluster.
    #[must_use]
    pub fn new(about: &str, node: Option<NodeId>, message: String) -> Self {
        Self { about: about.to_owned(), node, message }
    }
}
