//! The check for a grant that has crossed a release of its token, over all clients of this process.
//!
//! An acquire with an owner or its caller's request id can get a token that another task is releasing. That release may be
//! decided after the acquire, so the grant is worthless. Once the release call is over, a new acquire is safe: it raises the
//! hold's use number, which no copy of that release can learn any more.

use std::collections::{HashMap, VecDeque};
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};

use lockstead_core::Token;
use tokio::sync::Notify;

use crate::host::process::PerProcess;
use crate::types::outcome::Checkpoint;

/// If more releases than this end during one acquire, its grant counts as crossed.
const ENDED_MAX: usize = 16_384;

static RELEASES: PerProcess<Mutex<Releases>> = PerProcess::new(Mutex::default);
static RELEASE_ENDED: PerProcess<Notify> = PerProcess::new(Notify::new);

#[derive(Default)]
struct Releases {
    /// The number of calls in flight for each token.
    in_flight: HashMap<[u8; 16], usize>,
    /// The tokens of the calls that have ended last, answered or not. The newest comes first.
    ended: VecDeque<Token>,
    ended_count: u64,
}

/// Counts a release call as in flight until it is dropped.
pub(crate) struct Releasing(Token);

impl Releasing {
    pub(crate) fn begin(token: Token) -> Self {
        *releases().in_flight.entry(token.0).or_default() += 1;
        Self(token)
    }
}

impl Drop for Releasing {
    fn drop(&mut self) {
        let Self(token) = *self;
        let mut releases = releases();
        if let Some(calls @ 2..) = releases.in_flight.remove(&token.0) {
            releases.in_flight.insert(token.0, calls - 1);
        }
        releases.ended.truncate(ENDED_MAX - 1);
        releases.ended.push_front(token);
        releases.ended_count += 1;
        drop(releases);
        RELEASE_ENDED.notify_waiters();
    }
}

pub(crate) fn checkpoint() -> Checkpoint {
    Checkpoint(releases().ended_count)
}

/// Whether a release of the token may have been in flight at any time since the checkpoint, which then moves to the present.
pub(crate) fn is_crossed(token: Token, since: &mut Option<Checkpoint>) -> bool {
    let Some(Checkpoint(count)) = since else { return false };
    let releases = releases();
    let ended_since = usize::try_from(releases.ended_count - *count).unwrap_or(usize::MAX);
    *count = releases.ended_count;
    ended_since > ENDED_MAX
        || releases.in_flight.contains_key(&token.0)
        || releases.ended.iter().take(ended_since).any(|ended| *ended == token)
}

/// Waits until no release of the token is in flight.
pub(crate) async fn until_releases_end(token: Token) {
    loop {
        let mut ended = pin!(RELEASE_ENDED.notified());
        ended.as_mut().enable();
        if !releases().in_flight.contains_key(&token.0) {
            return;
        }
        ended.await;
    }
}

fn releases() -> MutexGuard<'static, Releases> {
    RELEASES.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_is_crossed_by_the_releases_of_its_token_since_the_checkpoint_or_by_too_many_others() {
        let (own, other) = (Token([1; 16]), Token([2; 16]));
        let is_crossed_by = |releases: &[Token]| {
            let mut since = Some(checkpoint());
            for token in releases {
                drop(Releasing::begin(*token));
            }
            is_crossed(own, &mut since)
        };
        assert!(is_crossed_by(&[other, own, other]));
        assert!(!is_crossed_by(&[other]));
        assert!(!is_crossed_by(&vec![other; ENDED_MAX]));
        assert!(is_crossed_by(&vec![other; ENDED_MAX + 1]));

        let _first = Releasing::begin(own);
        drop(Releasing::begin(own));
        assert!(is_crossed_by(&[]));
    }
}
