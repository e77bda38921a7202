//! `KEYS` and `SCAN`, and the pages of keys that a flush deletes.
//!
//! The cursor of `SCAN` is a fence, so it needs no state, and works at every node. A key's fence only rises. So a key that
//! exists throughout a scan is returned at least once, as Redis promises.
//!
//! A scan reads the keys in the order of their fences, from its cursor on. So all its calls together read each key about
//! once. If few locks have the pattern's prefix, it reads only those, in the order of their names.

use std::collections::BTreeMap;

use lockstead_core::{Caller, Fence, Hold, LockKey, Metadata, Table, Target, Verb};
use tokio::sync::OwnedSemaphorePermit;

use super::budgets::Budgets;
use super::changes::catch_up;
use super::command::integer;
use super::failure::Failure;
use super::key::{is_hash, key_in, prefix_of};
use super::pattern;
use super::resp::Reply;
use crate::gate::Gate;
use crate::node::Locks;
use crate::pager::{Pager, Turn};

/// The most locks of a page. The table is locked while they are copied.
const PAGE_LOCKS: usize = 500;
/// A page also ends once matching its keys may take this many steps, which is about 2 ms.
const PAGE_STEPS: usize = 1 << 20;
/// The most keys of a reply.
pub(super) const KEYS_MAX: usize = 10_000;
const PATTERN_BYTES_MAX: usize = 256;

/// The keys that `KEYS` or `SCAN` asks for.
pub(super) struct Search<'a> {
    pattern: &'a [u8],
    /// The `TYPE` of `SCAN`.
    kind: Option<&'a [u8]>,
    /// `None` for `KEYS`.
    fence_min: Option<Fence>,
}

/// A lock that a Redis client holds.
pub(super) struct Listed {
    pub(super) lock: LockKey,
    fence: Fence,
    labels: Metadata,
}

/// A paged scan of the locks that Redis clients hold.
pub(super) struct Pages<'a, N> {
    node: &'a N,
    pager: &'a Pager,
    by: &'a Caller,
    prefix: &'a str,
    /// The start of the next page. `None` after the last page.
    start: Option<Start>,
    /// A page ends once its names have this many bytes.
    name_bytes_max: usize,
    _permit: OwnedSemaphorePermit,
}

/// The start of a page, which also gives the order of the locks.
enum Start {
    AfterName(String),
    AtFence(Fence),
}

impl<'a> Search<'a> {
    pub(super) fn of_keys(pattern: &'a [u8]) -> Self {
        Self { pattern, kind: None, fence_min: None }
    }

    /// `COUNT` is only a hint in Redis too. It is ignored, so that a scan needs few calls.
    pub(super) fn of_scan(cursor: &[u8], options: &'a [Vec<u8>]) -> Result<Self, Failure> {
        let cursor = str::from_utf8(cursor).ok().and_then(|cursor| cursor.parse().ok()).map(Fence);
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
        (node, gate, budgets): (&N, &Gate<N>, &Budgets),
        by: &Caller,
        database: u8,
    ) -> Result<Reply, Failure> {
        if self.pattern.len() > PATTERN_BYTES_MAX {
            return Err(Failure::Refused(format!("a pattern has at most {PATTERN_BYTES_MAX} bytes")));
        }
        let prefix = prefix_of(database) + pattern::literal_start(self.pattern);
        gate.check(by, Verb::Read, Target::Prefix(&prefix)).await.map_err(Failure::of_api)?;
        let mut pages = Pages::new(node, budgets, by, &prefix).await?;
        pages.name_bytes_max = PAGE_STEPS / self.pattern.len().max(1);
        let is_by_fence = match self.fence_min {
            Some(fence_min) => pages.go_by_fence_if_many(fence_min).await?,
            None => false,
        };
        // It keeps the keys with the lowest fences, and one more for the cursor.
        let mut by_fence = BTreeMap::new();
        while let Some((page, turn)) = pages.next().await? {
            for listed in page.into_iter().filter(|listed| self.matches(listed, database)) {
                by_fence.insert(listed.fence, listed.lock);
                if by_fence.len() > KEYS_MAX + 1 {
                    by_fence.pop_last();
                }
            }
            turn.spend(0);
            if by_fence.len() > KEYS_MAX && self.fence_min.is_none() {
                return Err(Failure::Refused(format!("more than {KEYS_MAX} keys match: use SCAN")));
            } else if by_fence.len() > KEYS_MAX && is_by_fence {
                break;
            }
        }
        let turn = budgets.pages.turn(by).await;
        let reply = self.reply(by_fence, database);
        turn.spend(reply.bytes() as u64);
        Ok(reply)
    }

