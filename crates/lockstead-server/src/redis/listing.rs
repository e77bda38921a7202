//! `KEYS` and `SCAN`, and the pages of keys that a flush deletes.
//!
//! The cursor of `SCAN` is a fence, so it needs no state, and works at every node. A key's fence only rises. So a key that
//! exists throughout a scan is returned at least once, as Redis promises.

use std::collections::BTreeMap;
use std::time::Duration;

use lockstead_core::{Caller, Table, Target, Verb};
use tokio::time::sleep;

use super::changes::catch_up;
use super::command::integer;
use super::failure::Failure;
use super::key::{is_hash, key_in, prefix_of};
use super::pattern;
use super::resp::Reply;
use crate::gate::Gate;
use crate::node::Locks;

/// A scan reads this many locks at a time, and then pauses.
const PAGE_LOCKS: usize = 500;
const PAGE_PAUSE: Duration = Duration::from_millis(2);
/// The most keys of a reply.
const KEYS_MAX: usize = 10_000;
const PATTERN_BYTES_MAX: usize = 256;

/// The keys that `KEYS` or `SCAN` asks for.
pub(super) struct Search<'a> {
    pattern: &'a [u8],
    /// The `TYPE` of `SCAN`.
    kind: Option<&'a [u8]>,
    /// `None` for `KEYS`.
    fence_min: Option<u64>,
}

/// A lock that a Redis client holds.
pub(super) struct Listed {
    pub(super) name: String,
    fence: u64,
    kind: &'static str,
}

/// A paged scan of the locks that Redis clients hold.
pub(super) struct Pages<'a> {
    prefix: &'a str,
    /// `None` after the last page.
    after: Option<String>,
}

impl<'a> Search<'a> {
    pub(super) fn of_keys(pattern: &'a [u8]) -> Self {
        Self { pattern, kind: None, fence_min: None }
    }

    /// `COUNT` is only a hint in Redis too. It is ignored, because each call reads all keys with the pattern's prefix.
    pub(super) fn of_scan(cursor: &[u8], options: &'a [Vec<u8>]) -> Result<Self, Failure> {
        let cursor = str::from_utf8(cursor).ok().and_then(|cursor| cursor.parse().ok());
        let fence_min = Some(cursor.ok_or_else(|| Failure::general("invalid cursor"))?);
        let mut search = Self { pattern: b"*", kind: None, fence_min };
        for option in options.chunks(2) {
            match (option[0].to_ascii_lowercase().as_slice(), option.get(1)) {
                (b"match", Some(pattern)) => search.pattern = pattern,
                (b"type", Some(kind)) => search.kind = Some(kind),
                (b"count", Some(count)) if integer(count)? > 0 => {}
                _ => return Err(Failure::syntax_error()),
            }
        }
        Ok(search)
    }

    pub(super) async fn run<N: Locks>(
        &self,
        node: &N,
        gate: &Gate<N>,
        by: &Caller,
        database: u8,
    ) -> Result<Reply, Failure> {
        if self.pattern.len() > PATTERN_BYTES_MAX {
            return Err(Failure::Refused(format!("a pattern has at most {PATTERN_BYTES_MAX} bytes")));
        }
        let prefix = prefix_of(database) + pattern::literal_start(self.pattern);
        gate.check(by, Verb::Read, Target::Prefix(&prefix)).await.map_err(Failure::of_api)?;
        // It keeps the keys with the lowest fences, and one more for the cursor.
        let (mut pages, mut by_fence) = (Pages::new(node, &prefix).await?, BTreeMap::new());
        while let Some(page) = pages.next(node).await? {
            for listed in page {
                by_fence.extend(self.key_of(&listed, database).map(|key| (listed.fence, key.to_owned())));
                if by_fence.len() > KEYS_MAX + 1 {
                    by_fence.pop_last();
                }
                tokio::task::yield_now().await;
            }
            if self.fence_min.is_none() && by_fence.len() > KEYS_MAX {
                return Err(Failure::Refused(format!("more than {KEYS_MAX} keys match: use SCAN")));
            }
        }
        let next = if by_fence.len() > KEYS_MAX { by_fence.pop_last().map_or(0, |(fence, _)| fence) } else { 0 };
        let mut keys: Vec<_> = by_fence.into_values().collect();
        keys.sort_unstable();
        let keys = Reply::Array(keys.into_iter().map(Reply::bulk).collect());
        Ok(if self.fence_min.is_some() { Reply::Array(vec![Reply::bulk(next.to_string()), keys]) } else { keys })
    }

    /// The key of a lock, if the search asks for it.
    fn key_of<'l>(&self, listed: &'l Listed, database: u8) -> Option<&'l str> {
        let is_wanted = listed.fence >= self.fence_min.unwrap_or(0)
            && self.kind.is_none_or(|kind| kind.eq_ignore_ascii_case(listed.kind.as_bytes()));
        key_in(database, &listed.name).filter(|key| is_wanted && pattern::matches(self.pattern, key.as_bytes()))
    }
}

impl<'a> Pages<'a> {
    pub(super) async fn new(node: &impl Locks, prefix: &'a str) -> Result<Self, Failure> {
        catch_up(node).await?;
        Ok(Self { prefix, after: Some(String::new()) })
    }

    pub(super) async fn next(&mut self, node: &impl Locks) -> Result<Option<Vec<Listed>>, Failure> {
        let Some(after) = self.after.take() else { return Ok(None) };
        if !after.is_empty() {
            sleep(PAGE_PAUSE).await;
        }
        let page = |table: &Table| {
            let locks: Vec<_> = table.locks(self.prefix, &after).take(PAGE_LOCKS).collect();
            self.after = locks.get(PAGE_LOCKS - 1).map(|(last, _)| last.name().to_owned());
            let holds =
                locks.iter().filter_map(|(_, holders)| holders.by_fence().next().filter(|hold| hold.is_redis()));
            let listed = holds.map(|hold| Listed {
                name: hold.lock.name().to_owned(),
                fence: hold.fence.0,
                kind: if is_hash(&hold.metadata) { "hash" } else { "string" },
            });
            listed.collect()
        };
        node.read_now(page).map(Some).map_err(Failure::of_api)
    }
}
