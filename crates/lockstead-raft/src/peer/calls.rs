//! What nodes ask each other beside the calls of Raft, and the node behind the peer port, which answers.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::future::Future;
use std::time::Duration;

use lockstead_api::{MemberAnswer, MemberRefusal, MemberRequest};
use lockstead_core::{
    Caller, ClusterId, GiveBack, Incarnation, Level, LockKey, NodeId, Op, Outcome, Waits, WallTime, v1,
};
use serde::{Deserialize, Serialize};

use super::hello::{Advertised, NodeCard};
use crate::types::Member;

/// What a node asks another. All but `Lock` and `Lock2` may be repeated without harm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerCall {
    /// Asks the leader to decide a request about a lock or a key, for somebody. Made by [`PeerCall::decide`].
    Lock(Caller, #[serde(with = "v1::Op")] Op),
    /// Asks the leader to change the membership, or who leads.
    Change(MemberRequest),
    /// Asks the leader to record what a member says of itself after a start.
    Record {
        /// Which member.
        node_id: NodeId,
        /// What it says.
        member: Member,
    },
    /// Asks the leader to log every live record once more.
    Restate,
    /// Asks a node whether it could lead.
    Fitness,
    /// Asks the leader up to where the log is committed.
    ReadPoint,
    /// Asks the leader who waits for what.
    Waits {
        /// The most locks shown.
        shown_max: usize,
    },
    /// Asks the leader to raise the cluster to this level.
    Raise(Level),
    /// Asks a node to mark its directory with this level.
    Mark(Level),
    /// Asks a node for its wall clock and its health.
    Vitals,
    /// As `Lock`, for a request of level 2.
    Lock2(Caller, Op),
}

impl PeerCall {
    /// Asks the leader to decide a request, in the oldest form that carries it whole.
    pub(crate) fn decide(by: Caller, op: Op) -> Self {
        if op.level() == Level::ONE { Self::Lock(by, op) } else { Self::Lock2(by, op) }
    }

    /// The level that the other node must have announced. It closes the whole link at a call that it does not know.
    pub(super) fn level(&self) -> Level {
        match self {
            Self::Lock(..)
            | Self::Change(_)
            | Self::Record { .. }
            | Self::Restate
            | Self::Fitness
            | Self::ReadPoint
            | Self::Waits { .. } => Level::ONE,
            Self::Raise(_) | Self::Mark(_) | Self::Vitals | Self::Lock2(..) => Level::TWO,
        }
    }

    /// The lock that is asked for.
    pub(super) fn lock(&self) -> Option<&LockKey> {
        if let Self::Lock(_, op) | Self::Lock2(_, op) = self { op.acquired_lock() } else { None }
    }
}

/// What a node answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerAnswer {
    /// A request about a lock was decided. Made by [`PeerAnswer::decided`].
    Decided {
        /// What became of it.
        #[serde(with = "v1::Outcome")]
        outcome: Outcome,
        /// How long the request lay with the answering node before the decision, in milliseconds.
        waited_ms: u64,
    },
    /// The membership, or who leads, is as it was to be.
    Changed(MemberAnswer),
    /// Nothing was changed.
    Refused(MemberRefusal),
    /// Leadership was handed over because of this change: ask whoever leads now.
    HandedOver,
    /// Every live record was logged once more.
    Restated(Restated),
    /// Whether the node could lead.
    Fitness(Fitness),
    /// The node does not lead; nothing was changed.
    NotLeader,
    /// No quorum answered this leader in time; nothing was changed.
    NoQuorum,
    /// It may or may not have taken effect.
    OutcomeUnknown,
    /// Too few of the founders vote; nothing was changed.
    Founding,
    /// Whoever has applied the log up to this index knows all that was committed before the question.
    ReadPoint {
        /// The log index.
        index: u64,
    },
    /// Who waits for what.
    Waits(Waits),
    /// The cluster is raised, or the directory is marked.
    AtLevel,
    /// The node's wall clock and health.
    Vitals(Vitals),
    /// As `Decided`, for an outcome of level 2. A cluster with an older node has none.
    Decided2 {
        /// What became of the request.
        outcome: Outcome,
        /// As in `Decided`.
        waited_ms: u64,
    },
}

