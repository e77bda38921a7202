//! The panic hook, and the exit together with a parent process. Both end a node that must not go on.

use std::future::Future;
use std::panic::Location;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use lockstead_raft::OpenError;

use crate::output::{Exit, say};
use crate::system::after_parent;

/// The data directory while it is being opened. sled panics on damaged files, so a panic at that time means damage.
static OPENING: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Makes a panic in any thread end the whole process, so that a node never runs on with a part of it dead.
pub(crate) fn end_process_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let opening = OPENING.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let what = panic.payload_as_str().unwrap_or("panic without a message");
        let (exit, line) = panic_report(what, panic.location(), opening.as_deref());
        say(&line);
        exit.now()
    }));
}

/// Opens the data directory, with panics counted as damage to it.
pub(crate) async fn while_opening<T>(data_dir: &Path, open: impl Future<Output = T>) -> T {
    let set = |opening| *OPENING.lock().unwrap_or_else(PoisonError::into_inner) = opening;
    set(Some(data_dir.to_owned()));
    let opened = open.await;
    set(None);
    opened
}

fn panic_report(what: &str, location: Option<&Location<'_>>, opening: Option<&Path>) -> (Exit, String) {
    let location = location.map(|location| (location.file(), location.line()));
    let shown = location.map_or_default(|(file, line)| format!(" ({}:{line})", path_from_crate(file)));
    let Some(data_dir) = opening else {
        return (Exit::Internal, format!("internal error, the node stops: {what}{shown}"));
    };
    // sled's panic message is a dump of an internal value, which would not help an operator.
    let is_sled = location.is_some_and(|(file, _)| path_from_crate(file).starts_with("sled-"));
    let why = if is_sled { format!("sled cannot read the log{shown}") } else { format!("{what}{shown}") };
    (Exit::Damage, OpenError::Damaged { file: data_dir.to_owned(), why }.to_string())
}

/// The path of a source file from its crate's folder on, without the directories of the build machine.
fn path_from_crate(file: &str) -> &str {
    let crate_at = file.rfind("/src/").and_then(|src| file[..src].rfind('/'));
    crate_at.map_or(file, |at| &file[at + 1..])
}

/// Makes a node of `lockstead dev` exit with its parent, even if the parent is killed. A variable has the parent's id.
pub(super) fn end_with_parent_if_asked() {
    let parent = std::env::var("LOCKSTEAD_EXIT_WITH_PARENT").ok().and_then(|id| id.parse::<u32>().ok());
    let Some(parent) = parent else { return };
    if let Err(error) = after_parent(parent, || Exit::Done.now()) {
        tracing::warn!(%error, "this node may outlive its parent");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_while_opening_names_the_directory_and_the_way_out() {
        let (exit, line) = panic_report("the log is not a log", Some(Location::caller()), Some(Path::new("d1")));
        assert_eq!(exit, Exit::Damage);
        assert!(line.starts_with("d1 is damaged: the log is not a log (src/serve/guard.rs:"), "{line}");
        assert!(line.contains("The way out"), "{line}");
        let (exit, line) = panic_report("w", None, None);
        assert_eq!((exit, line.as_str()), (Exit::Internal, "internal error, the node stops: w"));
    }

    #[test]
    fn a_source_file_is_named_by_its_crate() {
        assert_eq!(path_from_crate("/h/registry/src/x-1/sled-0.34.7/src/db.rs"), "sled-0.34.7/src/db.rs");
        assert_eq!(path_from_crate("src/serve/guard.rs"), "src/serve/guard.rs");
    }
}
