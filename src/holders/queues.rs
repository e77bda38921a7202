//! The queue of a lock, as `waiting` and `list` show it.

use lockstead_client::api::WaitedForBody;

use crate::output::{Tone, counted};

/// Whether somebody waits who is no standby.
pub(crate) fn is_urgent(queue: &WaitedForBody) -> bool {
    queue.waiting > queue.standbys
}

pub(crate) fn tone(queue: &WaitedForBody) -> Tone {
    if is_urgent(queue) { Tone::Warning } else { Tone::Plain }
}

/// As in `3 waiting`, `3 waiting, 1 standby` or `2 standbys`.
pub(crate) fn count_in_words(queue: &WaitedForBody) -> String {
    let urgent = is_urgent(queue).then(|| format!("{} waiting", queue.waiting - queue.standbys));
    let standbys = usize::try_from(queue.standbys).unwrap_or(usize::MAX);
    let standbys = (standbys > 0).then(|| counted(standbys, "standby"));
    urgent.into_iter().chain(standbys).collect::<Vec<_>>().join(", ")
}
