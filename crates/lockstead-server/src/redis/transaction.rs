//! The state of a connection between `WATCH` or `MULTI`, and `EXEC`.

use std::sync::Arc;

use lockstead_core::LockKey;
use lockstead_core::swap::{STEPS_MAX, Standing};

use super::changes::{Changes, catch_up};
use super::command::{Command, database};
use super::draft::too_many_keys;
use super::failure::Failure;
use super::key::name_of;
use super::leader::Leader;
use super::resp::Reply;
use super::scripts::{Script, Scripts};
use super::work::Call;
use crate::node::Locks;

/// The limits of the commands between `MULTI` and `EXEC`.
const COMMANDS_MAX: usize = 256;
const BYTES_MAX: usize = 128 * 1_024;

/// The commands since `MULTI`.
pub(super) struct Queue {
    pub(super) calls: Vec<Call>,
    bytes: usize,
    /// Its different scripts. It keeps them in memory, even if the node's cache drops them.
    scripts: Vec<Arc<Script>>,
    /// The database of the next command, and of the connection once the transaction has run.
    pub(super) database: u8,
    /// A command could not be queued, so `EXEC` must not run the others.
    pub(super) is_aborted: bool,
}

/// The keys of `WATCH`.
#[derive(Default)]
pub(super) struct Watched {
    standings: Vec<(LockKey, Standing)>,
    /// The changes of the keys that no Redis client held. Such a key can change, and then look as it did before.
    changes: Vec<Changes>,
    /// A `WATCH` has failed. Clients send more behind it without waiting, so `EXEC` must not run unguarded.
    has_failed: bool,
}

impl Queue {
    pub(super) fn new(database: u8) -> Self {
        Self { calls: Vec::new(), bytes: 0, scripts: Vec::new(), database, is_aborted: false }
    }

    pub(super) fn push(&mut self, command: &Command, scripts: &Scripts) -> Result<Reply, Failure> {
        let call = self.call(command, scripts).and_then(|call| self.count_script(&call).map(|()| call));
        let call = call.inspect_err(|_| self.is_aborted = true)?;
        self.calls.push(call);
        Ok(Reply::Status("QUEUED".to_owned()))
    }

    fn count_script(&mut self, call: &Call) -> Result<(), Failure> {
        let Call::Script(_, invocation) = call else { return Ok(()) };
        if self.scripts.iter().any(|known| Arc::ptr_eq(known, &invocation.script)) {
            return Ok(());
        }
        if self.scripts.iter().chain([&invocation.script]).map(|script| script.source().len()).sum::<usize>()
            > BYTES_MAX
        {
            return Err(Failure::refused("the different scripts of a transaction have at most 128 KiB"));
        }
        self.scripts.push(Arc::clone(&invocation.script));
        Ok(())
    }

    fn call(&mut self, command: &Command, scripts: &Scripts) -> Result<Call, Failure> {
        command.kind()?;
        self.bytes = self.bytes.saturating_add(command.bytes());
        if self.calls.len() == COMMANDS_MAX || self.bytes > BYTES_MAX {
            return Err(Failure::Refused(format!("a transaction has at most {COMMANDS_MAX} commands and 128 KiB")));
        }
        match command.name.as_str() {
            "unwatch" => Ok(Call::Answered(Reply::ok())),
            "select" => {
                let selected = database(&command.arguments[0]).map(|database| self.database = database);
                Ok(Call::Answered(selected.map_or_else(Reply::Error, |()| Reply::ok())))
            }
            name => Call::new(self.database, command, scripts)
                .ok_or_else(|| Failure::Refused(format!("'{name}' is not supported in a transaction"))),
        }
    }
}

impl Watched {
    /// `WATCH`. A key that is watched already keeps its earlier state.
    pub(super) async fn add(
        &mut self,
        leader: &Leader<'_, impl Locks>,
        database: u8,
        keys: &[Vec<u8>],
    ) -> Result<(), Failure> {
        self.try_add(leader, database, keys).await.inspect_err(|_| self.has_failed = true)
    }

    async fn try_add(
        &mut self,
        leader: &Leader<'_, impl Locks>,
        database: u8,
        keys: &[Vec<u8>],
    ) -> Result<(), Failure> {
        let mut locks = Vec::new();
        for key in keys {
            let lock = LockKey::in_default(&name_of(database, key)?);
            if !locks.contains(&lock) && self.standings.iter().all(|(watched, _)| *watched != lock) {
                locks.push(lock);
            }
            if self.standings.len() + locks.len() > STEPS_MAX {
                return Err(too_many_keys());
            }
        }
        let known = leader.read(&locks).await?;
        let not_open = known.iter().filter(|(_, found)| !matches!(found.standing, Standing::Open { .. }));
        let not_open: Vec<_> = not_open.map(|(lock, _)| lock).collect();
        if !not_open.is_empty() {
            catch_up(leader.node).await?;
        }
        for lock in not_open {
            let mut changes = Changes::of_lock(leader.node, lock)?;
            // After a first read, the changes of other locks can't push this cursor out of the feed.
            changes.read(leader.node);
            self.changes.push(changes);
        }
        self.standings.extend(known.into_iter().map(|(lock, found)| (lock, found.standing)));
        Ok(())
    }

    /// The states that the swap of `EXEC` has to find. `None` if a key may have changed.
    pub(super) async fn into_expected(self, node: &impl Locks) -> Result<Option<Vec<(LockKey, Standing)>>, Failure> {
        if self.has_failed {
            return Ok(None);
        }
        if !self.changes.is_empty() {
            catch_up(node).await?;
        }
        for mut changes in self.changes {
            if changes.any(node, |_| true).await != Some(false) {
                return Ok(None);
            }
        }
        Ok(Some(self.standings))
    }
}
