//! The replicated table as openraft's state machine. It is in memory only: a restart loads the newest snapshot and
//! replays the log after it.
//!
//! Invariants:
//! 1. `table`, `feed`, `last_applied` and `membership` change together, under one lock that is never held over an await.
//! 2. Replaying the log from the snapshot index rebuilds every live record. The log id at that index is always known:
//!    it is in the log, or it is the last one purged or applied.
//! 3. Until the replay reaches `built_at`, the table may show a state that never existed ([`Machine::is_complete`]).

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use futures::{Stream, TryStreamExt};
use lockstead_api::SnapshotBody;
use lockstead_core::events::{RING_EVENTS_MAX, Ring};
use lockstead_core::{Applied, Batch, NodeId, Table};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};

use super::LogStore;
use super::snapshot::{Contents, SnapshotFiles, StoredSnapshot};
use crate::error::OpenError;
use crate::host::{Host, StallPoint};
use crate::storage::feed::Feed;
use crate::storage::identity::ClusterCell;
use crate::types::{
    BatchBytes, Entry, EntryApplied, LogId, Membership, Snapshot, SnapshotData, SnapshotMeta, StoredMembership,
    TypeConfig,
};

/// About the bytes of the log that make one event, if it is a grant or an end.
const LOG_BYTES_PER_EVENT: u64 = 128;

/// The table with its feed, its membership and its snapshots. Clones share their state.
#[derive(Clone)]
pub(crate) struct StateMachine {
    host: Host,
    machine: Arc<Mutex<Machine>>,
    pub(super) log: LogStore,
    files: Arc<SnapshotFiles>,
    /// The reason why a snapshot could not be written, if that has happened.
    fault: Arc<OnceLock<String>>,
}

/// Is told the index of each entry that is applied, and the number of its grants.
pub(crate) type OnGrants = Box<dyn Fn(u64, u64) + Send>;

/// The state that results from the entries applied so far.
pub(crate) struct Machine {
    /// The locks.
    pub(crate) table: Table,
    /// The latest changes of the locks.
    pub(crate) feed: Feed,
    pub(crate) on_grants: OnGrants,
    /// The last entry applied.
    pub(crate) last_applied: Option<LogId>,
    /// The last membership applied.
    pub(crate) membership: StoredMembership,
    /// The table is complete once the log is applied up to this index.
    pub(crate) built_at: u64,
    /// The entries up to this index were far from the log's end at the start. Their renewals make no events, which would
    /// take a third of the replay's time, only for the ring to forget nearly all of them.
    far_upto: u64,
    /// The addresses of removed members, in lower case. The set only grows, so the log may be replayed over it.
    vacated: BTreeSet<String>,
    snapshot: Option<StoredSnapshot>,
    snapshot_built_at: u64,
    snapshots_built: u64,
    snapshots_installed: u64,
    /// The membership as of the current snapshot, and those applied since.
    memberships: VecDeque<StoredMembership>,
}

