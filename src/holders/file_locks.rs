//! File locks as `get`, `list` and `exec` show them.

use std::collections::BTreeMap;
use std::path::Path;

use lockstead_client::api::{HolderBody, LockMode};
use lockstead_core::Fence;
use lockstead_flock::{Hold, LockDir};

use crate::output::{Failure, escaped};
use crate::system::mark::{self, HOLDER_NAME};
use crate::system::processes::{Process, named};

/// As in `held by pid 311 (host=web-3 program=backup.sh), since …, fence 7`.
pub(crate) fn held_line(hold: &Hold) -> String {
    let inheritors = inheritors(hold);
    if inheritors.is_empty() {
        return format!("held by {}, fence {}", hold.metadata, hold.fence);
    }
    let last = if hold.metadata.is_empty() {
        String::new()
    } else {
        format!("; last taken at {} by a job that has ended ({})", hold.metadata.acquired_at, hold.metadata.owner_id)
    };
    escaped(&format!("held by {}, fence {}{last}", named(&inheritors), hold.fence))
}

/// As in `pid 311 (host=web-3 program=backup.sh)`, or the processes that have inherited the lock.
pub(crate) fn holder(hold: &Hold) -> String {
    let inheritors = inheritors(hold);
    let owner = || format!("pid {} ({})", hold.metadata.owner_pid, hold.metadata.owner_id);
    escaped(&if inheritors.is_empty() { owner() } else { named(&inheritors) })
}

/// The processes that keep a lock after the one named in its metadata has ended.
fn inheritors(hold: &Hold) -> Vec<Process> {
    let (owner, mut others): (Vec<_>, Vec<_>) = Process::all()
        .into_iter()
        .partition(|process| process.id.as_raw_pid().cast_unsigned() == hold.metadata.owner_pid);
    if owner.iter().any(|owner| owner.has_locked(&hold.path)) {
        return Vec::new();
    }
    others.retain(|process| {
        process.name != HOLDER_NAME
            && (process.has_locked(&hold.path) || mark::is_on(process.id, hold.fence) == Some(true))
    });
    others
}

pub(crate) fn holder_body(hold: &Hold) -> HolderBody {
    let inheritor = inheritors(hold).first().map(|inheritor| inheritor.id.as_raw_pid().cast_unsigned());
    let pid = inheritor.unwrap_or(hold.metadata.owner_pid).to_string();
    HolderBody {
        fence: Fence(hold.fence),
        owner: None,
        key: None,
        mode: LockMode::Exclusive,
        acquired_at: hold.metadata.acquired_at.clone(),
        expires_in_ms: 0,
        metadata: BTreeMap::from([("pid".to_owned(), pid), ("labels".to_owned(), hold.metadata.owner_id.clone())]),
        cooldown: None,
        done: false,
    }
}

/// The hold of a lock, if it has one.
pub(crate) fn hold(directory: &Path, name: &str) -> Result<Option<Hold>, Failure> {
    Ok(open(directory)?.map(|locks| locks.inspect(name)).transpose().map_err(Failure::usage)?.flatten())
}

/// Opens the lock directory if it exists. A read must not create it, because it would belong to the wrong user.
pub(crate) fn open(directory: &Path) -> Result<Option<LockDir>, Failure> {
    let exists = directory.try_exists().unwrap_or(true);
    exists.then(|| LockDir::open(directory)).transpose().map_err(Failure::usage)
}
