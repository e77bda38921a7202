//! The public API of `lockstead_api` in all releases. `freeze_api.py` appends to it. It only has to compile.

use lockstead_api::ACQUIRE_PATH;
use lockstead_api::AcquireAnswer;
use lockstead_api::AcquireBody;
use lockstead_api::AddMemberBody;
use lockstead_api::AddressKind;
use lockstead_api::AddressesBody;
use lockstead_api::BACKUP_PATH;
use lockstead_api::BREAK_PATH;
use lockstead_api::BreakAnswer;
use lockstead_api::BreakBody;
use lockstead_api::CHECK_PATH;
use lockstead_api::CLUSTER_HEADER;
use lockstead_api::CLUSTER_PATH;
use lockstead_api::CheckAnswer;
use lockstead_api::CheckQuery;
use lockstead_api::ClusterAnswer;
use lockstead_api::Consistency;
use lockstead_api::CooldownBody;
use lockstead_api::CooldownWhy;
use lockstead_api::DELAY_MS_MAX;
use lockstead_api::DEMOTE_PATH;
use lockstead_api::EndHoldOffBody;
use lockstead_api::ErrorBody;
use lockstead_api::ErrorCode;
use lockstead_api::ErrorDetail;
use lockstead_api::GET_PATH;
use lockstead_api::GetAnswer;
use lockstead_api::GetQuery;
use lockstead_api::HOLD_OFF_END_PATH;
use lockstead_api::HealthAnswer;
use lockstead_api::HolderBody;
use lockstead_api::KEY_MS_MAX;
use lockstead_api::KEY_PREFIX;
use lockstead_api::KEYS_PATH;
use lockstead_api::KeyAnswer;
use lockstead_api::KeyBody;
use lockstead_api::KeysAnswer;
use lockstead_api::LEADER_HEADER;
use lockstead_api::LEADER_PATH;
use lockstead_api::LIST_PATH;
use lockstead_api::LISTED_MAX;
use lockstead_api::LeaderBody;
use lockstead_api::ListAnswer;
use lockstead_api::ListQuery;
use lockstead_api::ListedLock;
use lockstead_api::LockMode;
use lockstead_api::MEMBER_PATH;
use lockstead_api::MEMBERS_PATH;
use lockstead_api::MemberAnswer;
use lockstead_api::MemberBody;
use lockstead_api::MemberChange;
use lockstead_api::MemberError;
use lockstead_api::MemberRefusal;
use lockstead_api::MemberRequest;
use lockstead_api::MemberRole;
use lockstead_api::MembershipId;
use lockstead_api::NEW_KEY_PATH;
use lockstead_api::NODE_ID_MAX;
use lockstead_api::NewKeyBody;
use lockstead_api::PROMOTE_PATH;
use lockstead_api::QUEUED_MS_MAX;
use lockstead_api::RELEASE_PATH;
use lockstead_api::RENEW_PATH;
use lockstead_api::REQUEST_GRACE_MS;
use lockstead_api::REVOKE_KEY_PATH;
use lockstead_api::ROTATE_KEY_PATH;
use lockstead_api::ReleaseAnswer;
use lockstead_api::ReleaseBody;
use lockstead_api::RenewAnswer;
use lockstead_api::RenewBody;
use lockstead_api::RevokeKeyBody;
use lockstead_api::RotateKeyBody;
use lockstead_api::SNAPSHOT_PATH;
use lockstead_api::Secret;
use lockstead_api::SnapshotAnswer;
use lockstead_api::SnapshotBody;
use lockstead_api::TailBody;
use lockstead_api::TermsBody;
use lockstead_api::ToGo;
use lockstead_api::WAIT_MS_MAX;
use lockstead_api::WAITING_PATH;
use lockstead_api::WaitedForBody;
use lockstead_api::WaiterBody;
use lockstead_api::WaitingAnswer;
use lockstead_api::WaitingQuery;
use lockstead_api::is_every_address;
use lockstead_api::key_hash;
use lockstead_api::key_hash_hex;
use lockstead_api::parse;
use lockstead_api::parse_if_match;
use lockstead_api::parse_member_id;
use lockstead_api::rfc3339;
use lockstead_core::Acquire;
use lockstead_core::Break;
use lockstead_core::Broken;
use lockstead_core::ClusterId;
use lockstead_core::Cooldown;
use lockstead_core::Denied;
use lockstead_core::Fence;
use lockstead_core::Grant;
use lockstead_core::HeldBy;
use lockstead_core::Hold;
use lockstead_core::HolderView;
use lockstead_core::KeyChange;
use lockstead_core::KeyHash;
use lockstead_core::KeyRefusal;
use lockstead_core::Keys;
use lockstead_core::LeaseTime;
use lockstead_core::Limited;
use lockstead_core::LockKey;
use lockstead_core::LockName;
use lockstead_core::LockView;
use lockstead_core::Mode;
use lockstead_core::NodeId;
use lockstead_core::Release;
use lockstead_core::Renew;
use lockstead_core::Renewal;
use lockstead_core::Target;
use lockstead_core::Token;
use lockstead_core::WaiterView;
use lockstead_core::Waits;
use lockstead_core::WallTime;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt;
use std::fmt::Debug;
use std::hash::Hash;
use std::str::FromStr;

