//! The process: its labels, and the state that all its clients share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::{env, process};

use crate::platform::os::host_name;

/// The type of each `static` with state. The simulator runs several processes in one, and gives each its own value.
pub(crate) type PerProcess<T> = LazyLock<T>;

/// What others see of a holder that says nothing else of itself.
pub(crate) fn this_program() -> BTreeMap<String, String> {
    // The name takes a path walk through /proc. A fork keeps it, unlike the process id.
    static PROGRAM: PerProcess<PathBuf> = PerProcess::new(|| env::current_exe().unwrap_or_default());
    let known = [
        ("host", host_name()),
        ("pid", process::id().to_string()),
        ("program", PROGRAM.file_name().unwrap_or_default().to_string_lossy().into_owned()),
    ];
    known.map(|(key, value)| (key.to_owned(), value)).into()
}

/// The fences of the holds of each `lockstead exec` around this process.
pub(crate) fn enclosing_fences() -> Vec<u64> {
    let mark = env::var("LOCKSTEAD_EXEC").unwrap_or_default();
    mark.split(' ').filter_map(|word| word.split_once(':')?.1.parse().ok()).filter(|fence| *fence > 0).collect()
}
