//! Descriptions of shared locks, semaphores, holds of several locks and pools. They are empty for a single, exclusive
//! lock.

use lockstead_client::api::{Holders, Terms, Waiter};

use super::{hints, labels};
use crate::output::quoted;

/// The most names in one line. `--json` has them all.
const NAMES_SHOWN_MAX: usize = 8;

/// As in `3 holders, 5 of 8 permits taken`; `None` for a lock that is free or held exclusively.
pub(crate) fn summary(held: &Holders) -> Option<String> {
    let holders = match held.holder_count {
        0 => return None,
        1 => "1 holder".to_owned(),
        count => format!("{count} holders"),
    };
    // The lowest limit is the one that counts.
    match held.holders.iter().filter_map(|holder| holder.terms.limit).min() {
        Some(1) => None,
        Some(limit) => Some(format!("{holders}, {} of {limit} permits taken", held.permits_taken)),
        None => Some(format!("shared by {holders}")),
    }
}

/// As in `and 20 more`, if the node has left holders out.
pub(crate) fn unshown(held: &Holders) -> Option<String> {
    let count = held.holder_count.saturating_sub(held.holders.len() as u64);
    (count > 0).then(|| format!("and {count} more"))
}

/// As in `, 2 of 8 permits, together with "b"`, for a holder or waiter of the lock `name`.
pub(crate) fn terms(name: &str, terms: &Terms) -> String {
    let share = match terms.limit {
        Some(1) => String::new(),
        Some(limit) => format!(", {} of {limit} permits", terms.permits),
        None => ", shared".to_owned(),
    };
    share + &together_with(name, &terms.names)
}

/// As [`terms`], and as in `, or else "b", "c"` for a pool.
pub(crate) fn waiter_terms(name: &str, waiter: &Waiter) -> String {
    let sequence = labels::label(&waiter.body.metadata, hints::SEQUENCE).map(|number| format!(", sequence {number}"));
    terms(name, &waiter.terms) + &or_else(name, &waiter.any_of) + &sequence.unwrap_or_default()
}

pub(crate) fn or_else(name: &str, pool: &[String]) -> String {
    others("or else", name, pool)
}

/// As in `, together with "b", "c"`.
pub(crate) fn together_with(name: &str, names: &[String]) -> String {
    others("together with", name, names)
}

/// Those of `names` that are not `name`, after a comma and these words.
fn others(words: &str, name: &str, names: &[String]) -> String {
    let others: Vec<_> = names.iter().filter(|other| *other != name).map(|other| quoted(other)).collect();
    match others.split_at(others.len().min(NAMES_SHOWN_MAX)) {
        ([], _) => String::new(),
        (shown, []) => format!(", {words} {}", shown.join(", ")),
        (shown, rest) => format!(", {words} {} and {} more", shown.join(", "), rest.len()),
    }
}