fn added_in_4c4eb8b() {
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<ClusterAnswer>();
    }
    let _ = |cluster_id: Option<String>,
             node_id: NodeId,
             peer: String,
             founder: Option<NodeId>,
             leader: Option<NodeId>,
             term: u64,
             last_log: u64,
             committed: u64,
             applied: u64,
             lease_ms: u64,
             failures_tolerated: u64,
             snapshot: Option<SnapshotBody>,
             tail: TailBody,
             live_records: u64,
             cooldowns: u64,
             waiting: Option<u64>,
             longest_wait_ms: Option<u64>,
             hold_off_ms: u64,
             founders: u64,
             disk_bytes: u64,
             membership: Option<MembershipId>,
             members: Vec<MemberBody>| ClusterAnswer {
        cluster_id,
        node_id,
        peer,
        founder,
        leader,
        term,
        last_log,
        committed,
        applied,
        lease_ms,
        failures_tolerated,
        snapshot,
        tail,
        live_records,
        cooldowns,
        waiting,
        longest_wait_ms,
        hold_off_ms,
        founders,
        disk_bytes,
        membership,
        members,
    };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<SnapshotBody>();
    }
    let _ = |index: u64, built_at: u64, bytes: u64| SnapshotBody { index, built_at, bytes };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<SnapshotAnswer>();
    }
    let _ =
        |index: u64, built_at: u64, purged_to: u64, bytes: u64| SnapshotAnswer { index, built_at, purged_to, bytes };
    {
        fn has<
            T: Clone
                + Copy
                + Debug
                + Default
                + PartialEq
                + Eq
                + Serialize
                + DeserializeOwned
                + Sized
                + Send
                + Sync
                + Unpin,
        >() {
        }
        has::<TailBody>();
    }
    let _ = |entries: u64, bytes: u64| TailBody { entries, bytes };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<MemberRole>();
    }
    let _ = |it| match it {
        MemberRole::Leader | MemberRole::Follower | MemberRole::Learner => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<MemberBody>();
    }
    let _ = |id: NodeId,
             role: MemberRole,
             api: String,
             peer: String,
             incarnation: String,
             version: String,
             starts: u64,
             reachable: Option<bool>,
             last_contact_ms: Option<u64>,
             matched: Option<u64>,
             lag: Option<u64>| MemberBody {
        id,
        role,
        api,
        peer,
        incarnation,
        version,
        starts,
        reachable,
        last_contact_ms,
        matched,
        lag,
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<HealthAnswer>();
    }
    let _ = |status: String, reason: Option<String>, message: Option<String>| HealthAnswer { status, reason, message };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<ErrorBody>();
    }
    let _ = |error: Box<ErrorDetail>| ErrorBody { error };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<ErrorDetail>();
    }
    let _ = |code: ErrorCode,
             message: String,
             field: Option<String>,
             allowed: Option<String>,
             needed: Option<String>,
             retry_after_ms: Option<u64>,
             holders: Option<Vec<HolderBody>>,
             queue_len: Option<u64>,
             hold_off_ms: Option<u64>,
             what: Option<String>,
             limit: Option<u64>,
             current: Option<u64>,
             to_go: Option<ToGo>,
             membership: Option<MembershipId>| ErrorDetail {
        code,
        message,
        field,
        allowed,
        needed,
        retry_after_ms,
        holders,
        queue_len,
        hold_off_ms,
        what,
        limit,
        current,
        to_go,
        membership,
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<NewKeyBody>();
    }
    let _ = |key: String, sha256: String, allow: Vec<String>, expires_in_ms: Option<u64>, locks_max: Option<u64>| {
        NewKeyBody { key, sha256, allow, expires_in_ms, locks_max }
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<RotateKeyBody>();
    }
    let _ = |key: String, sha256: String, overlap_ms: Option<u64>| RotateKeyBody { key, sha256, overlap_ms };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<RevokeKeyBody>();
    }
    let _ = |key: String| RevokeKeyBody { key };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<KeyAnswer>();
    }
    let _ = |key: String| KeyAnswer { key };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<KeysAnswer>();
    }
    let _ = |keys: Vec<KeyBody>| KeysAnswer { keys };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<KeyBody>();
    }
    let _ = |key: String,
             allow: Vec<String>,
             changed_at: String,
             expires_at: Option<String>,
             old_until: Option<String>,
             locks_max: Option<u64>| KeyBody { key, allow, changed_at, expires_at, old_until, locks_max };
    {
        fn has<T: Clone + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<Secret>();
    }
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<AcquireBody>();
    }
    let _ = |name: String,
             ttl_ms: Option<i64>,
             wait_ms: Option<u64>,
             owner: Option<String>,
             request_id: Option<Secret>,
             queued_ms: Option<u64>,
             delay_ms: Option<u64>,
             metadata: Option<BTreeMap<String, String>>,
             unless_done: bool| AcquireBody {
        name,
        ttl_ms,
        wait_ms,
        owner,
        request_id,
        queued_ms,
        delay_ms,
        metadata,
        unless_done,
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<ReleaseBody>();
    }
    let _ = |name: String, token: Secret| ReleaseBody { name, token };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<RenewBody>();
    }
    let _ = |name: String, token: Option<Secret>, owner: Option<String>, ttl_ms: Option<i64>, done: bool| RenewBody {
        name,
        token,
        owner,
        ttl_ms,
        done,
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<AcquireAnswer>();
    }
    let _ =
        |name: String, token: Token, fence: Fence, ttl_ms: u64, expires_in_ms: u64, waited_ms: u64, renewed: bool| {
            AcquireAnswer { name, token, fence, ttl_ms, expires_in_ms, waited_ms, renewed }
        };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<ReleaseAnswer>();
    }
    let _ = |name: String| ReleaseAnswer { name };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<RenewAnswer>();
    }
    let _ = |name: String, fence: Fence, ttl_ms: u64, expires_in_ms: u64| RenewAnswer {
        name,
        fence,
        ttl_ms,
        expires_in_ms,
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<GetAnswer>();
    }
    let _ = |name: String, holders: Vec<HolderBody>, waiters: Vec<WaiterBody>, stale: bool| GetAnswer {
        name,
        holders,
        waiters,
        stale,
    };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<LockMode>();
    }
    let _ = |it| match it {
        LockMode::Exclusive | LockMode::Shared => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<HolderBody>();
    }
    let _ = |fence: Fence,
             owner: Option<String>,
             key: Option<String>,
             mode: LockMode,
             acquired_at: String,
             expires_in_ms: u64,
             metadata: BTreeMap<String, String>,
             cooldown: Option<CooldownBody>,
             done: bool| HolderBody {
        fence,
        owner,
        key,
        mode,
        acquired_at,
        expires_in_ms,
        metadata,
        cooldown,
        done,
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<CooldownBody>();
    }
    let _ = |why: CooldownWhy, reason: Option<String>| CooldownBody { why, reason };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<CooldownWhy>();
    }
    let _ = |it| match it {
        CooldownWhy::Expired | CooldownWhy::Broken => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<WaiterBody>();
    }
    let _ = |owner: Option<String>, waiting_ms: u64, metadata: BTreeMap<String, String>| WaiterBody {
        owner,
        waiting_ms,
        metadata,
    };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<MembershipId>();
    }
    let _ = |term: u64, index: u64| MembershipId { term, index };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync + Unpin>() {}
        has::<MemberChange>();
    }
    let _ = |id: NodeId, peer: String, api: String| MemberChange::Add { id, peer, api };
    let _ = |id: NodeId, peer: String, api: String| MemberChange::Move { id, peer, api };
    let _ = |id: NodeId| MemberChange::Remove { id };
    let _ = |id: NodeId| MemberChange::Promote { id };
    let _ = |id: NodeId| MemberChange::Demote { id };
    let _ = |to: Option<NodeId>| MemberChange::Lead { to };
    let _ = |it| match it {
        MemberChange::Add { .. }
        | MemberChange::Move { .. }
        | MemberChange::Remove { .. }
        | MemberChange::Promote { .. }
        | MemberChange::Demote { .. }
        | MemberChange::Lead { .. }
        | MemberChange::EndHoldOff => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync + Unpin>() {}
        has::<MemberRequest>();
    }
    let _ = |change: MemberChange, if_match: Option<MembershipId>, wait_ms: u64, force: Option<ClusterId>| {
        MemberRequest { change, if_match, wait_ms, force }
    };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<ToGo>();
    }
    let _ = |entries: u64, bytes: u64| ToGo { entries, bytes };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<MemberAnswer>();
    }
    let _ = |membership: MembershipId, changed: bool, leader: NodeId, to_go: Option<ToGo>, warning: Option<String>| {
        MemberAnswer { membership, changed, leader, to_go, warning }
    };
    {
        fn has<
            T: Clone + Debug + PartialEq + Eq + std::error::Error + Serialize + DeserializeOwned + Send + Sync + Unpin,
        >() {
        }
        has::<MemberRefusal>();
    }
    let _: fn(String) -> _ = MemberRefusal::WouldLoseQuorum;
    let _ = |text: String, to_go: Option<ToGo>| MemberRefusal::NotCaughtUp { text, to_go };
    let _: fn(String) -> _ = MemberRefusal::NodeIdReused;
    let _: fn(String) -> _ = MemberRefusal::AddressInUse;
    let _: fn(String) -> _ = MemberRefusal::NodeUnreachable;
    let _ = |now: MembershipId| MemberRefusal::MembershipChanged { now };
    let _: fn(NodeId) -> _ = MemberRefusal::UnknownNode;
    let _: fn(ClusterId) -> _ = MemberRefusal::WrongCluster;
    let _ = |id: NodeId, kind: AddressKind, advertised: String| MemberRefusal::AddressDiffers { id, kind, advertised };
    let _ = |it| match it {
        MemberRefusal::WouldLoseQuorum { .. }
        | MemberRefusal::NotCaughtUp { .. }
        | MemberRefusal::ChangeInProgress
        | MemberRefusal::NodeIdReused { .. }
        | MemberRefusal::AddressInUse { .. }
        | MemberRefusal::NodeUnreachable { .. }
        | MemberRefusal::MembershipChanged { .. }
        | MemberRefusal::UnknownNode { .. }
        | MemberRefusal::WrongCluster { .. }
        | MemberRefusal::AddressDiffers { .. }
        | MemberRefusal::LocksHeld => (),
    };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync + Unpin>() {}
        has::<AddressKind>();
    }
    let _ = |it| match it {
        AddressKind::Peer | AddressKind::Api => (),
    };
    {
        fn has<
            T: Clone + Debug + PartialEq + Eq + std::error::Error + Serialize + DeserializeOwned + Send + Sync + Unpin,
        >() {
        }
        has::<MemberError>();
    }
    let _: fn(MemberRefusal) -> _ = MemberError::Refused;
    let _ = |it| match it {
        MemberError::Refused { .. } | MemberError::NoLeader | MemberError::OutcomeUnknown => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<AddMemberBody>();
    }
    let _ = |id: NodeId, peer: String, api: String, wait_ms: Option<u64>, force: Option<String>| AddMemberBody {
        id,
        peer,
        api,
        wait_ms,
        force,
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<AddressesBody>();
    }
    let _ = |peer: String, api: String, wait_ms: Option<u64>, force: Option<String>| AddressesBody {
        peer,
        api,
        wait_ms,
        force,
    };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<LeaderBody>();
    }
    let _ = |to: Option<NodeId>, wait_ms: Option<u64>, force: Option<String>| LeaderBody { to, wait_ms, force };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<TermsBody>();
    }
    let _ = |wait_ms: Option<u64>, force: Option<String>| TermsBody { wait_ms, force };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<EndHoldOffBody>();
    }
    let _ = |force: String| EndHoldOffBody { force };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<BreakBody>();
    }
    let _ = |name: String, fence: u64, reason: String, holder_is_dead: bool| BreakBody {
        name,
        fence,
        reason,
        holder_is_dead,
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<BreakAnswer>();
    }
    let _ = |name: String, fence: Fence, free_in_ms: u64| BreakAnswer { name, fence, free_in_ms };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<ListAnswer>();
    }
    let _ = |locks: Vec<ListedLock>, next: Option<String>| ListAnswer { locks, next };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<ListedLock>();
    }
    let _ = |name: String, holders: Vec<HolderBody>| ListedLock { name, holders };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<CheckAnswer>();
    }
    let _ = |current: bool| CheckAnswer { current };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<WaitingAnswer>();
    }
    let _ = |waiting: u64, locks_waited_for: u64, longest_wait_ms: u64, locks: Vec<WaitedForBody>| WaitingAnswer {
        waiting,
        locks_waited_for,
        longest_wait_ms,
        locks,
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<WaitedForBody>();
    }
    let _ = |name: String, waiting: u64, longest_wait_ms: u64| WaitedForBody { name, waiting, longest_wait_ms };
    {
        fn has<T: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Consistency>();
    }
    let _ = |it| match it {
        Consistency::Linearizable | Consistency::Stale => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<GetQuery>();
    }
    let _ = |name: LockName, consistency: Consistency| GetQuery { name, consistency };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<ListQuery>();
    }
    let _ = |prefix: String, after: String, limit: usize| ListQuery { prefix, after, limit };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<WaitingQuery>();
    }
    let _ = |limit: usize| WaitingQuery { limit };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<CheckQuery>();
    }
    let _ = |lock: LockKey, fence: Fence| CheckQuery { lock, fence };
    {
        fn has<
            T: Clone
                + Copy
                + Debug
                + Default
                + PartialEq
                + Eq
                + Hash
                + Serialize
                + DeserializeOwned
                + Sized
                + Send
                + Sync
                + Unpin,
        >() {
        }
        has::<ErrorCode>();
    }
    let _ = |it| match it {
        ErrorCode::InvalidJson
        | ErrorCode::InvalidField
        | ErrorCode::InvalidName
        | ErrorCode::InvalidTtl
        | ErrorCode::InvalidWait
        | ErrorCode::InvalidToken
        | ErrorCode::InvalidOwner
        | ErrorCode::InvalidRequestId
        | ErrorCode::InvalidQueued
        | ErrorCode::InvalidMetadata
        | ErrorCode::InvalidConsistency
        | ErrorCode::RequestIdReused
        | ErrorCode::Unauthenticated
        | ErrorCode::Forbidden
        | ErrorCode::CrossSite
        | ErrorCode::NotHeld
        | ErrorCode::UnknownKey
        | ErrorCode::UnknownNode
        | ErrorCode::NotFound
        | ErrorCode::MethodNotAllowed
        | ErrorCode::RequestTimeout
        | ErrorCode::Held
        | ErrorCode::Done
        | ErrorCode::NotHolder
        | ErrorCode::KeyExists
        | ErrorCode::WouldLoseQuorum
        | ErrorCode::NotCaughtUp
        | ErrorCode::ChangeInProgress
        | ErrorCode::NodeIdReused
        | ErrorCode::AddressInUse
        | ErrorCode::NodeUnreachable
        | ErrorCode::WrongCluster
        | ErrorCode::MembershipChanged
        | ErrorCode::TooLarge
        | ErrorCode::UnsupportedMediaType
        | ErrorCode::LimitExceeded
        | ErrorCode::NoLeader
        | ErrorCode::OutcomeUnknown
        | ErrorCode::CatchingUp
        | ErrorCode::Overloaded
        | ErrorCode::Unknown => (),
    };
    let _: &str = KEY_PREFIX;
    let _: u64 = KEY_MS_MAX;
    let _: u64 = WAIT_MS_MAX;
    let _: u64 = QUEUED_MS_MAX;
    let _: u64 = DELAY_MS_MAX;
    let _: u64 = LISTED_MAX;
    let _: u64 = REQUEST_GRACE_MS;
    let _: u64 = NODE_ID_MAX;
    let _: &str = ACQUIRE_PATH;
    let _: &str = RELEASE_PATH;
    let _: &str = RENEW_PATH;
    let _: &str = GET_PATH;
    let _: &str = LIST_PATH;
    let _: &str = CHECK_PATH;
    let _: &str = WAITING_PATH;
    let _: &str = BREAK_PATH;
    let _: &str = CLUSTER_PATH;
    let _: &str = BACKUP_PATH;
    let _: &str = SNAPSHOT_PATH;
    let _: &str = KEYS_PATH;
    let _: &str = NEW_KEY_PATH;
    let _: &str = ROTATE_KEY_PATH;
    let _: &str = REVOKE_KEY_PATH;
    let _: &str = MEMBERS_PATH;
    let _: &str = MEMBER_PATH;
    let _: &str = PROMOTE_PATH;
    let _: &str = DEMOTE_PATH;
    let _: &str = LEADER_PATH;
    let _: &str = HOLD_OFF_END_PATH;
    let _: &str = LEADER_HEADER;
    let _: &str = CLUSTER_HEADER;
    {
        fn call(text: &str) -> KeyHash {
            key_hash(text)
        }
    }
    {
        fn call(hash: KeyHash) -> String {
            key_hash_hex(hash)
        }
    }
    {
        fn call(moment: WallTime) -> String {
            rfc3339(moment)
        }
    }
    {
        fn call(host: &str) -> bool {
            is_every_address(host)
        }
    }
    {
        fn call(segment: &str) -> Result<NodeId, ErrorBody> {
            parse_member_id(segment)
        }
    }
    {
        fn call(header: &str) -> Result<Option<MembershipId>, ErrorBody> {
            parse_if_match(header)
        }
    }
    {
        fn call<B: DeserializeOwned, T>(
            body: &[u8],
            ttl_ms_max: u64,
            check: impl FnOnce(B) -> Result<T, &'static str>,
        ) -> Result<T, ErrorBody> {
            parse(body, ttl_ms_max, check)
        }
    }
    {
        fn has<T: fmt::Display>() {}
        has::<ErrorCode>();
    }
    {
        fn call(code: ErrorCode, message: impl Into<String>) -> ErrorBody {
            ErrorBody::new(code, message)
        }
    }
    {
        fn call(code: ErrorCode, field: &str, allowed: impl Into<String>) -> ErrorBody {
            ErrorBody::field(code, field, allowed)
        }
    }
    {
        fn call(held: &HeldBy) -> ErrorBody {
            ErrorBody::held(held)
        }
    }
    {
        fn call(what: Limited, limit: u64, current: u64) -> ErrorBody {
            ErrorBody::limit_exceeded(what, limit, current)
        }
    }
    {
        fn call(denied: Denied, target: Target<'_>) -> ErrorBody {
            ErrorBody::denied(denied, target)
        }
    }
    {
        fn call(refusal: KeyRefusal) -> ErrorBody {
            ErrorBody::key_refused(refusal)
        }
    }
    {
        fn call(it: ErrorBody, retry_after_ms: u64) -> ErrorBody {
            ErrorBody::retry_after_ms(it, retry_after_ms)
        }
    }
    {
        fn has<T: TryFrom<NewKeyBody>>() {}
        has::<KeyChange>();
    }
    {
        fn has<T: TryFrom<RotateKeyBody>>() {}
        has::<KeyChange>();
    }
    {
        fn has<T: TryFrom<RevokeKeyBody>>() {}
        has::<KeyChange>();
    }
    {
        fn call(keys: &Keys, now: WallTime) -> KeysAnswer {
            KeysAnswer::new(keys, now)
        }
    }
    {
        fn call(it: &Secret) -> &str {
            Secret::as_str(it)
        }
    }
    {
        fn has<T: From<String>>() {}
        has::<Secret>();
    }
    {
        fn has<T: From<&'static str>>() {}
        has::<Secret>();
    }
    {
        fn has<T: From<Token>>() {}
        has::<Secret>();
    }
    {
        fn has<T: fmt::Debug>() {}
        has::<Secret>();
    }
    {
        fn call(it: AcquireBody, ttl_ms_max: u64) -> Result<Acquire, &'static str> {
            AcquireBody::check(it, ttl_ms_max)
        }
    }
    {
        fn call(it: ReleaseBody) -> Result<Release, &'static str> {
            ReleaseBody::check(it)
        }
    }
    {
        fn call(it: RenewBody, ttl_ms_max: u64) -> Result<Renew, &'static str> {
            RenewBody::check(it, ttl_ms_max)
        }
    }
    {
        fn call(name: &str, grant: &Grant, waited_ms: u64) -> AcquireAnswer {
            AcquireAnswer::new(name, grant, waited_ms)
        }
    }
    {
        fn call(name: &str, renewal: &Renewal) -> RenewAnswer {
            RenewAnswer::new(name, renewal)
        }
    }
    {
        fn call(name: &str, view: &LockView) -> GetAnswer {
            GetAnswer::new(name, view)
        }
    }
    {
        fn has<T: From<Mode>>() {}
        has::<LockMode>();
    }
    {
        fn has<T: From<&'static Cooldown>>() {}
        has::<CooldownBody>();
    }
    {
        fn has<T: From<&'static HolderView>>() {}
        has::<HolderBody>();
    }
    {
        fn has<T: From<&'static WaiterView>>() {}
        has::<WaiterBody>();
    }
    {
        fn has<T: fmt::Display>() {}
        has::<MembershipId>();
    }
    {
        fn has<T: FromStr>() {}
        has::<MembershipId>();
    }
    {
        fn has<T: TryFrom<String>>() {}
        has::<MembershipId>();
    }
    {
        fn has<T: From<MembershipId>>() {}
        has::<String>();
    }
    {
        fn has<T: fmt::Display>() {}
        has::<AddressKind>();
    }
    {
        fn has<T: From<&'static MemberRefusal>>() {}
        has::<ErrorBody>();
    }
    {
        fn call(it: AddMemberBody) -> Result<MemberRequest, &'static str> {
            AddMemberBody::check(it)
        }
    }
    {
        fn call(it: AddressesBody, id: NodeId) -> Result<MemberRequest, &'static str> {
            AddressesBody::check(it, id)
        }
    }
    {
        fn call(it: LeaderBody) -> Result<MemberRequest, &'static str> {
            LeaderBody::check(it)
        }
    }
    {
        fn call(it: TermsBody, change: MemberChange) -> Result<MemberRequest, &'static str> {
            TermsBody::check(it, change)
        }
    }
    {
        fn call(it: EndHoldOffBody) -> Result<MemberRequest, &'static str> {
            EndHoldOffBody::check(it)
        }
    }
    {
        fn call(it: BreakBody) -> Result<Break, &'static str> {
            BreakBody::check(it)
        }
    }
    {
        fn call(name: &str, broken: &Broken) -> BreakAnswer {
            BreakAnswer::new(name, broken)
        }
    }
    {
        fn call(holds: &[Hold], has_more: bool, now: LeaseTime) -> ListAnswer {
            ListAnswer::new(holds, has_more, now)
        }
    }
    {
        fn has<T: From<Waits>>() {}
        has::<WaitingAnswer>();
    }
    {
        fn call(query: &str) -> Result<GetQuery, ErrorBody> {
            GetQuery::parse(query)
        }
    }
    {
        fn call(it: &GetQuery) -> LockKey {
            GetQuery::lock(it)
        }
    }
    {
        fn call(query: &str) -> Result<ListQuery, ErrorBody> {
            ListQuery::parse(query)
        }
    }
    {
        fn call(query: &str) -> Result<WaitingQuery, ErrorBody> {
            WaitingQuery::parse(query)
        }
    }
    {
        fn call(query: &str) -> Result<CheckQuery, ErrorBody> {
            CheckQuery::parse(query)
        }
    }
    {
        fn call(it: ErrorCode) -> &'static str {
            ErrorCode::as_str(it)
        }
    }
    {
        fn call(it: ErrorCode) -> &'static str {
            ErrorCode::about(it)
        }
    }
    {
        fn call(it: ErrorCode) -> u16 {
            ErrorCode::http_status(it)
        }
    }
}