    fn matches(&self, listed: &Listed, database: u8) -> bool {
        let own_kind = || if is_hash(&listed.labels) { &b"hash"[..] } else { b"string" };
        self.fence_min.is_none_or(|fence_min| listed.fence >= fence_min)
            && key_in(database, listed.lock.name()).is_some_and(|key| pattern::matches(self.pattern, key.as_bytes()))
            && self.kind.is_none_or(|kind| kind.eq_ignore_ascii_case(own_kind()))
    }

    fn reply(&self, mut by_fence: BTreeMap<Fence, LockKey>, database: u8) -> Reply {
        let next = if by_fence.len() > KEYS_MAX { by_fence.pop_last().map_or(0, |(fence, _)| fence.0) } else { 0 };
        let mut keys: Vec<_> = by_fence.values().filter_map(|lock| key_in(database, lock.name())).collect();
        keys.sort_unstable();
        // A key that got another value between two pages was found under both its fences.
        keys.dedup();
        let keys = Reply::Array(keys.into_iter().map(Reply::bulk).collect());
        if self.fence_min.is_some() { Reply::Array(vec![Reply::bulk(next.to_string()), keys]) } else { keys }
    }
}

impl<'a, N: Locks> Pages<'a, N> {
    /// The locks with this prefix, in the order of their names.
    pub(super) async fn new(
        node: &'a N,
        budgets: &'a Budgets,
        by: &'a Caller,
        prefix: &'a str,
    ) -> Result<Self, Failure> {
        catch_up(node).await?;
        let (permit, start) = (budgets.listing_permit().await?, Some(Start::AfterName(String::new())));
        Ok(Self { node, pager: &budgets.pages, by, prefix, start, name_bytes_max: usize::MAX, _permit: permit })
    }

    /// Changes to the order of the fences, if more locks have the prefix than one reply takes. Returns whether it has.
    async fn go_by_fence_if_many(&mut self, fence_min: Fence) -> Result<bool, Failure> {
        let turn = self.pager.turn(self.by).await;
        let has_many = self.node.read_now(|table| table.locks(self.prefix, "").nth(KEYS_MAX).is_some());
        turn.spend(0);
        let has_many = has_many.map_err(Failure::of_api)?;
        if has_many {
            self.start = Some(Start::AtFence(fence_min));
        }
        Ok(has_many)
    }

    /// The next page, and the turn in which it was read. The caller ends the turn after its own work on the page.
    pub(super) async fn next(&mut self) -> Result<Option<(Vec<Listed>, Turn)>, Failure> {
        let Some(start) = self.start.take() else { return Ok(None) };
        let turn = self.pager.turn(self.by).await;
        let read = |table: &Table| match &start {
            Start::AfterName(after) => {
                let locks = table.locks(self.prefix, after);
                let (page, last) =
                    self.copy(locks.filter_map(|(lock, holders)| Some((lock, holders.by_fence().next()?))));
                (page, last.map(|(lock, _)| Start::AfterName(lock.name().to_owned())))
            }
            Start::AtFence(fence_min) => {
                let (page, last) = self.copy(table.redis_holds(*fence_min).map(|hold| (&hold.lock, hold)));
                (page, last.map(|(_, hold)| Start::AtFence(Fence(hold.fence.0 + 1))))
            }
        };
        let (page, start) = self.node.read_now(read).map_err(Failure::of_api)?;
        self.start = start;
        Ok(Some((page, turn)))
    }

    /// Copies one page of these locks. If the page is full, it also returns the last lock that it has looked at.
    fn copy<'t>(
        &self,
        locks: impl Iterator<Item = (&'t LockKey, &'t Hold)>,
    ) -> (Vec<Listed>, Option<(&'t LockKey, &'t Hold)>) {
        let (mut page, mut name_bytes) = (Vec::new(), 0);
        for (looked_at, (lock, hold)) in (1..).zip(locks) {
            if hold.is_redis() && lock.name().starts_with(self.prefix) {
                page.push(Listed { lock: lock.clone(), fence: hold.fence, labels: hold.metadata.clone() });
                name_bytes += lock.name().len();
            }
            if looked_at == PAGE_LOCKS || name_bytes >= self.name_bytes_max {
                return (page, Some((lock, hold)));
            }
        }
        (page, None)
    }
}
