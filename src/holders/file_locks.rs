//! File locks as `get`, `list` and `exec` show them.

use std::collections::BTreeMap;
use std::path::Path;

use lockstead_client::api::{GetAnswer, HolderBody, ListAnswer, ListedLock, LockMode};
use lockstead_core::Fence;
use lockstead_flock::{Hold, LockDir};
use serde::Serialize;

use crate::calls::print;
use crate::output::exit::{Exit, Failure, say};
use crate::output::text::{plain, quoted};
use crate::system::mark::{self, HOLDER_NAME};
use crate::system::processes::{Process, named};

/// `lockstead get`.
pub(crate) async fn get(directory: &Path, name: &str, json: bool) -> Result<Exit, Failure> {
    let hold = open(directory)?.map(|locks| locks.inspect(name)).transpose().map_err(Failure::usage)?.flatten();
    let not_held = format!("{} is not held", quoted(name));
    match (&hold, json) {
        (Some(hold), false) => print(format!("{}\n  {}", quoted(name), held_line(hold)).as_bytes()).await?,
        (Some(hold), true) => {
            let holders = vec![holder_body(hold)];
            print_json(&GetAnswer { name: name.to_owned(), holders, waiters: Vec::new(), stale: false }).await?;
        }
        (None, false) => say(&not_held),
        (None, true) => print_json(&serde_json::json!({"error": {"code": "not_held", "message": not_held}})).await?,
    }
    Ok(if hold.is_some() { Exit::Done } else { Exit::NothingHeld })
}

/// `lockstead list`.
pub(crate) async fn list(directory: &Path, prefix: &str, json: bool) -> Result<Exit, Failure> {
    let mut holds = open(directory)?.map_or(Ok(Vec::new()), |locks| locks.holds()).map_err(Failure::usage)?;
    holds.retain(|hold| hold.name.starts_with(prefix));
    if json {
        let locks = holds.iter().map(|hold| ListedLock { name: hold.name.clone(), holders: vec![holder_body(hold)] });
        print_json(&ListAnswer { locks: locks.collect(), next: None }).await?;
    } else {
        holds.sort_by_key(|hold| hold.fence);
        let locks: Vec<_> = holds.iter().map(|hold| format!("{}\n  {}", plain(&hold.name), held_line(hold))).collect();
        let text = if locks.is_empty() { "no lock is held".to_owned() } else { locks.join("\n\n") };
        print(text.as_bytes()).await?;
    }
    Ok(Exit::Done)
}

/// As in `held by pid 311 (host=web-3 program=backup.sh), since …, fence 7`.
pub(crate) fn held_line(hold: &Hold) -> String {
    let heirs = heirs(hold);
    if heirs.is_empty() {
        return format!("held by {}, fence {}", hold.metadata, hold.fence);
    }
    let last = if hold.metadata.is_empty() {
        String::new()
    } else {
        format!("; last taken at {} by a job that has ended ({})", hold.metadata.acquired_at, hold.metadata.owner_id)
    };
    plain(&format!("held by {}, fence {}{last}", named(&heirs), hold.fence))
}

/// The processes that keep a lock after the one named in its metadata has ended.
fn heirs(hold: &Hold) -> Vec<Process> {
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

fn holder_body(hold: &Hold) -> HolderBody {
    let heir = heirs(hold).first().map(|heir| heir.id.as_raw_pid().cast_unsigned());
    let pid = heir.unwrap_or(hold.metadata.owner_pid).to_string();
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

/// A look creates no directory: it would belong to the wrong user.
fn open(directory: &Path) -> Result<Option<LockDir>, Failure> {
    let exists = directory.try_exists().unwrap_or(true);
    exists.then(|| LockDir::open(directory)).transpose().map_err(Failure::usage)
}

async fn print_json(answer: &impl Serialize) -> Result<(), Failure> {
    print(&serde_json::to_vec(answer).map_err(|error| Failure::new(Exit::Internal, error))?).await
}
