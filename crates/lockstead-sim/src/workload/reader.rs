//! Clients that hold nothing: they get, list and watch. What they see, they sometimes break.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use lockstead_core::events::{Position, Watched};
use lockstead_core::{Caller, Get, LockKey, LockView, Op, OutcomeView, Table};
use lockstead_raft::{Cursor, Replica};
use tokio::time::{Instant, timeout_at};

use super::Kind;
use super::client::{Call, Client};
use super::holder::break_of;
use crate::judge::{Serial, Watching, serial_of};
use crate::tally::Rare;
use crate::trace::{count, now};
use crate::world::sleep_ms;

/// A waiter counts as earlier only by this much. Nodes measure the time that a request has waited on their own clocks,
/// so two requests that began at almost the same moment may be in either order.
const SENIORITY_MS: u64 = 200;

impl Client {
    pub(super) async fn keep_reading(self) {
        while self.pause(4..=300).await {
            if self.sometimes(Kind::List, 40) {
                self.list_together().await;
                continue;
            }
            let lock = self.any_lock();
            let holder = self.get(&lock).await.and_then(|view| self.dice.pick_any(&view.holders));
            if let Some(holder) = holder.filter(|_| self.sometimes(Kind::Break, 10)) {
                self.ask(None, &Caller::Trusted, Op::Break(break_of(lock, holder.fence))).await;
            }
        }
    }

    /// The requests that wait for a lock, each with the term in which it does.
    pub(super) async fn waiters_of(&self, lock: &LockKey) -> Vec<(Serial, u64)> {
        let term = self.world.judge.lock().term();
        let view = self.get(lock).await.filter(|_| self.world.judge.lock().term() == term).unwrap_or_default();
        let waiters = view.waiters.iter().filter(|waiter| waiter.waiting_ms >= SENIORITY_MS);
        waiters.map(|waiter| (serial_of(&waiter.metadata), term)).collect()
    }

    /// A call that doesn't prefer the leader, so that it also reaches nodes that are cut off.
    fn read_call(&self) -> Call {
        Call {
            patience_ms: 2_000,
            ..Call::to(self.dice.pick(&self.world.in_use()), 300 + 4 * self.world.plan.latency_ms)
        }
    }

    async fn get(&self, lock: &LockKey) -> Option<LockView> {
        let reply =
            self.send(self.read_call(), None, &Caller::Trusted, Op::Get(Get { lock: lock.clone() })).await.ok()?;
        Some(if let OutcomeView::Got { view, .. } = reply.outcome.view() { view.clone() } else { LockView::default() })
    }

    /// Sends up to three lists to one node within a round trip, because reads that overlap may share a read point.
    async fn list_together(&self) {
        let call = self.read_call();
        let list = |_| async move {
            sleep_ms(self.dice.within(0..=3 * self.world.plan.latency_ms)).await;
            self.list(call).await;
        };
        join_all((0..self.dice.within(1..=3)).map(list)).await;
    }

    async fn list(&self, call: Call) {
        let time_left = Duration::from_millis(call.time_left_ms);
        let read = |replica: Arc<Replica>| async move { (now(), replica.read(Table::clone, time_left).await, now()) };
        if let Ok((arrived, Ok(table), decided)) = self.world.call(call.number, call.patience_ms, read).await {
            self.world.judge.lock().check_list(arrived, decided, &table);
        }
    }

    /// Watches at one node after another, and goes on from its last position where the node can.
    pub(super) async fn keep_watching(self) {
        let mut position = None;
        while self.pause(1..=500).await {
            let watched =
                Watched::Prefix(if self.dice.percent(50) { String::new() } else { self.any_lock().name().to_owned() });
            let (has_renewals, length_ms) = (self.dice.percent(50), self.dice.magnitude(50..=3_000));
            let work = |replica| watch(replica, watched, has_renewals, position, length_ms);
            if let Ok(Some(watching)) = self.world.call(self.read_call().number, 2 * length_ms, work).await {
                if position.replace(watching.upto) == Some(watching.after) {
                    count(Rare::WatchResumed);
                }
                self.world.judge.lock().check_watch(watching);
            }
        }
    }
}

/// Follows a node's feed as a stream of the HTTP API does, until the time is over or the node has a gap.
async fn watch(
    replica: Arc<Replica>,
    watched: Watched,
    has_renewals: bool,
    position: Option<Position>,
    length_ms: u64,
) -> Option<Watching> {
    let (mut cursor, ends) =
        (Cursor::new(watched.clone(), has_renewals), Instant::now() + Duration::from_millis(length_ms));
    let placed = replica.with_feed(|_, feed| {
        if !position.is_some_and(|position| feed.place_after(&mut cursor, position)) {
            feed.place_now(&mut cursor);
        }
    });
    placed.ok()?;
    let after = cursor.position();
    let mut watching = Watching { watched, has_renewals, after, upto: after, seen: Vec::new() };
    while let Ok(Some(seen)) = replica.with_feed(|_, feed| feed.read(&mut cursor, 1 << 10)) {
        watching.seen.extend(seen);
        watching.upto = cursor.position();
        if Instant::now() >= ends {
            break;
        }
        // The last read comes without a wakeup. It would skip an event that has woken nobody, and the judge sees that.
        let _ = timeout_at(ends, cursor.readable()).await;
    }
    Some(watching)
}