impl StateMachine {
    /// Loads the newest snapshot of the directory `dir`, which is made if missing. Blocks.
    ///
    /// # Errors
    /// [`OpenError::Damaged`] if a snapshot is damaged, or if no snapshot covers the purged part of the log.
    pub(crate) fn open(host: Host, dir: &Path, log: LogStore, cluster: ClusterCell) -> Result<Self, OpenError> {
        let files = SnapshotFiles::open(host.files.clone(), dir, cluster)?;
        let snapshot = files.load(log.purged())?;
        let log_id = snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id);
        if log.is_blank() && log_id.is_some_and(|log_id| log_id.index() > 0) {
            let why = "there is a snapshot of a log, and the log beside it is empty: it was removed or lost";
            return Err(OpenError::Damaged { file: dir.to_owned(), why: why.to_owned() });
        }
        let mut machine = Machine::new(Feed::new(host.clock.clone(), Ring::with_room(host.bounds.kept_events)));
        if let Some(snapshot) = snapshot {
            let contents = Contents::decode(&snapshot.data).map_err(|why| why.refuse(dir.to_owned()))?;
            machine.replace(&contents, snapshot);
        }
        let kept_events = host.bounds.kept_events.unwrap_or(RING_EVENTS_MAX) as u64;
        machine.far_upto = log.index_before_last(kept_events * LOG_BYTES_PER_EVENT).unwrap_or(0);
        Ok(Self { host, machine: Arc::new(Mutex::new(machine)), log, files: Arc::new(files), fault: Arc::default() })
    }

    /// Locks the state, so that no entry is applied while the guard lives. The guard must not be kept over an await.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Machine> {
        self.machine.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `read` with the locked state.
    pub(crate) fn with<R>(&self, read: impl FnOnce(&Machine) -> R) -> R {
        read(&self.lock())
    }

    /// Returns the log id at `index`, from the last applied entry, the current snapshot or the log.
    pub(super) fn log_id_at(&self, machine: &Machine, index: u64) -> Option<LogId> {
        let known = [machine.last_applied, machine.snapshot_log_id()];
        let known = known.into_iter().flatten().find(|log_id| log_id.index() == index);
        known.or_else(|| {
            let found = self.log.log_id_at(index);
            found.inspect_err(|error| tracing::error!(%error, index, "the log cannot be read")).ok().flatten()
        })
    }

    /// Checks that the data directory is still this node's, and has all that the next start needs. If only the newest
    /// snapshot is gone, it is written again from memory. Blocks.
    ///
    /// # Errors
    /// The data is lost.
    pub(crate) fn check_data(&self) -> io::Result<()> {
        let anchor = &self.host.anchor;
        anchor.check()?;
        let Some(path) = self.files.missing() else { return Ok(()) };
        // The first snapshot is on disk a moment before it is in memory. The next check finds it.
        let Some(snapshot) = self.lock().snapshot.clone() else { return Ok(()) };
        match self.files.write_again(&snapshot) {
            Ok(()) => tracing::warn!(
                "the snapshot {} was deleted, and this node has written it again. It can't start without that file, so \
                 keep clean-up jobs away from the data directory",
                path.display()
            ),
            Err(error) => {
                tracing::error!("the snapshot {} is gone, and can't be written again: {error}", path.display());
                anchor.miss(&path);
            }
        }
        anchor.check()
    }

    async fn persist(&self, meta: &SnapshotMeta, data: SnapshotData) -> io::Result<StoredSnapshot> {
        let (files, meta) = (Arc::clone(&self.files), meta.clone());
        let persisted = self.host.unblock(move || files.persist(&meta, &data)).await;
        persisted?.inspect_err(|error| {
            self.fault.get_or_init(|| format!("a snapshot could not be written: {error}"));
        })
    }

    /// The reason why a snapshot could not be written. openraft has stopped then, and the process must stop too.
    pub(crate) fn fault(&self) -> Option<&str> {
        self.fault.get().map(String::as_str)
    }
}

impl Machine {
    fn new(feed: Feed) -> Self {
        Self {
            table: Table::default(),
            feed,
            on_grants: Box::new(|_, _| {}),
            last_applied: None,
            membership: StoredMembership::default(),
            built_at: 0,
            far_upto: 0,
            vacated: BTreeSet::new(),
            snapshot: None,
            snapshot_built_at: 0,
            snapshots_built: 0,
            snapshots_installed: 0,
            memberships: VecDeque::new(),
        }
    }

    /// Whether the replay has reached `built_at`. Before that the table may show a state that never existed, so reads,
    /// key checks, backups and promotion must not use it.
    pub(crate) fn is_complete(&self) -> bool {
        self.applied_index() >= self.built_at
    }

    /// The index of the last entry applied; 0 before the first.
    pub(crate) fn applied_index(&self) -> u64 {
        self.last_applied.map_or(0, |log_id| log_id.index())
    }

    /// The snapshot index that a snapshot taken now would have. It is `None` before the first entry.
    pub(crate) fn next_snapshot_index(&self) -> Option<u64> {
        self.last_applied.map(|last_applied| self.table.snapshot_index(last_applied.index()))
    }

    /// The members that have an address of a removed member.
    pub(crate) fn successors(&self) -> Vec<NodeId> {
        let is_vacated = |address: &str| self.vacated.contains(&address.to_ascii_lowercase());
        let members = self.membership.membership().nodes();
        members.filter(|(_, member)| is_vacated(&member.api) || is_vacated(&member.peer)).map(|(id, _)| *id).collect()
    }

