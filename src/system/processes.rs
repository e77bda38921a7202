//! The processes of this machine, as far as `/proc` shows them.
//!
//! `/proc` may be missing, hide processes (`hidepid`), or belong to another PID namespace, so an empty result proves
//! nothing. Its files are bytes: the kernel cuts a process name after 15 of them, also inside a UTF-8 character.
//! The POSIX form does without it.

use std::collections::HashSet;
use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, getpid};

use super::files::read_lossy;

/// A message names at most this many processes.
pub(crate) const NAMED_MAX: usize = 10;
pub(crate) const NAME_BYTES_MAX: usize = 15;

/// One process, at the moment when it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) id: Pid,
    /// The name, for display. Bytes that are not UTF-8 are replaced.
    pub(crate) name: String,
    /// `None` outside of this PID namespace.
    pub(crate) parent: Option<Pid>,
    /// `None` outside of this PID namespace.
    pub(crate) group: Option<Pid>,
    pub(crate) is_zombie: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PipeEnd {
    Read,
    Write,
}

impl Process {
    /// All processes that `/proc` shows.
    pub(crate) fn all() -> Vec<Self> {
        let entries = is_mounted().then(|| fs::read_dir("/proc").ok()).flatten().into_iter().flatten().flatten();
        let ids = entries.filter_map(|entry| parse_id(entry.file_name().to_str()?));
        ids.filter_map(|id| Self::parse(id, &fs::read(file(id, "stat")).ok()?)).collect()
    }

    fn parse(id: Pid, stat: &[u8]) -> Option<Self> {
        let stat = String::from_utf8_lossy(stat);
        let (name, fields) = stat.split_once('(')?.1.rsplit_once(')')?;
        let fields: Vec<&str> = fields.split_whitespace().collect();
        // A process whose first thread has ended shows as a zombie while its other threads run.
        let is_zombie = *fields.first()? == "Z" && matches!(*fields.get(17)?, "0" | "1");
        let (parent, group) = (parse_id(fields.get(1)?), parse_id(fields.get(2)?));
        Some(Self { id, name: name.to_owned(), parent, group, is_zombie })
    }

    /// Whether it runs the program of this name, as far as the kernel's 15 bytes tell.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.name == String::from_utf8_lossy(&name.as_bytes()[..name.len().min(NAME_BYTES_MAX)])
    }

    /// The first word of its command line, which a daemon may have replaced by a title.
    pub(crate) fn title(&self) -> String {
        let words = fs::read(file(self.id, "cmdline")).unwrap_or_default();
        String::from_utf8_lossy(words.split(|byte| *byte == 0).next().unwrap_or_default()).into_owned()
    }

    /// A path to its working directory.
    pub(crate) fn directory(&self) -> PathBuf {
        file(self.id, "cwd")
    }

    /// Whether it has this id, here or in a container.
    pub(crate) fn has_id(&self, id: u32) -> bool {
        let status = fs::read(file(self.id, "status")).unwrap_or_default();
        let status = String::from_utf8_lossy(&status);
        let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
        self.id.as_raw_pid().cast_unsigned() == id || ids.split_whitespace().any(|it| it.parse() == Ok(id))
    }

    /// Whether `other` writes to its stdin and reads its output, through pipes. `ssh -W` moves its output away from stdout.
    pub(crate) fn is_coprocess_of(&self, other: &Self) -> bool {
        fs::read_link(file(self.id, "fd/0")).is_ok_and(|stdin| other.pipes(PipeEnd::Write).contains(&stdin))
            && !self.pipes(PipeEnd::Write).is_disjoint(&other.pipes(PipeEnd::Read))
    }

    /// The pipes of which it has this end.
    fn pipes(&self, end: PipeEnd) -> HashSet<PathBuf> {
        let links = fs::read_dir(file(self.id, "fd")).into_iter().flatten().flatten();
        // The permissions of such a link are those with which its file is open.
        let of_end =
            links.filter(|it| it.metadata().is_ok_and(|it| it.permissions().readonly() == (end == PipeEnd::Read)));
        let targets = of_end.filter_map(|link| fs::read_link(link.path()).ok());
        targets.filter(|target| target.to_string_lossy().starts_with("pipe:")).collect()
    }

    /// Whether it has a descriptor with a lock on this file.
    pub(crate) fn has_locked(&self, path: &Path) -> bool {
        let identity = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
        let Some(wanted) = identity(path) else { return false };
        fs::read_dir(file(self.id, "fdinfo")).into_iter().flatten().flatten().any(|descriptor| {
            let info = fs::read(descriptor.path()).unwrap_or_default();
            info.split(|byte| *byte == b'\n').any(|line| line.starts_with(b"lock:"))
                && identity(&file(self.id, "fd").join(descriptor.file_name())) == Some(wanted)
        })
    }
}