impl PeerAnswer {
    /// Reports an outcome, in the oldest form that carries it whole.
    pub(crate) fn decided(outcome: Outcome, waited_ms: u64) -> Self {
        if outcome.level() == Level::ONE {
            Self::Decided { outcome, waited_ms }
        } else {
            Self::Decided2 { outcome, waited_ms }
        }
    }

    /// The give-back that this answer calls for if it reaches nobody.
    pub(super) fn give_back(&self, lock: Option<&LockKey>) -> Option<GiveBack> {
        if let Self::Decided { outcome, .. } | Self::Decided2 { outcome, .. } = self {
            outcome.give_back(lock?)
        } else {
            None
        }
    }
}

/// Up to where every live record was logged once more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Restated {
    /// No live record was stated last at or before this log index.
    pub(crate) upto: u64,
    /// On every node that has applied so far.
    pub(crate) applied: u64,
}

/// Whether a node could lead. (What `lockstead status` shows is in `status.rs`.)
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fitness {
    /// It has replayed enough of the log to serve reads from its table.
    pub(crate) complete: bool,
    /// It may vote and stand for election: a peer has accepted its start, and none doubts its identity.
    pub(crate) votes: bool,
}

/// A node's wall clock and health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vitals {
    /// Its own wall clock.
    pub(crate) wall: WallTime,
    /// The median of the voters' wall clocks, if it knows three or more.
    pub(crate) median: Option<WallTime>,
    /// The usual time of a sync of its log, if it has made one.
    pub(crate) sync_us: Option<u64>,
    /// If it leads, the members that don't answer it.
    pub(crate) missed: Option<BTreeSet<NodeId>>,
}

/// A call as it travels: borrowed by who sends it.
pub(super) type SentCall<'a> = Cow<'a, PeerCall>;

/// What the peer port needs of the node behind it.
pub(crate) trait PeerService: Clone + Send + Sync + 'static {
    /// Who this node is.
    fn card(&self) -> NodeCard;

    /// Where it wants to be reached.
    fn advertised(&self) -> Advertised;

    /// The lineage it belongs to; `None` before it has joined one.
    fn cluster(&self) -> Option<ClusterId>;

    /// Makes a lineage its own, durably: a member of it names this very data directory as a member.
    ///
    /// # Errors
    /// Why that is impossible; the connection is refused then.
    fn adopt_cluster(&self, cluster: ClusterId) -> Result<(), String>;

    /// The level that its directory is marked with. It works with no node that is too old for that level.
    fn marked(&self) -> Level;

    /// Raises that mark, durably.
    fn mark(&self, level: Level) -> impl Future<Output = Result<(), String>> + Send;

    /// What this node's own membership says of a node; `None` if it is no member.
    fn member(&self, node_id: NodeId) -> Option<Member>;

    /// Whether a node was a member and was removed, as far as this node has applied.
    fn is_retired(&self, node_id: NodeId) -> bool;

    /// A node of this lineage has called that this node's membership does not name. Must not block.
    fn called_by_unknown(&self, node_id: NodeId);

    /// A node of a lineage takes this empty node for one of its members, which had another data directory. Must not
    /// block.
    fn called_as_member(&self, cluster: ClusterId, incarnation: Incarnation);

    /// Whether this very process answers where the membership says that the node is.
    fn answers_as(&self, node_id: NodeId, process: u64) -> impl Future<Output = bool> + Send;

    /// Answers a call, in `time_left` at most.
    ///
    /// Dropping the future gives the call up: a request is withdrawn, and if its grant was already made but not yet
    /// returned by the future, the drop gives that grant back; a change that is not begun never is.
    fn answer(&self, call: PeerCall, time_left: Duration) -> impl Future<Output = PeerAnswer> + Send;

    /// Gives back a grant that reached nobody. Must not block.
    fn give_back(&self, give_back: GiveBack);

    /// Has the leader take in a new node that is reached there.
    fn take_in(&self, node_id: NodeId, at: Advertised) -> impl Future<Output = PeerAnswer> + Send;
}