    /// Snapshots built and installed since this process opened the directory.
    pub(crate) fn snapshots_made(&self) -> (u64, u64) {
        (self.snapshots_built, self.snapshots_installed)
    }

    /// The newest snapshot on disk.
    pub(crate) fn snapshot_view(&self) -> Option<SnapshotBody> {
        let snapshot = self.snapshot.as_ref()?;
        let index = self.snapshot_log_id()?.index();
        Some(SnapshotBody::new(index, self.snapshot_built_at, snapshot.file_bytes))
    }

    fn snapshot_log_id(&self) -> Option<LogId> {
        self.snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id)
    }

    pub(super) fn apply(&mut self, entry: Entry) -> io::Result<EntryApplied> {
        let applied = match entry.payload {
            EntryPayload::Blank => Applied::Done,
            EntryPayload::Normal(bytes) => self.apply_records(entry.log_id, &bytes)?,
            EntryPayload::Membership(membership) => {
                // A removed node is retired, so that its id never becomes a member again.
                let known = self.membership.membership().nodes();
                for (gone, member) in known.filter(|(id, _)| membership.get_node(id).is_none()) {
                    self.table.retire(*gone);
                    self.vacated.extend([member.api.to_ascii_lowercase(), member.peer.to_ascii_lowercase()]);
                }
                // During a joint consensus the smaller set of voters counts, because both sets have to be large enough.
                let voters = membership.get_joint_config().iter().map(BTreeSet::len).min().unwrap_or(0);
                self.table.note_voters(u64::try_from(voters).unwrap_or(u64::MAX));
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                self.memberships.push_back(self.membership.clone());
                Applied::Done
            }
        };
        self.last_applied = Some(entry.log_id);
        self.feed.applied(entry.log_id.index());
        Ok(EntryApplied(applied))
    }

    fn apply_records(&mut self, log_id: LogId, bytes: &BatchBytes) -> io::Result<Applied> {
        let (index, term) = (log_id.index(), log_id.committed_leader_id().term);
        let grants_before = self.table.grants_applied();
        let applied = if !self.is_complete() {
            self.table.apply_encoded(index, term, &bytes.0)
        } else if index <= self.far_upto {
            self.feed.skip_renewals(index);
            self.table.replay(index, term, &bytes.0, &mut |time, event| self.feed.push(time, event))
        } else {
            self.table.apply_with_events(index, term, &bytes.0, &mut |time, event| self.feed.push(time, event))
        };
        (self.on_grants)(index, self.table.grants_applied() - grants_before);
        applied.map_err(|error| {
            let why = format!("log entry {log_id} cannot be applied: {error}");
            io::Error::new(io::ErrorKind::InvalidData, why)
        })
    }

    /// Replaces the whole state with that of a snapshot.
    fn replace(&mut self, contents: &Contents, snapshot: StoredSnapshot) {
        self.table = Table::from_residue(&contents.residue);
        self.last_applied = snapshot.meta.last_log_id;
        self.membership = snapshot.meta.last_membership.clone();
        self.built_at = contents.built_at;
        self.vacated.clone_from(&contents.vacated);
        self.feed.skip_to(self.applied_index().max(self.built_at));
        self.adopt(contents.built_at, snapshot);
    }

    /// Makes a snapshot the current one, without changing the table.
    fn adopt(&mut self, built_at: u64, snapshot: StoredSnapshot) {
        let log_id = snapshot.meta.last_log_id;
        self.memberships.retain(|membership| *membership.log_id() > log_id);
        self.memberships.push_front(snapshot.meta.last_membership.clone());
        self.snapshot_built_at = built_at;
        self.snapshot = Some(snapshot);
    }

    fn membership_at(&self, log_id: LogId) -> StoredMembership {
        let upto = |membership: &&StoredMembership| *membership.log_id() <= Some(log_id);
        self.memberships.iter().rev().find(upto).cloned().unwrap_or_default()
    }

    fn contents(&self) -> Contents {
        Contents {
            built_at: self.applied_index().max(self.built_at),
            residue: self.table.residue(),
            vacated: self.vacated.clone(),
        }
    }
}

