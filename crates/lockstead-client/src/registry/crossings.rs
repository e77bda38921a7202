//! The check for a grant that has crossed a release of its token.
//!
//! An acquire with an owner or its caller's request id can get a token that another task is releasing. That release may be
//! decided after the acquire, so the grant is worthless. Once the release call is over, a new acquire is safe: it raises the
//! hold's use number, which no copy of that release can learn any more.

use std::collections::{HashMap, VecDeque};

use lockstead_core::Token;

use crate::protocol::outcome::Checkpoint;

/// If more releases than this end during one acquire, its grant counts as crossed.
const ENDED_MAX: usize = 16_384;

/// The release calls of this process whose tokens an acquire may get.
#[derive(Default)]
pub(super) struct Releases {
    /// The number of calls in flight for each token.
    in_flight: HashMap<[u8; 16], usize>,
    /// The tokens of the calls that have ended last, answered or not. The newest comes first.
    ended: VecDeque<Token>,
    ended_count: u64,
}

impl Releases {
    pub(super) fn begin(&mut self, token: Token) {
        *self.in_flight.entry(token.0).or_default() += 1;
    }

    pub(super) fn end(&mut self, token: Token) {
        if let Some(calls @ 2..) = self.in_flight.remove(&token.0) {
            self.in_flight.insert(token.0, calls - 1);
        }
        self.ended.truncate(ENDED_MAX - 1);
        self.ended.push_front(token);
        self.ended_count += 1;
    }

    pub(super) fn is_in_flight(&self, token: Token) -> bool {
        self.in_flight.contains_key(&token.0)
    }

    pub(super) fn checkpoint(&self) -> Checkpoint {
        Checkpoint(self.ended_count)
    }

    /// Whether a release of the token may have been in flight at any time since the checkpoint.
    pub(super) fn has_crossed(&self, token: Token, Checkpoint(count): Checkpoint) -> bool {
        let ended_since = usize::try_from(self.ended_count - count).unwrap_or(usize::MAX);
        ended_since > ENDED_MAX || self.is_in_flight(token) || self.ended.range(..ended_since).any(|it| *it == token)
    }
}

#[cfg(test)]
#[path = "crossings_tests.rs"]
mod tests;