use lockstead_api::AcquireRequest;
use lockstead_api::AskedAddresses;
use lockstead_api::AskedTerms;
use lockstead_api::BATCH_OPERATIONS_MAX;
use lockstead_api::BATCH_PATH;
use lockstead_api::BatchAnswer;
use lockstead_api::BatchBody;
use lockstead_api::BrokenHold;
use lockstead_api::CallerAnswer;
use lockstead_api::ChangeJobAnswer;
use lockstead_api::ChangeJobBody;
use lockstead_api::ChangeTerms;
use lockstead_api::EventId;
use lockstead_api::FORGET_JOB_PATH;
use lockstead_api::FinishUpgradeAnswer;
use lockstead_api::Granted;
use lockstead_api::HISTORY_PATH;
use lockstead_api::HeldLock;
use lockstead_api::HistoryQuery;
use lockstead_api::Holder;
use lockstead_api::Holders;
use lockstead_api::JOB_PATH;
use lockstead_api::JOBS_PATH;
use lockstead_api::JobBody;
use lockstead_api::JobPage;
use lockstead_api::JobQuery;
use lockstead_api::JobResult;
use lockstead_api::JobsQuery;
use lockstead_api::LockHistory;
use lockstead_api::LockPage;
use lockstead_api::LockState;
use lockstead_api::MemberVitals;
use lockstead_api::MoreDetail;
use lockstead_api::NAMES_WAIT_MS_MAX;
use lockstead_api::NewerCode;
use lockstead_api::OVERDUE_AFTER_MS_MAX;
use lockstead_api::Operation;
use lockstead_api::OperationAnswer;
use lockstead_api::PastHold;
use lockstead_api::RESET_JOB_PATH;
use lockstead_api::Refusal;
use lockstead_api::ReleaseRequest;
use lockstead_api::RunBody;
use lockstead_api::TERRAFORM_PATH;
use lockstead_api::Terms;
use lockstead_api::TerraformQuery;
use lockstead_api::ToGoBody;
use lockstead_api::UPGRADE_FINISH_PATH;
use lockstead_api::UPGRADE_PATH;
use lockstead_api::UpgradeAnswer;
use lockstead_api::UpgradeMember;
use lockstead_api::WATCH_BEAT_MS;
use lockstead_api::WATCH_PATH;
use lockstead_api::WATCHED_BYTES_MAX;
use lockstead_api::WATCHED_MAX;
use lockstead_api::WHOAMI_PATH;
use lockstead_api::Waiter;
use lockstead_api::WatchQuery;
use lockstead_api::WatchState;
use lockstead_api::WatchedHold;
use lockstead_api::parse_acquire;
use lockstead_api::parse_add_member;
use lockstead_api::parse_addresses;
use lockstead_api::parse_leader;
use lockstead_api::parse_release;
use lockstead_api::parse_renew;
use lockstead_api::parse_terms;
use lockstead_client::api;
use lockstead_core::KeyName;
use lockstead_core::Level;
use lockstead_core::MayRead;
use lockstead_core::Scope;
use lockstead_core::Ttl;
use lockstead_core::Unshown;
use lockstead_core::events::Change;
use lockstead_core::events::Position;
use lockstead_core::events::Watched;
use lockstead_core::history;
use lockstead_core::jobs::Job;
use lockstead_core::jobs::JobAction;
use lockstead_core::jobs::JobChange;
use lockstead_core::jobs::Run;
use serde_json::value::RawValue;
use std::time::Duration;

