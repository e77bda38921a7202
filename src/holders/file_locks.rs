//! File locks as `get`, `list` and `exec` show them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use lockstead_client::api::HolderBody;
use lockstead_core::Fence;
use lockstead_flock::{Hold, LockDir, NAME_BYTES_MAX};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};

use crate::options::Files;
use crate::output::{Failure, escaped, say};
use crate::system::mark::{self, HOLDER_NAME};
use crate::system::processes::{Process, has_flock_of, named};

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
pub(crate) fn inheritors(hold: &Hold) -> Vec<Process> {
    let (lockers, others): (Vec<_>, Vec<_>) = Process::all().into_iter().partition(|it| it.has_locked(&hold.path));
    if lockers.iter().any(|locker| locker.has_id(hold.metadata.owner_pid)) {
        return Vec::new();
    }
    let marked = others.into_iter().filter(|process| is_marked(process, hold));
    let mut found: Vec<_> = lockers.into_iter().chain(marked).filter(|process| process.name != HOLDER_NAME).collect();
    found.sort_by_key(|process| process.id.as_raw_pid());
    found
}

fn is_marked(process: &Process, hold: &Hold) -> bool {
    match owner(hold) {
        Some(exec) if hold.fence == 0 => mark::is_of_job(process.id, exec, 0) == Some(true),
        _ => mark::is_on(process.id, hold.fence) == Some(true),
    }
}

fn owner(hold: &Hold) -> Option<Pid> {
    Pid::from_raw(hold.metadata.owner_pid.try_into().ok()?)
}

/// The names of the processes that keep a lock, if the job that took it has surely ended.
pub(crate) fn left_behind(hold: &Hold) -> Option<String> {
    let mut lockers = Process::all();
    lockers.retain(|process| process.has_locked(&hold.path));
    // An exec has the files open for as long as it runs. The holder of a nested one may have them too.
    let has_exec = |holder: &Process| lockers.iter().any(|locker| Some(locker.id) == holder.parent);
    let owner_runs = lockers.iter().any(|locker| locker.has_id(hold.metadata.owner_pid));
    let orphan = lockers.iter().find(|it| !owner_runs && it.name == HOLDER_NAME && !has_exec(it));
    let has_dead_owner = || owner(hold).is_some_and(|it| test_kill_process(it) == Err(Errno::SRCH) && has_flock_of(it));
    (orphan.is_some() || has_dead_owner()).then(|| match (&inheritors(hold)[..], orphan) {
        ([], Some(holder)) => format!("the processes that {holder} waits for"),
        ([], None) => "processes of another user".to_owned(),
        (found, _) => named(found),
    })
}

/// Whether an `exec` around this process has the hold.
pub(crate) fn encloses(hold: &Hold) -> bool {
    let is_its_exec = |it: &Process| mark::encloses_without_fence(it.id) && it.has_locked(&hold.path);
    mark::enclosing_fences().contains(&hold.fence) || hold.fence == 0 && Process::all().iter().any(is_its_exec)
}

/// No fence ties the metadata to a hold without a fencing token. It counts as long as a process of that job runs.
fn with_metadata_of_job(hold: Hold) -> Hold {
    if hold.fence > 0 {
        return hold;
    }
    let mut described = hold.clone();
    described.metadata = lockstead_flock::read_metadata(&hold.name);
    if Process::all().iter().any(|process| is_marked(process, &described)) { described } else { hold }
}

pub(crate) fn holder_body(hold: &Hold) -> HolderBody {
    let inheritor = inheritors(hold).first().map(|inheritor| inheritor.id.as_raw_pid().cast_unsigned());
    body(hold, inheritor.unwrap_or(hold.metadata.owner_pid))
}

pub(crate) fn body(hold: &Hold, pid: u32) -> HolderBody {
    let labels = [("pid".to_owned(), pid.to_string()), ("labels".to_owned(), hold.metadata.owner_id.clone())];
    HolderBody::of_file_lock(Fence(hold.fence), hold.metadata.acquired_at.clone(), BTreeMap::from(labels))
}

/// The hold of a lock, if it has one.
pub(crate) fn hold(files: &Files, name: &str) -> Result<Option<Hold>, Failure> {
    match files {
        Files::InDirectory(directory) => {
            open(directory)?.map_or(Ok(None), |locks| locks.inspect(name)).map_err(unusable)
        }
        Files::AtPath => Ok(lockstead_flock::inspect(path(name)?).map_err(unusable)?.map(with_metadata_of_job)),
    }
}

/// The latest hold of a lock, if it is known.
pub(crate) fn last_hold(files: &Files, name: &str) -> Result<Option<Hold>, Failure> {
    match files {
        Files::InDirectory(directory) => {
            let Some(locks) = open(directory)? else { return Ok(None) };
            let path = locks.lock_path(name).map_err(unusable)?;
            Ok(lockstead_flock::last_hold(path).ok().flatten())
        }
        Files::AtPath => lockstead_flock::last_hold(path(name)?).map_err(unusable),
    }
}

/// Opens the lock directory if it exists. A read must not create it, because it would belong to the wrong user.
pub(crate) fn open(directory: &Path) -> Result<Option<LockDir>, Failure> {
    if is_missing(directory) { Ok(None) } else { LockDir::open(directory).map(Some).map_err(unusable) }
}

/// Warns that the lock directory is missing. That is normal under `/run` after a boot, but it may be a typing mistake.
pub(crate) fn warn_if_missing(files: &Files) {
    if let Files::InDirectory(directory) = files
        && is_missing(directory)
    {
        let advice = "Check --endpoints. The first `lockstead exec` creates it";
        say(&format!("warning: the lock directory {} does not exist. {advice}", directory.display()));
    }
}

fn is_missing(directory: &Path) -> bool {
    !directory.try_exists().unwrap_or(true)
}

/// The path that `--file` makes of a lock's name.
pub(crate) fn path(name: &str) -> Result<&Path, Failure> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(Failure::usage(format!("--file needs a path of 1 to {NAME_BYTES_MAX} bytes, not {}", name.len())));
    }
    let directory = Files::AtPath.directory_of(name);
    if is_missing(directory) {
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        return Err(unusable(format!("the directory {} of --file does not exist", directory.display())));
    }
    Ok(Path::new(name))
}

/// The failure for an error whose text has a path in it.
pub(crate) fn unusable(error: impl Display) -> Failure {
    Failure::usage(error)
}
