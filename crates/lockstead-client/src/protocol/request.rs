//! What is asked.

use std::collections::BTreeMap;
use std::time::Duration;

use lockstead_api::{AcquireRequest, Secret};

/// The longest wait of one request. Only its answer shows that its connection is still alive.
pub(crate) const POLL_MAX: Duration = Duration::from_secs(5);

/// How long to wait for a lock that is held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wait {
    /// Not at all.
    #[default]
    No,
    /// This long. Longer than 5 s becomes several requests, which keep their place.
    UpTo(Duration),
    /// Until it is there, over any trouble.
    Forever,
}

impl From<Duration> for Wait {
    fn from(length: Duration) -> Self {
        Self::UpTo(length)
    }
}

/// Take a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acquire {
    /// The lock: 1 to 1,024 bytes.
    pub name: String,
    /// How long the hold lasts without a renewal, in whole milliseconds; `None` means 30 s.
    pub ttl: Option<Duration>,
    /// How long to wait.
    pub wait: Wait,
    /// "Renew if mine, take if free, refuse otherwise". Never filled in by the client: two programs with one default
    /// would both hold the lock.
    pub owner: Option<String>,
    /// The id under which a repeated acquire gets the same grant, 16 to 128 bytes, a secret; made up if `None`. The
    /// client never cancels an id that is given here, so a grant that nobody has seen stays until its TTL is over.
    pub request_id: Option<String>,
    /// How long the lock stays taken after it has expired or was broken, in whole milliseconds, up to a minute.
    pub delay: Duration,
    /// Labels for the hold.
    pub metadata: BTreeMap<String, String>,
    /// For work that is to be done once: don't wait if the lock is kept for work that is done.
    pub unless_done: bool,
}

/// Prolong a hold. One that lasts longer already stays as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Renew {
    /// The lock.
    pub name: String,
    /// By what it is claimed.
    pub claim: Claim,
    /// How long the hold lasts from now on, in whole milliseconds; `None` means the TTL that it has.
    pub ttl: Option<Duration>,
    /// The work is done: this last renewal only keeps others from doing it again.
    pub done: bool,
}

/// By what a renewal claims its hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The token of the grant.
    Token(Secret),
    /// The owner of the hold.
    Owner(String),
}

/// How fresh a read has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// The state at some moment between call and answer.
    Linearizable,
    /// What the answering node happens to know, without asking the leader.
    Stale,
}

impl Wait {
    /// What is left after `waited`, and what of it one request may ask for.
    pub(crate) fn next(self, waited: Duration, wait_max: Duration) -> NextWait {
        let left = match self {
            Self::No => Duration::ZERO,
            Self::UpTo(length) => length.saturating_sub(waited),
            Self::Forever => Duration::MAX,
        };
        NextWait { ask: left.min(wait_max), more: left > wait_max }
    }

    /// The whole length; `None` for ever.
    #[must_use]
    pub fn length(self) -> Option<Duration> {
        match self {
            Self::No => Some(Duration::ZERO),
            Self::UpTo(length) => Some(length),
            Self::Forever => None,
        }
    }
}

/// The wait of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NextWait {
    /// What it asks for.
    pub(crate) ask: Duration,
    /// Another one follows if it ends with `held`.
    pub(crate) more: bool,
}

impl Acquire {
    /// Only an owner or the caller's request id brings back the token of an earlier call.
    pub(crate) fn may_get_old_token(&self) -> bool {
        self.owner.is_some() || self.request_id.is_some()
    }

    /// The body of a try that begins after `waited`, and waits for `wait` at the node.
    pub(crate) fn body(&self, request_id: &str, wait: Duration, waited: Duration) -> AcquireRequest {
        let mut body = AcquireRequest::default();
        body.name = Some(self.name.clone());
        body.ttl_ms = self.ttl.map(whole_ms);
        body.wait_ms = Some(unsigned_ms(wait));
        body.owner.clone_from(&self.owner);
        body.request_id = Some(request_id.into());
        body.new_use = self.may_get_old_token();
        body.queued_ms = Some(unsigned_ms(waited)).filter(|ms| *ms > 0);
        body.delay_ms = Some(unsigned_ms(self.delay)).filter(|ms| *ms > 0);
        body.metadata = Some(self.metadata.clone()).filter(|labels| !labels.is_empty());
        body.unless_done = self.unless_done;
        body
    }
}

/// A TTL, rounded. Only zero becomes 0, which means the default.
pub(crate) fn whole_ms(length: Duration) -> i64 {
    let rounded = (length.as_nanos() + 500_000) / 1_000_000;
    i64::try_from(rounded).unwrap_or(i64::MAX).max((!length.is_zero()).into())
}

pub(crate) fn unsigned_ms(length: Duration) -> u64 {
    u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(wait: Wait, waited_s: u64, ask_s: u64, more: bool) {
        let expected = NextWait { ask: Duration::from_secs(ask_s), more };
        assert_eq!(wait.next(Duration::from_secs(waited_s), POLL_MAX), expected);
    }

    #[test]
    fn a_wait_is_cut_into_polls() {
        let ten_minutes = Wait::UpTo(Duration::from_mins(10));
        check(ten_minutes, 0, 5, true);
        check(ten_minutes, 595, 5, false);
        check(ten_minutes, 598, 2, false);
        check(ten_minutes, 601, 0, false);
    }

    #[test]
    fn no_wait_asks_for_none_and_forever_always_asks_for_more() {
        check(Wait::No, 0, 0, false);
        check(Wait::Forever, 1_000_000, 5, true);
    }

    #[test]
    fn a_ttl_is_rounded_but_never_to_the_default() {
        let micros = [0, 1, 99_499, 99_500].map(Duration::from_micros);
        assert_eq!(micros.map(whole_ms), [0, 1, 99, 100]);
        assert_eq!(whole_ms(Duration::MAX), i64::MAX);
    }

    #[test]
    fn an_owner_is_never_made_up() {
        let body =
            Acquire { name: "l".into(), ..Acquire::default() }.body("0123456789abcdef", Duration::ZERO, Duration::ZERO);
        assert_eq!((body.owner, body.queued_ms, body.ttl_ms), (None, None, None));
    }
}