impl fmt::Display for Process {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} (pid {})", self.name, self.id.as_raw_pid())
    }
}

/// The children of `roots` among `all`, their children, and so on.
pub(crate) fn descendants(all: &[Process], roots: &HashSet<Pid>) -> HashSet<Pid> {
    let (mut found, mut generation) = (HashSet::new(), roots.clone());
    while !generation.is_empty() {
        let children = all.iter().filter(|process| process.parent.is_some_and(|parent| generation.contains(&parent)));
        generation = children.map(|child| child.id).filter(|child| found.insert(*child)).collect();
    }
    found
}

/// As in `gzip (pid 311), sleep (pid 312)`.
pub(crate) fn named(processes: &[Process]) -> String {
    let names = processes.iter().take(NAMED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match processes.len() {
        0 if cfg!(posix_form) => "processes in the command's group".to_owned(),
        0 => "processes that /proc does not show".to_owned(),
        1..=NAMED_MAX => names,
        all => format!("{names} and {} more", all - NAMED_MAX),
    }
}

/// Whether the kernel lists a `flock` that the process with this id took. It shows that to every user, and outside of
/// containers also after the end of that process.
pub(crate) fn has_flock_of(id: Pid) -> bool {
    let is_of_it = |line: &str| matches!(line.split_whitespace().collect::<Vec<_>>()[..], [_, "FLOCK", _, _, taker, ..] if parse_id(taker) == Some(id));
    is_mounted() && read_lossy("/proc/locks").lines().any(is_of_it)
}

/// The value that a variable had when a process started: empty if it had none, `None` if that can't be read.
pub(super) fn variable(id: Pid, name: &str) -> Option<String> {
    let environment = is_mounted().then(|| fs::read(file(id, "environ")).ok())??;
    let mut entries = environment.split(|byte| *byte == 0);
    let value = entries.find_map(|entry| entry.strip_prefix(name.as_bytes())?.strip_prefix(b"="));
    Some(String::from_utf8_lossy(value.unwrap_or_default()).into_owned())
}

/// The children of this thread, zombies and hidden ones included; `None` if the kernel does not list them.
pub(crate) fn own_children() -> Option<Vec<Pid>> {
    let list = is_mounted().then(|| fs::read_to_string("/proc/thread-self/children").ok())??;
    Some(list.split_whitespace().filter_map(parse_id).collect())
}

/// The text of `/proc/self/status`; empty if that can't be read.
pub(super) fn own_status() -> String {
    if cfg!(posix_form) { String::new() } else { read_lossy("/proc/self/status") }
}

/// Whether `/proc` is that of this PID namespace. In that of another, the same ids name other processes.
fn is_mounted() -> bool {
    !cfg!(posix_form) && fs::read_link("/proc/self").is_ok_and(|own| own.to_str().and_then(parse_id) == Some(getpid()))
}

fn parse_id(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok().filter(|id| *id > 0)?)
}

fn file(id: Pid, name: &str) -> PathBuf {
    format!("/proc/{}/{name}", id.as_raw_pid()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_hold_any_byte() {
        for byte in 1..=u8::MAX {
            let stat = [b"1 (a) Z 9 (", &[byte][..], b") S 2 3 0 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0"].concat();
            let read = Process::parse(Pid::INIT, &stat).unwrap();
            assert_eq!((read.parent, read.group, read.is_zombie), (Pid::from_raw(2), Pid::from_raw(3), false));
        }
    }
}