fn added_in_df7ef9a() {
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<AcquireRequest>();
    }
    let _ = |it: AcquireRequest| -> Option<String> { it.name };
    let _ = |it: AcquireRequest| -> Option<Vec<String>> { it.names };
    let _ = |it: AcquireRequest| -> Option<LockMode> { it.mode };
    let _ = |it: AcquireRequest| -> Option<u32> { it.limit };
    let _ = |it: AcquireRequest| -> Option<u32> { it.permits };
    let _ = |it: AcquireRequest| -> Option<i64> { it.ttl_ms };
    let _ = |it: AcquireRequest| -> Option<u64> { it.wait_ms };
    let _ = |it: AcquireRequest| -> Option<String> { it.owner };
    let _ = |it: AcquireRequest| -> Option<Secret> { it.request_id };
    let _ = |it: AcquireRequest| -> Option<u64> { it.queued_ms };
    let _ = |it: AcquireRequest| -> Option<u64> { it.delay_ms };
    let _ = |it: AcquireRequest| -> Option<BTreeMap<String, String>> { it.metadata };
    let _ = |it: AcquireRequest| -> bool { it.unless_done };
    let _ = |it: AcquireRequest| -> Option<String> { it.schedule };
    let _ = |it: AcquireRequest| -> Option<String> { it.zone };
    let _ = |it: AcquireRequest| -> Option<String> { it.at };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<Granted>();
    }
    let _ = |it: Granted| -> AcquireAnswer { it.grant };
    let _ = |it: Granted| -> Vec<String> { it.names };
    let _ = |it: Granted| -> Option<String> { it.period };
    let _ = |it: Granted| -> Option<String> { it.next_period };
    {
        fn has<T: Clone + Debug + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<BatchBody>();
    }
    let _ = |it: BatchBody| -> Vec<Box<RawValue>> { it.operations };
    {
        fn has<T: Clone + Copy + Debug + Serialize + serde::Deserialize<'static> + Send + Sync + Unpin>() {}
        has::<Operation<'static>>();
    }
    let _: fn(&'static RawValue) -> _ = Operation::Acquire;
    let _: fn(&'static RawValue) -> _ = Operation::Renew;
    let _: fn(&'static RawValue) -> _ = Operation::Release;
    let _ = |it| match it {
        Operation::Acquire { .. } | Operation::Renew { .. } | Operation::Release { .. } => (),
    };
    {
        fn has<T: Clone + Debug + serde::Deserialize<'static> + Sized + Send + Sync + Unpin>() {}
        has::<BatchAnswer<'static>>();
    }
    let _ = |it: BatchAnswer<'static>| -> Vec<OperationAnswer<'static>> { it.answers };
    {
        fn has<T: Clone + Debug + serde::Deserialize<'static> + Sized + Send + Sync + Unpin>() {}
        has::<OperationAnswer<'static>>();
    }
    let _ = |it: OperationAnswer<'static>| -> u16 { it.status };
    let _ = |it: OperationAnswer<'static>| -> &'static RawValue { it.body };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Serialize + Sized + Send + Sync + Unpin>() {}
        has::<MemberRole>();
    }
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<MemberVitals>();
    }
    let _ = |it: MemberVitals| -> NodeId { it.id };
    let _ = |it: MemberVitals| -> Option<bool> { it.answers_leader };
    let _ = |it: MemberVitals| -> Option<u64> { it.round_trip_us };
    let _ = |it: MemberVitals| -> Option<u64> { it.sync_us };
    let _ = |it: MemberVitals| -> Option<i64> { it.clock_skew_ms };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<AskedTerms>();
    }
    let _ = |wait_ms: u64, force: Option<u128>| AskedTerms { wait_ms, force };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<AskedAddresses>();
    }
    let _ = |peer: String, api: String| AskedAddresses { peer, api };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<Terms>();
    }
    let _ = |it: Terms| -> Vec<String> { it.names };
    let _ = |it: Terms| -> u32 { it.permits };
    let _ = |it: Terms| -> Option<u32> { it.limit };
    let _ = |it: Terms| -> Option<String> { it.via };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<Holder>();
    }
    let _ = |it: Holder| -> HolderBody { it.body };
    let _ = |it: Holder| -> Terms { it.terms };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<Waiter>();
    }
    let _ = |it: Waiter| -> WaiterBody { it.body };
    let _ = |it: Waiter| -> LockMode { it.mode };
    let _ = |it: Waiter| -> Terms { it.terms };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<Holders>();
    }
    let _ = |it: Holders| -> Vec<Holder> { it.holders };
    let _ = |it: Holders| -> u64 { it.holder_count };
    let _ = |it: Holders| -> u64 { it.permits_taken };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<LockState>();
    }
    let _ = |it: LockState| -> String { it.name };
    let _ = |it: LockState| -> Holders { it.held };
    let _ = |it: LockState| -> Vec<Waiter> { it.waiters };
    let _ = |it: LockState| -> bool { it.stale };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<LockPage>();
    }
    let _ = |it: LockPage| -> Vec<HeldLock> { it.locks };
    let _ = |it: LockPage| -> Option<String> { it.next };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<HeldLock>();
    }
    let _ = |it: HeldLock| -> String { it.name };
    let _ = |it: HeldLock| -> Holders { it.held };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<BrokenHold>();
    }
    let _ = |it: BrokenHold| -> BreakAnswer { it.broken };
    let _ = |it: BrokenHold| -> Vec<String> { it.names };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<ReleaseRequest>();
    }
    let _ = |it: ReleaseRequest| -> String { it.name };
    let _ = |it: ReleaseRequest| -> Secret { it.token };
    let _ = |it: ReleaseRequest| -> Option<JobResult> { it.result };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<JobResult>();
    }
    let _ = |it| match it {
        JobResult::Done | JobResult::Failed => (),
        _ => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<RunBody>();
    }
    let _ = |it: RunBody| -> Fence { it.fence };
    let _ = |it: RunBody| -> String { it.period };
    let _ = |it: RunBody| -> String { it.started_at };
    let _ = |it: RunBody| -> Option<u64> { it.duration_ms };
    let _ = |it: RunBody| -> Option<String> { it.host };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<JobBody>();
    }
    let _ = |it: JobBody| -> String { it.name };
    let _ = |it: JobBody| -> String { it.schedule };
    let _ = |it: JobBody| -> String { it.zone };
    let _ = |it: JobBody| -> Option<String> { it.done_period };
    let _ = |it: JobBody| -> RunBody { it.last_start };
    let _ = |it: JobBody| -> Option<RunBody> { it.last_success };
    let _ = |it: JobBody| -> Option<RunBody> { it.last_failure };
    let _ = |it: JobBody| -> bool { it.running };
    let _ = |it: JobBody| -> Option<String> { it.next_period };
    let _ = |it: JobBody| -> Option<String> { it.overdue_at };
    let _ = |it: JobBody| -> bool { it.overdue };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<JobPage>();
    }
    let _ = |it: JobPage| -> Vec<JobBody> { it.jobs };
    let _ = |it: JobPage| -> Option<String> { it.next };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<ChangeJobBody>();
    }
    let _ = |it: ChangeJobBody| -> String { it.name };
    let _ = |it: ChangeJobBody| -> u64 { it.fence };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<ChangeJobAnswer>();
    }
    let _ = |it: ChangeJobAnswer| -> String { it.name };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<CallerAnswer>();
    }
    let _ = |it: CallerAnswer| -> Option<String> { it.key };
    let _ = |it: CallerAnswer| -> Vec<String> { it.allow };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Serialize + Sized + Send + Sync + Unpin>() {}
        has::<LockMode>();
    }
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + Sized + Send + Sync + Unpin>() {}
        has::<CooldownBody>();
    }
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Serialize + Sized + Send + Sync + Unpin>() {}
        has::<CooldownWhy>();
    }
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<JobsQuery>();
    }
    let _ = |it: JobsQuery| -> ListQuery { it.page };
    let _ = |it: JobsQuery| -> Option<Duration> { it.overdue_after };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<JobQuery>();
    }
    let _ = |it: JobQuery| -> LockKey { it.lock };
    let _ = |it: JobQuery| -> Option<Duration> { it.overdue_after };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<TerraformQuery>();
    }
    let _ = |it: TerraformQuery| -> LockKey { it.lock };
    let _ = |it: TerraformQuery| -> u64 { it.wait_ms };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<WatchQuery>();
    }
    let _ = |it: WatchQuery| -> Watched { it.watched };
    let _ = |it: WatchQuery| -> bool { it.has_renewals };
    let _ = |it: WatchQuery| -> Option<EventId> { it.after };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<HistoryQuery>();
    }
    let _ = |it: HistoryQuery| -> LockKey { it.lock };
    let _ = |it: HistoryQuery| -> usize { it.limit };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Refusal>();
    }
    let _ = |it: Refusal| -> ErrorBody { it.body };
    let _ = |it: Refusal| -> Option<NewerCode> { it.newer_code };
    let _ = |it: Refusal| -> Box<MoreDetail> { it.more };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<MoreDetail>();
    }
    let _ = |it: MoreDetail| -> Option<String> { it.name };
    let _ = |it: MoreDetail| -> Option<Holders> { it.held };
    let _ = |it: MoreDetail| -> Option<String> { it.period };
    let _ = |it: MoreDetail| -> Option<String> { it.holder_period };
    let _ = |it: MoreDetail| -> Option<RunBody> { it.last_success };
    let _ = |it: MoreDetail| -> Option<String> { it.next_period };
    let _ = |it: MoreDetail| -> Option<String> { it.other_schedule };
    let _ = |it: MoreDetail| -> Option<u64> { it.late_ms };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<UpgradeAnswer>();
    }
    let _ = |it: UpgradeAnswer| -> u8 { it.level };
    let _ = |it: UpgradeAnswer| -> u8 { it.level_max };
    let _ = |it: UpgradeAnswer| -> Vec<UpgradeMember> { it.members };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<UpgradeMember>();
    }
    let _ = |it: UpgradeMember| -> NodeId { it.id };
    let _ = |it: UpgradeMember| -> Option<String> { it.version };
    let _ = |it: UpgradeMember| -> Option<u8> { it.level_max };
    {
        fn has<
            T: Clone + Copy + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<FinishUpgradeAnswer>();
    }
    let _ = |it: FinishUpgradeAnswer| -> u8 { it.level };
    let _ = |it: FinishUpgradeAnswer| -> bool { it.changed };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<EventId>();
    }
    let _ = |it: EventId| -> ClusterId { it.cluster };
    let _ = |it: EventId| -> Position { it.position };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<WatchState>();
    }
    let _ = |it: WatchState| -> Vec<WatchedHold> { it.holds };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<WatchedHold>();
    }
    let _ = |it: WatchedHold| -> String { it.name };
    let _ = |it: WatchedHold| -> Holder { it.holder };
    let _ = |it: WatchedHold| -> Option<String> { it.why };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<LockHistory>();
    }
    let _ = |it: LockHistory| -> String { it.name };
    let _ = |it: LockHistory| -> Vec<PastHold> { it.holds };
    let _ = |it: LockHistory| -> bool { it.has_more };
    let _ = |it: LockHistory| -> String { it.since };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<PastHold>();
    }
    let _ = |it: PastHold| -> Fence { it.fence };
    let _ = |it: PastHold| -> Option<String> { it.owner };
    let _ = |it: PastHold| -> Option<String> { it.key };
    let _ = |it: PastHold| -> LockMode { it.mode };
    let _ = |it: PastHold| -> Terms { it.terms };
    let _ = |it: PastHold| -> BTreeMap<String, String> { it.metadata };
    let _ = |it: PastHold| -> String { it.acquired_at };
    let _ = |it: PastHold| -> String { it.ended_at };
    let _ = |it: PastHold| -> u64 { it.held_ms };
    let _ = |it: PastHold| -> String { it.why };
    let _ = |it: PastHold| -> Option<String> { it.reason };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Hash + Serialize + DeserializeOwned + Send + Sync + Unpin>() {
        }
        has::<NewerCode>();
    }
    let _ = |it| match it {
        NewerCode::NeedsUpgrade
        | NewerCode::AlreadyDone
        | NewerCode::ClockAhead
        | NewerCode::JobAhead
        | NewerCode::OtherZone
        | NewerCode::UnknownJob
        | NewerCode::JobRunning
        | NewerCode::JobStarted
        | NewerCode::InvalidPrefix => (),
        _ => (),
    };
    let _: usize = BATCH_OPERATIONS_MAX;
    let _: u64 = NAMES_WAIT_MS_MAX;
    let _: u64 = OVERDUE_AFTER_MS_MAX;
    let _: usize = WATCHED_MAX;
    let _: usize = WATCHED_BYTES_MAX;
    let _: u64 = WATCH_BEAT_MS;
    let _: &str = BATCH_PATH;
    let _: &str = WATCH_PATH;
    let _: &str = HISTORY_PATH;
    let _: &str = TERRAFORM_PATH;
    let _: &str = UPGRADE_PATH;
    let _: &str = UPGRADE_FINISH_PATH;
    let _: &str = JOBS_PATH;
    let _: &str = JOB_PATH;
    let _: &str = RESET_JOB_PATH;
    let _: &str = FORGET_JOB_PATH;
    let _: &str = WHOAMI_PATH;
    {
        fn call(body: &[u8], ttl_ms_max: u64) -> Result<Acquire, ErrorBody> {
            parse_acquire(body, ttl_ms_max)
        }
    }
    {
        fn call(body: &[u8]) -> Result<Release, ErrorBody> {
            parse_release(body)
        }
    }
    {
        fn call(body: &[u8], ttl_ms_max: u64) -> Result<Renew, ErrorBody> {
            parse_renew(body, ttl_ms_max)
        }
    }
    {
        fn call(body: &[u8]) -> Result<(u64, AskedAddresses, AskedTerms), ErrorBody> {
            parse_add_member(body)
        }
    }
    {
        fn call(body: &[u8]) -> Result<(AskedAddresses, AskedTerms), ErrorBody> {
            parse_addresses(body)
        }
    }
    {
        fn call(body: &[u8]) -> Result<(Option<u64>, AskedTerms), ErrorBody> {
            parse_leader(body)
        }
    }
    {
        fn call(body: &[u8]) -> Result<AskedTerms, ErrorBody> {
            parse_terms(body)
        }
    }
    {
        fn call(it: AcquireRequest, ttl_ms_max: u64) -> Result<Acquire, &'static str> {
            AcquireRequest::check(it, ttl_ms_max)
        }
    }
    {
        fn call(grant: AcquireAnswer, names: Vec<String>) -> Granted {
            Granted::new(grant, names)
        }
    }
    {
        fn call(id: NodeId) -> MemberVitals {
            MemberVitals::new(id)
        }
    }
    {
        fn has<T: From<AcquireBody>>() {}
        has::<AcquireRequest>();
    }
    {
        fn call(name: &str, view: &LockView) -> GetAnswer {
            GetAnswer::linearizable(name, view)
        }
    }
    {
        fn call(name: &str, view: &LockView) -> GetAnswer {
            GetAnswer::stale(name, view)
        }
    }
    {
        fn call(it: &GetQuery) -> String {
            GetQuery::encode(it)
        }
    }
    {
        fn has<T: From<&'static Secret>>() {}
        has::<Secret>();
    }
    {
        fn has<T: Default>() {}
        has::<Terms>();
    }
    {
        fn call(name: &str, shown: &[HolderView], unshown: Unshown) -> Holders {
            Holders::new(name, shown, unshown)
        }
    }
    {
        fn call(it: Holders) -> Vec<HolderBody> {
            Holders::into_bodies(it)
        }
    }
    {
        fn call(name: &str, view: &LockView, unshown: Unshown) -> LockState {
            LockState::new(name, view, unshown)
        }
    }
    {
        fn has<T: From<LockState>>() {}
        has::<GetAnswer>();
    }
    {
        fn call(locks: Vec<HeldLock>, has_more: bool) -> LockPage {
            LockPage::new(locks, has_more)
        }
    }
    {
        fn has<T: From<LockPage>>() {}
        has::<ListAnswer>();
    }
    {
        fn call(name: &str, shown: &[HolderView], unshown: Unshown) -> HeldLock {
            HeldLock::new(name, shown, unshown)
        }
    }
    {
        fn call(broken: BreakAnswer, locks: &[LockKey]) -> BrokenHold {
            BrokenHold::new(broken, locks)
        }
    }
    {
        fn call(name: impl Into<String>, token: impl Into<Secret>, result: Option<JobResult>) -> ReleaseRequest {
            ReleaseRequest::new(name, token, result)
        }
    }
    {
        fn call(it: ReleaseRequest) -> Result<Release, &'static str> {
            ReleaseRequest::check(it)
        }
    }
    {
        fn has<T: From<&'static Run>>() {}
        has::<RunBody>();
    }
    {
        fn call(
            job: &Job,
            running: bool,
            next_period: Option<WallTime>,
            overdue_at: Option<WallTime>,
            now: WallTime,
        ) -> JobBody {
            JobBody::new(job, running, next_period, overdue_at, now)
        }
    }
    {
        fn call(jobs: Vec<JobBody>, has_more: bool) -> JobPage {
            JobPage::new(jobs, has_more)
        }
    }
    {
        fn call(name: impl Into<String>, fence: Fence) -> ChangeJobBody {
            ChangeJobBody::new(name, fence)
        }
    }
    {
        fn call(it: ChangeJobBody, action: JobAction) -> Result<JobChange, &'static str> {
            ChangeJobBody::check(it, action)
        }
    }
    {
        fn call(name: &str) -> ChangeJobAnswer {
            ChangeJobAnswer::new(name)
        }
    }
    {
        fn call(key: Option<&KeyName>, scopes: Option<&[Scope]>) -> CallerAnswer {
            CallerAnswer::new(key, scopes)
        }
    }
    {
        fn call(it: &CooldownBody) -> Option<&str> {
            CooldownBody::unknown_why(it)
        }
    }
    {
        fn call(query: &str) -> Result<JobsQuery, ErrorBody> {
            JobsQuery::parse(query)
        }
    }
    {
        fn call(query: &str) -> Result<JobQuery, ErrorBody> {
            JobQuery::parse(query)
        }
    }
    {
        fn call(query: &str) -> Result<TerraformQuery, ErrorBody> {
            TerraformQuery::parse(query)
        }
    }
    {
        fn call(it: &TerraformQuery, ttl_ms_max: u64) -> Result<Ttl, ErrorBody> {
            TerraformQuery::ttl(it, ttl_ms_max)
        }
    }
    {
        fn call(query: &str, last_event_id: Option<String>) -> Result<WatchQuery, ErrorBody> {
            WatchQuery::parse(query, last_event_id)
        }
    }
    {
        fn call(query: &str) -> Result<HistoryQuery, ErrorBody> {
            HistoryQuery::parse(query)
        }
    }
    {
        fn call(code: NewerCode, message: impl Into<String>) -> Refusal {
            Refusal::new(code, message)
        }
    }
    {
        fn call(name: &str, held: &HeldBy) -> Refusal {
            Refusal::held(name, held)
        }
    }
    {
        fn call() -> Refusal {
            Refusal::needs_upgrade()
        }
    }
    {
        fn call(it: &Refusal) -> &'static str {
            Refusal::code(it)
        }
    }
    {
        fn call(it: &Refusal) -> u16 {
            Refusal::http_status(it)
        }
    }
    {
        fn has<T: From<ErrorBody>>() {}
        has::<Refusal>();
    }
    {
        fn has<T: From<ErrorCode>>() {}
        has::<Refusal>();
    }
    {
        fn has<T: From<NewerCode>>() {}
        has::<Refusal>();
    }
    {
        fn has<T: Serialize>() {}
        has::<Refusal>();
    }
    {
        fn call(level: Level, members: Vec<UpgradeMember>) -> UpgradeAnswer {
            UpgradeAnswer::new(level, members)
        }
    }
    {
        fn call(id: NodeId, version: Option<String>) -> UpgradeMember {
            UpgradeMember::new(id, version)
        }
    }
    {
        fn call(it: &UpgradeMember, level: u8) -> Option<String> {
            UpgradeMember::obstacle_to(it, level)
        }
    }
    {
        fn call(before: Level, now: Level) -> FinishUpgradeAnswer {
            FinishUpgradeAnswer::new(before, now)
        }
    }
    {
        fn call(cluster: ClusterId, position: Position) -> EventId {
            EventId::new(cluster, position)
        }
    }
    {
        fn call(text: &str) -> Option<EventId> {
            EventId::parse(text)
        }
    }
    {
        fn has<T: fmt::Display>() {}
        has::<EventId>();
    }
    {
        fn call(name: &str, holder: &HolderView, change: Option<Change>) -> WatchedHold {
            WatchedHold::new(name, holder, change)
        }
    }
    {
        fn call(change: Change) -> &'static str {
            WatchedHold::event_of(change)
        }
    }
    {
        fn call(name: &str, holds: Vec<PastHold>, has_more: bool, since: WallTime) -> LockHistory {
            LockHistory::new(name, holds, has_more, since)
        }
    }
    {
        fn call(name: &str, past: &history::PastHold, may_read: MayRead<'_>) -> PastHold {
            PastHold::new(name, past, may_read)
        }
    }
    {
        fn call(it: NewerCode) -> &'static str {
            NewerCode::as_str(it)
        }
    }
    {
        fn call(it: NewerCode) -> &'static str {
            NewerCode::about(it)
        }
    }
    {
        fn call(it: NewerCode) -> u16 {
            NewerCode::http_status(it)
        }
    }
}