/// Checks that entries from another node can be appended after `before`. An entry that can't be applied must not get
/// into the log, because it would stop this node at every start.
///
/// # Errors
/// The reason, with the entry's log id.
pub(crate) fn check_entries(before: Option<LogId>, entries: &[Entry]) -> Result<(), String> {
    let mut next = before.map_or(0, |before| before.index().saturating_add(1));
    for entry in entries {
        let checked = match &entry.payload {
            _ if entry.log_id.index() != next => Err(format!("entry {next} is missing before it")),
            EntryPayload::Blank => Ok(()),
            EntryPayload::Normal(bytes) => Batch::decode(&bytes.0).map(drop).map_err(|error| error.to_string()),
            EntryPayload::Membership(membership) => check_membership(membership),
        };
        checked.map_err(|why| format!("log entry {}: {why}", entry.log_id))?;
        next = next.saturating_add(1);
    }
    Ok(())
}

/// Checks that a snapshot from another node can be installed.
///
/// # Errors
/// The reason why it can't.
pub(crate) fn check_snapshot(meta: &SnapshotMeta, data: &[u8]) -> Result<(), String> {
    let contents = Contents::decode(data).map(drop).map_err(|why| why.to_string());
    contents
        .and_then(|()| check_membership(meta.last_membership.membership()))
        .map_err(|why| format!("a snapshot: {why}"))
}

/// Checks that a membership has voters, and that all of them are members. Without voters, openraft would assume a
/// quorum for everything.
fn check_membership(membership: &Membership) -> Result<(), String> {
    let sets = membership.get_joint_config();
    let has_voters = !sets.is_empty() && sets.iter().all(|set| !set.is_empty());
    let stranger = membership.voter_ids().find(|id| membership.get_node(id).is_none());
    match stranger {
        None if has_voters => Ok(()),
        None => Err("its membership has no voters".to_owned()),
        Some(id) => Err(format!("node {id} votes in its membership without being a member")),
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok(self.with(|machine| (machine.last_applied, machine.membership.clone())))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.host.stalls.before(StallPoint::Apply).await;
            let applied = self.lock().apply(entry)?;
            if let Some(responder) = responder {
                responder.send(applied);
            }
        }
        Ok(())
    }

    /// openraft sets `force` only when a purged log has no snapshot.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        let machine = self.lock();
        let Some(last_applied) = machine.last_applied else {
            // Opening refuses a purged log without a snapshot; only openraft's own test suite comes here with `force`.
            let (meta, contents) = (SnapshotMeta::default(), machine.contents());
            return force.then(|| SnapshotBuilder { machine: self.clone(), meta, contents });
        };
        let index = machine.table.snapshot_index(last_applied.index());
        if !force && machine.snapshot_log_id().is_some_and(|log_id| log_id.index() >= index) {
            return None;
        }
        let log_id = self.log_id_at(&machine, index)?;
        let meta = SnapshotMeta { last_log_id: Some(log_id), last_membership: machine.membership_at(log_id) };
        Some(SnapshotBuilder { machine: self.clone(), meta, contents: machine.contents() })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        unreachable!("openraft calls it only from the default of try_create_snapshot_builder")
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: SnapshotData) -> Result<(), io::Error> {
        let contents = Contents::decode(&data).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))?;
        let snapshot = self.persist(meta, data).await?;
        let mut machine = self.lock();
        machine.replace(&contents, snapshot);
        machine.snapshots_installed += 1;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.lock().snapshot.as_ref().map(snapshot_of))
    }
}

/// A snapshot captured and not yet written.
pub(crate) struct SnapshotBuilder {
    machine: StateMachine,
    meta: SnapshotMeta,
    contents: Contents,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let snapshot = self.machine.persist(&self.meta, self.contents.encode()).await?;
        let mut machine = self.machine.lock();
        match &machine.snapshot {
            // A snapshot that was installed meanwhile is newer, so it stays the current one.
            Some(current) if current.meta.last_log_id > self.meta.last_log_id => Ok(snapshot_of(current)),
            _ => {
                let built = snapshot_of(&snapshot);
                machine.adopt(self.contents.built_at, snapshot);
                machine.snapshots_built += 1;
                Ok(built)
            }
        }
    }
}

fn snapshot_of(snapshot: &StoredSnapshot) -> Snapshot {
    Snapshot { meta: snapshot.meta.clone(), snapshot: snapshot.data.clone() }
}
