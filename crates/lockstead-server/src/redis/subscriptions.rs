//! The subscriptions of one connection. Each follows the changes of its channel's locks.

use std::future::pending;

use futures::future::select_all;
use lockstead_core::events::{Change, Watched};
use lockstead_core::{Caller, Verb};
use lockstead_raft::Cursor;

use super::changes::Changes;
use super::channels::{Channel, check_object};
use super::command::Command;
use super::failure::Failure;
use super::key::key_in;
use super::resp::Reply;
use crate::gate::{Gate, WaitPermit, target_of};
use crate::net::Sender;
use crate::node::Locks;
use crate::pager::Pager;

const SUBSCRIPTIONS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Subscriptions(Vec<Subscription>);

struct Subscription {
    /// The name of the channel, or the pattern.
    name: Vec<u8>,
    is_pattern: bool,
    /// The caller that may read its locks. The connection may have given another API key since.
    by: Caller,
    database: u8,
    changes: Vec<Changes>,
    _permit: WaitPermit,
}

impl Subscriptions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `SUBSCRIBE` and `PSUBSCRIBE`. After an error, the connection has none of the command's new subscriptions.
    pub(super) fn add<N: Locks>(
        &mut self,
        (node, gate): (&N, &Gate<N>),
        sender: Sender,
        by: &Caller,
        database: u8,
        command: &Command,
    ) -> Result<Reply, Failure> {
        let (is_pattern, mut added, mut replies) = (command.name.starts_with('p'), Vec::new(), Vec::new());
        for name in &command.arguments {
            if !self.0.iter().chain(&added).any(|known| known.is(name, is_pattern)) {
                if self.0.len() + added.len() == SUBSCRIPTIONS_MAX {
                    return Err(Failure::Refused(format!(
                        "a connection has at most {SUBSCRIPTIONS_MAX} subscriptions"
                    )));
                }
                check_object(name)?;
                let channel = channel(name, is_pattern).ok_or_else(|| {
                    Failure::refused("the only channels are those of Redisson's locks and Spring's lock registries")
                })?;
                let changes = follow((node, gate), by, channel.locks(database)?)?;
                let permit = gate.wait(sender, by, 1).map_err(Failure::of_api)?;
                let (name, by) = (name.clone(), by.clone());
                added.push(Subscription { name, is_pattern, by, database, changes, _permit: permit });
            }
            replies.push(confirmation(command, Reply::Bulk(name.clone()), self.0.len() + added.len()));
        }
        self.0.extend(added);
        Ok(Reply::Several(replies))
    }

    /// `UNSUBSCRIBE` and `PUNSUBSCRIBE`.
    pub(super) fn remove(&mut self, command: &Command) -> Reply {
        let (is_pattern, mut names) = (command.name.starts_with('p'), command.arguments.clone());
        if names.is_empty() {
            names.extend(self.0.iter().filter(|known| known.is_pattern == is_pattern).map(|known| known.name.clone()));
        }
        if names.is_empty() {
            return confirmation(command, Reply::Nil, self.0.len());
        }
        let replies = names.into_iter().map(|name| {
            self.0.retain(|known| !known.is(&name, is_pattern));
            confirmation(command, Reply::Bulk(name), self.0.len())
        });
        Reply::Several(replies.collect())
    }

    /// Waits for changes, and returns their messages, which may be none. It is safe to cancel. `None` if changes were
    /// missed, or the API key of their subscription may no longer read them: then the connection has to close, as in Redis.
    pub(super) async fn messages<N: Locks>(
        &mut self,
        (node, gate): (&N, &Gate<N>),
        pager: &Pager,
        by: &Caller,
    ) -> Option<Vec<Reply>> {
        let (mut owners, mut waits) = (Vec::new(), Vec::new());
        for (at, subscription) in self.0.iter_mut().enumerate() {
            for changes in &mut subscription.changes {
                owners.push(at);
                waits.push(Box::pin(changes.readable()));
            }
        }
        if waits.is_empty() {
            return pending().await;
        }
        let ready = owners[select_all(waits).await.1];
        // One release can wake thousands of subscribers, so they take turns.
        let turn = pager.turn(by).await;
        // It goes to the end, so that a busy channel can't starve the others.
        self.0[ready..].rotate_left(1);
        let subscription = self.0.last_mut()?;
        let messages = subscription.messages(node)?;
        for changes in &subscription.changes {
            gate.check_locally(&subscription.by, Verb::Read, target_of(changes.watched())).ok()?;
        }
        turn.spend(messages.iter().map(Reply::bytes).sum::<usize>() as u64);
        Some(messages)
    }
}

impl Subscription {
    fn is(&self, name: &[u8], is_pattern: bool) -> bool {
        self.name == name && self.is_pattern == is_pattern
    }

    fn messages(&mut self, node: &impl Locks) -> Option<Vec<Reply>> {
        let (channel, mut messages) = (channel(&self.name, self.is_pattern)?, Vec::new());
        for changes in &mut self.changes {
            let seen = changes.read(node)?;
            let ends = seen.iter().filter(|seen| matches!(seen.change, Change::Ended(_)));
            let keys = ends.filter_map(|end| key_in(self.database, end.lock.name()));
            messages.extend(keys.map(|key| channel.message(&self.name, key)));
        }
        Some(messages)
    }
}

fn channel(name: &[u8], is_pattern: bool) -> Option<Channel<'_>> {
    if is_pattern { Channel::matching(name) } else { Channel::named(name) }
}

/// Follows those of a channel's locks that the caller may read. It is refused if it may read none of them.
fn follow<N: Locks>((node, gate): (&N, &Gate<N>), by: &Caller, locks: Vec<Watched>) -> Result<Vec<Changes>, Failure> {
    let (mut changes, mut denied) = (Vec::new(), None);
    for watched in locks {
        match gate.check_locally(by, Verb::Read, target_of(&watched)) {
            Ok(()) => changes.push(Changes::from_now(node, Cursor::new(watched, false))?),
            Err(refused) => drop(denied.get_or_insert(refused)),
        }
    }
    match denied {
        Some(refused) if changes.is_empty() => Err(Failure::of_api(refused)),
        _ => Ok(changes),
    }
}

fn confirmation(command: &Command, name: Reply, count: usize) -> Reply {
    Reply::Push(vec![Reply::bulk(command.name.as_str()), name, Reply::number(count)])
}
