//! The names that Redisson derives from the name of a lock.
//!
//! Its unlock script sets a *latch*: a short-lived key that stops a retried unlock from counting twice. A latch is an
//! ordinary hold, but it needs no scope of its own, and lists, counts and watches leave it out.

use super::hold::Hold;
use super::terms::Via;

const LATCH_PREFIX: &str = "redisson_unlock_latch:";

/// The keys that a part of a derived name may stand for. Redisson puts a key in braces unless it has a brace already,
/// so `{a}` stands for both `a` and `{a}`.
pub fn keys_named_by(part: &str) -> impl Iterator<Item = &str> {
    let inside = part.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).filter(|key| !key.contains('{'));
    inside.into_iter().chain(part.contains('{').then_some(part))
}

/// The locks that a latch may belong to. There are none if this is not the name of a latch.
pub(crate) fn locks_of_latch(name: &str) -> impl Iterator<Item = String> {
    let parts = split_latch(name).into_iter();
    parts.flat_map(|(database, part)| keys_named_by(part).map(move |key| format!("{database}{key}")))
}

/// Splits `db1/redisson_unlock_latch:{a}:ID` into `db1/` and `{a}`.
fn split_latch(name: &str) -> Option<(&str, &str)> {
    let after_number =
        name.strip_prefix("db").map(|rest| rest.trim_start_matches(|digit: char| digit.is_ascii_digit()));
    let key = after_number.and_then(|rest| rest.strip_prefix('/')).unwrap_or(name);
    let (part, _id) = key.strip_prefix(LATCH_PREFIX)?.rsplit_once(':')?;
    Some((&name[..name.len() - key.len()], part))
}

impl Hold {
    /// Whether it is one of Redisson's unlock latches.
    #[must_use]
    pub fn is_latch(&self) -> bool {
        self.terms().via == Via::Redis && split_latch(self.lock.name()).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_latch_names_its_lock() {
        let check = |name, expected: &[&str]| assert_eq!(locks_of_latch(name).collect::<Vec<_>>(), expected);
        check("redisson_unlock_latch:{app:a}:3f", &["app:a", "{app:a}"]);
        check("db12/redisson_unlock_latch:app/{7}:3f", &["db12/app/{7}"]);
        check("app/redisson_unlock_latch:{a}:3f", &[]);
        check("redisson_unlock_latch:a:3f", &[]);
    }
}