use lockstead_api::DECLARE_JOB_PATH;
use lockstead_api::DeclareJobAnswer;
use lockstead_api::DeclareJobBody;
use lockstead_api::JobCounts;
use lockstead_api::JobState;
use lockstead_api::ListOptions;
use lockstead_api::PAUSE_JOB_PATH;
use lockstead_api::PauseBody;
use lockstead_api::PauseJobBody;
use lockstead_api::RESUME_JOB_PATH;
use lockstead_api::ResumeJobBody;
use lockstead_api::UnhealthyMember;
use lockstead_core::jobs::JobSetting;
use lockstead_core::jobs::Pause;

fn added_in_7a86b8b() {
    let _ = |it: AcquireRequest| -> Option<Vec<String>> { it.any_of };
    let _ = |it: AcquireRequest| -> Option<String> { it.zone_rule };
    let _ = |it: Granted| -> Vec<String> { it.warnings };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<UnhealthyMember>();
    }
    let _ = |it: UnhealthyMember| -> NodeId { it.id };
    let _ = |it: UnhealthyMember| -> String { it.reason };
    let _ = |it: UnhealthyMember| -> String { it.message };
    let _ = |it: Waiter| -> Vec<String> { it.any_of };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<DeclareJobBody>();
    }
    let _ = |it: DeclareJobBody| -> String { it.name };
    let _ = |it: DeclareJobBody| -> String { it.schedule };
    let _ = |it: DeclareJobBody| -> Option<String> { it.zone };
    let _ = |it: DeclareJobBody| -> Option<String> { it.zone_rule };
    let _ = |it: DeclareJobBody| -> Option<u64> { it.overdue_after_ms };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<DeclareJobAnswer>();
    }
    let _ = |it: DeclareJobAnswer| -> String { it.name };
    let _ = |it: DeclareJobAnswer| -> String { it.zone };
    let _ = |it: DeclareJobAnswer| -> String { it.next_period };
    let _ = |it: DeclareJobAnswer| -> Vec<String> { it.warnings };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<PauseJobBody>();
    }
    let _ = |it: PauseJobBody| -> String { it.name };
    let _ = |it: PauseJobBody| -> String { it.reason };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<ResumeJobBody>();
    }
    let _ = |it: ResumeJobBody| -> String { it.name };
    let _ = |it: ReleaseRequest| -> Option<u8> { it.exit_code };
    let _ = |it| match it {
        JobResult::Done | JobResult::Failed | JobResult::TimedOut => (),
        _ => (),
    };
    let _ = |it: RunBody| -> Option<String> { it.result };
    let _ = |it: RunBody| -> Option<u8> { it.exit_code };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<PauseBody>();
    }
    let _ = |it: PauseBody| -> String { it.reason };
    let _ = |it: PauseBody| -> String { it.at };
    let _ = |it: PauseBody| -> Option<String> { it.by };
    let _ = |it: JobBody| -> Option<u64> { it.overdue_after_ms };
    let _ = |it: JobBody| -> Option<PauseBody> { it.paused };
    let _ = |it: JobPage| -> Option<JobCounts> { it.counts };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<JobState>();
    }
    let _ = |it| match it {
        JobState::Paused | JobState::Overdue | JobState::Running | JobState::Failed | JobState::Ok => (),
        _ => (),
    };
    {
        fn has<
            T: Clone
                + Copy
                + Debug
                + Default
                + PartialEq
                + Eq
                + Serialize
                + DeserializeOwned
                + Sized
                + Send
                + Sync
                + Unpin,
        >() {
        }
        has::<JobCounts>();
    }
    let _ = |it: JobCounts| -> u64 { it.paused };
    let _ = |it: JobCounts| -> u64 { it.overdue };
    let _ = |it: JobCounts| -> u64 { it.running };
    let _ = |it: JobCounts| -> u64 { it.failed };
    let _ = |it: JobCounts| -> u64 { it.ok };
    let _ = |it: CallerAnswer| -> Option<String> { it.cluster_name };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<ListOptions>();
    }
    let _ = |it: ListOptions| -> String { it.contains };
    let _ = |it: ListOptions| -> Consistency { it.consistency };
    let _ = |it: JobsQuery| -> Option<JobState> { it.state };
    let _ = |it: JobsQuery| -> ListOptions { it.options };
    let _ = |it: JobQuery| -> Consistency { it.consistency };
    let _ = |it: HistoryQuery| -> Watched { it.watched };
    let _ = |it: HistoryQuery| -> Option<String> { it.since };
    let _ = |it: HistoryQuery| -> Option<Position> { it.after };
    let _ = |it: HistoryQuery| -> ListOptions { it.options };
    let _ = |it: MoreDetail| -> Option<PauseBody> { it.paused };
    let _ = |it: MoreDetail| -> Vec<String> { it.warnings };
    let _ = |it: LockHistory| -> Option<String> { it.next };
    let _ = |it: PastHold| -> String { it.name };
    let _ = |it: PastHold| -> Option<String> { it.broken_by };
    let _ = |it: PastHold| -> Option<String> { it.period };
    let _ = |it: PastHold| -> Option<String> { it.result };
    let _ = |it: PastHold| -> Option<u8> { it.exit_code };
    let _: &str = DECLARE_JOB_PATH;
    let _: &str = PAUSE_JOB_PATH;
    let _: &str = RESUME_JOB_PATH;
    {
        fn call(id: NodeId, reason: String, message: String) -> UnhealthyMember {
            UnhealthyMember::new(id, reason, message)
        }
    }
    {
        fn call(it: &DeclareJobBody) -> Result<LockKey, &'static str> {
            DeclareJobBody::check(it)
        }
    }
    {
        fn call(name: &str, zone: &str, next_period: WallTime, warnings: Vec<String>) -> DeclareJobAnswer {
            DeclareJobAnswer::new(name, zone, next_period, warnings)
        }
    }
    {
        fn call(it: PauseJobBody) -> Result<(LockKey, JobSetting), &'static str> {
            PauseJobBody::check(it)
        }
    }
    {
        fn call(it: ResumeJobBody) -> Result<(LockKey, JobSetting), &'static str> {
            ResumeJobBody::check(it)
        }
    }
    {
        fn has<T: From<&'static Pause>>() {}
        has::<PauseBody>();
    }
    {
        fn has<T: Extend<JobState>>() {}
        has::<JobCounts>();
    }
    {
        fn call(query: &str) -> Result<(ListQuery, ListOptions), ErrorBody> {
            ListQuery::parse_with_options(query)
        }
    }
}

