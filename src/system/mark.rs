//! The mark that `exec` puts into the environment of a job: `PID:FENCE` for each `exec` around it, outermost first.
//!
//! The fence identifies a hold however its cluster or directory was spelled. Fences begin at the wall clock in
//! microseconds, so those of different clusters differ too. A file lock without a fencing token has 0, which identifies
//! nothing.

use rustix::process::Pid;

use super::processes;

pub(crate) const VARIABLE: &str = "LOCKSTEAD_EXEC";
/// The name of the process that holds a lock for `exec`. It differs from `lockstead`, so that `killall lockstead` does
/// not kill both `exec` and its holder.
pub(crate) const HOLDER_NAME: &str = "lockstead-hold";

/// The mark for a job that this process starts.
pub(crate) fn for_job(fence: u64) -> String {
    format!("{} {}:{fence}", own(), std::process::id()).trim_start().to_owned()
}

/// The part of the mark for each `exec` around this process, outermost first.
pub(crate) fn enclosing() -> Vec<String> {
    let is_valid = |part: &&str| {
        part.split_once(':').is_some_and(|(pid, fence)| pid.parse::<u32>().is_ok() && fence.parse::<u64>().is_ok())
    };
    own().split(' ').filter(is_valid).map(str::to_owned).collect()
}

/// The fences of the locks under which this process runs.
pub(crate) fn enclosing_fences() -> Vec<u64> {
    fences(&own())
}

/// Whether this process runs under that `exec`, and its lock has no fence.
pub(crate) fn encloses_without_fence(exec: Pid) -> bool {
    enclosing().contains(&format!("{}:0", exec.as_raw_pid()))
}

/// Whether a process runs under the lock with this fence; `None` if its environment can't be read.
pub(crate) fn is_on(process: Pid, fence: u64) -> Option<bool> {
    processes::variable(process, VARIABLE).map(|mark| fences(&mark).contains(&fence))
}

/// Whether a process belongs to the job that this `exec` started; `None` if its environment can't be read.
pub(crate) fn is_of_job(process: Pid, exec: Pid, fence: u64) -> Option<bool> {
    let wanted = format!("{}:{fence}", exec.as_raw_pid());
    processes::variable(process, VARIABLE).map(|mark| mark.split(' ').any(|part| part == wanted))
}

fn own() -> String {
    std::env::var(VARIABLE).unwrap_or_default()
}

fn fences(mark: &str) -> Vec<u64> {
    mark.split(' ').filter_map(|part| part.split_once(':')?.1.parse().ok()).filter(|fence| *fence > 0).collect()
}