use lockstead_api::AGE_HEADER;
use lockstead_api::Blocker;
use lockstead_api::CANCEL_PATH;
use lockstead_api::CancelRequest;
use lockstead_api::PAUSE_PATH;
use lockstead_api::PauseLockBody;
use lockstead_api::RESET_SEQUENCE_PATH;
use lockstead_api::RESUME_PATH;
use lockstead_api::ResetSequenceBody;
use lockstead_api::SequenceBody;
use lockstead_api::TOP_PATH;
use lockstead_api::TopAnswer;
use lockstead_api::TopQuery;
use lockstead_api::TopRow;
use lockstead_core::Cancel;
use lockstead_core::insight::Link;
use lockstead_core::insight::Top;
use lockstead_core::notes::LockPause;
use lockstead_core::notes::NoteChange;
use lockstead_core::notes::Sequenced;

fn added_in_9f7ba7ec() {
    let _ = |it: AcquireRequest| -> bool { it.continued };
    let _ = |it: AcquireRequest| -> Option<u64> { it.sequence };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<CancelRequest>();
    }
    let _ = |it: CancelRequest| -> Option<String> { it.name };
    let _ = |it: CancelRequest| -> Option<Vec<String>> { it.names };
    let _ = |it: CancelRequest| -> Option<Vec<String>> { it.any_of };
    let _ = |it: CancelRequest| -> Secret { it.request_id };
    let _ = |it: CancelRequest| -> Option<u64> { it.except_fence };
    let _ = |it: LockState| -> Vec<Blocker> { it.chain };
    let _ = |it: LockState| -> Option<PauseBody> { it.paused };
    let _ = |it: LockState| -> Option<SequenceBody> { it.sequence };
    let _ = |it: HeldLock| -> Option<PauseBody> { it.paused };
    let _ = |it: HeldLock| -> Option<SequenceBody> { it.sequence };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<Blocker>();
    }
    let _ = |it: Blocker| -> Option<String> { it.name };
    let _ = |it: Blocker| -> u64 { it.waiting_ms };
    let _ = |it: Blocker| -> Option<Fence> { it.fence };
    let _ = |it: Blocker| -> Option<u64> { it.held_ms };
    let _ = |it: Blocker| -> Option<String> { it.owner };
    let _ = |it: Blocker| -> BTreeMap<String, String> { it.metadata };
    let _ = |it: Blocker| -> bool { it.possible_deadlock };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<TopAnswer>();
    }
    let _ = |it: TopAnswer| -> String { it.since };
    let _ = |it: TopAnswer| -> bool { it.approximate };
    let _ = |it: TopAnswer| -> Vec<TopRow> { it.locks };
    let _ = |it: TopAnswer| -> Vec<TopRow> { it.prefixes };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<TopRow>();
    }
    let _ = |it: TopRow| -> String { it.name };
    let _ = |it: TopRow| -> u64 { it.waited_ms };
    let _ = |it: TopRow| -> u64 { it.held_ms };
    let _ = |it: TopRow| -> u64 { it.holds };
    let _ = |it: TopRow| -> u64 { it.refusals };
    let _ = |it: TopRow| -> u64 { it.expiries };
    let _ = |it: PauseBody| -> Option<String> { it.until };
    let _ = |it: ChangeJobAnswer| -> Option<String> { it.first_excused };
    let _ = |it: ChangeJobAnswer| -> Option<String> { it.last_excused };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<PauseLockBody>();
    }
    let _ = |it: PauseLockBody| -> String { it.name };
    let _ = |it: PauseLockBody| -> String { it.reason };
    let _ = |it: PauseLockBody| -> Option<u64> { it.for_ms };
    {
        fn has<
            T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin,
        >() {
        }
        has::<ResetSequenceBody>();
    }
    let _ = |it: ResetSequenceBody| -> String { it.name };
    let _ = |it: ResetSequenceBody| -> u64 { it.fence };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Serialize + DeserializeOwned + Sized + Send + Sync + Unpin>() {}
        has::<SequenceBody>();
    }
    let _ = |it: SequenceBody| -> u64 { it.number };
    let _ = |it: SequenceBody| -> u64 { it.fence };
    let _ = |it: SequenceBody| -> String { it.acquired_at };
    let _ = |it: SequenceBody| -> Option<String> { it.key };
    let _ = |it: SequenceBody| -> BTreeMap<String, String> { it.metadata };
    let _ = |it: ListOptions| -> Vec<(String, String)> { it.labels };
    let _ = |it: ListOptions| -> Option<String> { it.has };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<TopQuery>();
    }
    let _ = |it: TopQuery| -> String { it.prefix };
    let _ = |it: TopQuery| -> u64 { it.window_ms };
    let _ = |it: TopQuery| -> usize { it.limit };
    let _ = |it: MoreDetail| -> Option<Box<SequenceBody>> { it.sequence };
    let _ = |it: MoreDetail| -> Option<Box<PastHold>> { it.ended };
    let _ = |it: PastHold| -> u64 { it.waited_ms };
    let _ = |it| match it {
        NewerCode::NeedsUpgrade
        | NewerCode::AlreadyDone
        | NewerCode::ClockAhead
        | NewerCode::JobAhead
        | NewerCode::OtherZone
        | NewerCode::UnknownJob
        | NewerCode::JobRunning
        | NewerCode::JobStarted
        | NewerCode::InvalidPrefix
        | NewerCode::Cancelled
        | NewerCode::Superseded => (),
        _ => (),
    };
    let _: &str = CANCEL_PATH;
    let _: &str = TOP_PATH;
    let _: &str = PAUSE_PATH;
    let _: &str = RESUME_PATH;
    let _: &str = RESET_SEQUENCE_PATH;
    let _: &str = AGE_HEADER;
    {
        fn call(acquire: &AcquireRequest, except_fence: Option<u64>) -> Option<CancelRequest> {
            CancelRequest::of(acquire, except_fence)
        }
    }
    {
        fn call(it: CancelRequest) -> Result<Cancel, &'static str> {
            CancelRequest::check(it)
        }
    }
    {
        fn has<T: From<Link>>() {}
        has::<Blocker>();
    }
    {
        fn has<T: From<Top>>() {}
        has::<TopAnswer>();
    }
    {
        fn call(it: PauseLockBody) -> Result<(LockKey, NoteChange), &'static str> {
            PauseLockBody::check(it)
        }
    }
    {
        fn call(it: ResetSequenceBody) -> Result<(LockKey, NoteChange), &'static str> {
            ResetSequenceBody::check(it)
        }
    }
    {
        fn has<T: From<&'static Sequenced>>() {}
        has::<SequenceBody>();
    }
    {
        fn has<T: From<&'static LockPause>>() {}
        has::<PauseBody>();
    }
    {
        fn call(query: &str) -> Result<TopQuery, ErrorBody> {
            TopQuery::parse(query)
        }
    }
}

fn added_in_d2658352() {
    let _ = |it: LockPage| -> bool { it.filtered };
    let _ = |it: Blocker| -> bool { it.certain };
    let _ = |it: Blocker| -> Option<String> { it.state };
    let _ = |it: Blocker| -> Option<String> { it.waits_for_paused };
    let _ = |it: TopAnswer| -> bool { it.filtered };
    let _ = |it: JobPage| -> bool { it.filtered };
    let _ = |it: LockHistory| -> bool { it.filtered };
}
