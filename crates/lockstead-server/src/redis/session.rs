//! The commands of one connection.

use std::collections::HashSet;
use std::future::pending;
use std::time::Duration;

use lockstead_core::swap::STEPS_MAX;
use lockstead_core::{Caller, Metadata, Target, Verb};
use tokio::time::{Instant, sleep};

use super::budgets::Budgets;
use super::command::{Command, database};
use super::decide::decide;
use super::draft::Draft;
use super::failure::Failure;
use super::key::{Ttls, key_in, prefix_of};
use super::leader::{Leader, SwapNotes};
use super::listing::{Pages, Search};
use super::lua::SIGNAL_PREFIX;
use super::origin;
use super::resp::{Reply, Version};
use super::script_sharing::{Sharing, lacking};
use super::scripts::Scripts;
use super::subscriptions::Subscriptions;
use super::transaction::{Queue, Watched};
use super::work::{Call, Work};
use crate::gate::Gate;
use crate::net::Sender;
use crate::node::Node;

/// The version of Redis that the server claims to be.
const REDIS_VERSION: &str = "7.0.0";
/// How often `BLPOP` looks at its lock.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state of one connection.
pub(super) struct Session<'a, N> {
    node: &'a N,
    gate: &'a Gate<N>,
    scripts: &'a Scripts,
    budgets: &'a Budgets,
    ttls: Ttls,
    sender: Sender,
    /// The labels with the client's address and name.
    origin: Metadata,
    /// The caller. `None` while an API key is needed and the client has not given one.
    by: Option<Caller>,
    database: u8,
    /// The commands since `MULTI`. `None` outside a transaction.
    queue: Option<Queue>,
    watched: Watched,
    subscriptions: Subscriptions,
    notes: SwapNotes,
    pub(super) version: Version,
}

impl<'a, N: Node> Session<'a, N> {
    pub(super) fn new(
        node: &'a N,
        gate: &'a Gate<N>,
        scripts: &'a Scripts,
        budgets: &'a Budgets,
        ttls: Ttls,
        sender: Sender,
    ) -> Self {
        Self {
            node,
            gate,
            scripts,
            budgets,
            ttls,
            sender,
            origin: origin::labels_of(sender.address, b""),
            by: gate.identify(sender, None),
            database: 0,
            queue: None,
            watched: Watched::default(),
            subscriptions: Subscriptions::default(),
            notes: SwapNotes::default(),
            version: Version::Two,
        }
    }

    pub(super) fn is_admitted(&self) -> bool {
        self.by.is_some()
    }

    pub(super) fn has_renewed(&mut self) -> bool {
        *self.notes.has_renewed.get_mut()
    }

    pub(super) fn is_subscribed(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    /// As [`Subscriptions::messages`]. It is also `None` once the API key is no longer in force.
    pub(super) async fn messages(&mut self) -> Option<Vec<Reply>> {
        let Some(by) = &self.by else { return pending().await };
        self.subscriptions
            .messages((self.node, self.gate), &self.budgets.messages, by)
            .await
            .filter(|_| self.caller().is_ok())
    }

    /// Runs the first of these commands, and those behind it that can go to the leader with it. Returns their replies.
    pub(super) async fn replies(&mut self, commands: &[Command]) -> Vec<Reply> {
        if lacking(self.scripts, &commands[0]).next().is_some() && self.caller().is_ok() {
            Box::pin(self.sharing().fetch_for(&commands[0])).await;
        }
        let replies = match self.pipeline(commands) {
            Some((by, works)) => self.decide(&by, &works).await,
            None => vec![Box::pin(self.run_alone(&commands[0])).await.unwrap_or_else(Reply::Error)],
        };
        self.gate.load.note_delay(Duration::from_millis(std::mem::take(self.notes.queued_ms.get_mut())));
        self.gate.count(self.sender.ip(), self.by.as_ref().unwrap_or(&Caller::Trusted), replies.len());
        for (command, reply) in commands.iter().zip(&replies) {
            if let (Reply::Error(Failure::Forbidden(_)), Some(by)) = (reply, &self.by) {
                self.gate.log_forbidden(by, None, self.sender, format!("Redis {}", command.name.to_ascii_uppercase()));
            }
        }
        replies
    }

    /// The first commands as pieces of work, as far as they have different keys and fit into one swap.
    fn pipeline(&self, commands: &[Command]) -> Option<(Caller, Vec<Work>)> {
        let by = self.caller().ok().filter(|_| self.queue.is_none() && !self.is_only_listening())?;
        let (mut works, mut used) = (Vec::new(), HashSet::new());
        for command in commands {
            // Only the script of the first command was fetched.
            let has_to_wait = !works.is_empty() && lacking(self.scripts, command).next().is_some();
            let Some(call) = Call::new(self.database, command, self.scripts).filter(|_| !has_to_wait) else { break };
            let keys = call.keys();
            if !works.is_empty() && (used.len() + keys.len() > STEPS_MAX || keys.iter().any(|key| used.contains(*key)))
            {
                break;
            }
            if commands.len() > 1 {
                used.extend(keys.into_iter().map(<[u8]>::to_vec));
            }
            works.push(Work::One(call));
        }
        (!works.is_empty()).then_some((by, works))
    }

    /// In RESP2, a client with a subscription can't tell a reply from a message, so it has only a few commands.
    fn is_only_listening(&self) -> bool {
        self.is_subscribed() && self.version == Version::Two
    }

    async fn run_alone(&mut self, command: &Command) -> Result<Reply, Failure> {
        let (name, arguments) = (command.name.as_str(), &command.arguments[..]);
        let is_plain = self.queue.is_none() && !self.is_only_listening();
        match (name, arguments) {
            ("auth", [password] | [_, password]) if is_plain => return self.log_in(password).await,
            ("hello", _) if is_plain => return self.hello(arguments).await,
            ("quit", _) => return Ok(Reply::ok()),
            _ => {}
        }
        let by = &self.caller()?;
        if self.queue.is_some() {
            return self.run_in_transaction(by, command).await;
        }
        command.kind()?;
        match (name, arguments) {
            ("subscribe" | "psubscribe", _) => {
                self.subscriptions.add((self.node, self.gate), self.sender, by, self.database, command)
            }
            ("unsubscribe" | "punsubscribe", _) => Ok(self.subscriptions.remove(command)),
            ("ping", [] | [_]) => {
                Ok(Reply::Array(vec![Reply::bulk("pong"), Reply::Bulk(arguments.first().cloned().unwrap_or_default())]))
            }
            _ if !is_plain => Err(Failure::General(format!(
                "Can't execute '{name}': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT are allowed in this context"
            ))),
            _ => self.run_plain(by, name, arguments).await,
        }
    }

    /// Runs a command of a connection that is neither in a transaction nor only listening.
    async fn run_plain(&mut self, by: &Caller, name: &str, arguments: &[Vec<u8>]) -> Result<Reply, Failure> {
        match (name, arguments) {
            ("select", [number]) => self.database = database(number)?,
            ("multi", _) => self.queue = Some(Queue::new(self.database)),
            ("watch", keys) => {
                self.watched.add(&Leader { node: self.node, by, notes: &self.notes }, self.database, keys).await?;
            }
            ("unwatch", _) => self.watched = Watched::default(),
            ("exec" | "discard", _) => return Err(Failure::General(format!("{} without MULTI", name.to_uppercase()))),
            ("script" | "client", [action, rest @ ..]) => {
                let command = format!("{name} {}", String::from_utf8_lossy(action).to_ascii_lowercase());
                return self.run_subcommand(by, &command, rest).await;
            }
            ("keys", [pattern]) => {
                return Search::of_keys(pattern).run((self.node, self.gate, self.budgets), by, self.database).await;
            }
            ("scan", [cursor, options @ ..]) => {
                return Search::of_scan(cursor, options)?
                    .run((self.node, self.gate, self.budgets), by, self.database)
                    .await;
            }
            ("flushdb" | "flushall", [mode, rest @ ..])
                if !rest.is_empty() || !matches!(&mode.to_ascii_lowercase()[..], b"sync" | b"async") =>
            {
                return Err(Failure::syntax_error());
            }
            ("flushdb" | "flushall", _) => self.flush(by, name).await?,
            ("blpop", [list, seconds]) if list.starts_with(SIGNAL_PREFIX) => return self.wait(by, list, seconds).await,
            ("info", _) => {
                return Ok(Reply::bulk(format!(
                    "# Server\r\nredis_version:{REDIS_VERSION}\r\narch_bits:64\r\nrole:master\r\nloading:0\r\n\
                     cluster_enabled:0\r\nnumber_of_cached_scripts:{}\r\n",
                    self.scripts.count()
                )));
            }
            _ => return Err(Failure::unknown_command(name)),
        }
        Ok(Reply::ok())
    }

    async fn run_in_transaction(&mut self, by: &Caller, command: &Command) -> Result<Reply, Failure> {
        let queue = match (command.name.as_str(), command.kind(), &mut self.queue) {
            ("multi", Ok(_), _) => return Err(Failure::general("MULTI calls can not be nested")),
            ("watch", Ok(_), _) => return Err(Failure::general("WATCH inside MULTI is not allowed")),
            ("exec" | "discard", Ok(_), queue) | (_, _, queue @ None) => queue.take(),
            (_, _, Some(queue)) => return queue.push(command, self.scripts),
        };
        let watched = std::mem::take(&mut self.watched);
        let Some(queue) = queue.filter(|_| command.name == "exec") else { return Ok(Reply::ok()) };
        if queue.is_aborted {
            return Err(Failure::TransactionAborted);
        }
        let Some(expected) = watched.into_expected(self.node).await? else { return Ok(Reply::NilArray) };
        let reply = self.decide_one(by, Work::Transaction(queue.calls, expected)).await?;
        if reply != Reply::NilArray {
            self.database = queue.database;
        }
        Ok(reply)
    }

    async fn run_subcommand(&mut self, by: &Caller, command: &str, arguments: &[Vec<u8>]) -> Result<Reply, Failure> {
        match (command, arguments) {
            ("client setname", [name]) => {
                self.origin = origin::labels_of(self.sender.address, name);
                Ok(Reply::ok())
            }
            ("client setname" | "client setinfo", _) => Ok(Reply::ok()),
            ("script load", [source]) => self.sharing().load(source).await.map(Reply::Bulk),
            ("script exists", [_, ..]) => {
                Ok(Reply::Array(arguments.iter().map(|sha| Reply::number(self.scripts.find(sha).is_some())).collect()))
            }
            ("script flush", [] | [_]) => {
                self.gate.check(by, Verb::Admin, Target::Cluster).await.map_err(Failure::of_api)?;
                self.sharing().flush().await.map(|()| Reply::ok())
            }
            ("script load" | "script exists" | "script flush", _) => Err(Failure::wrong_arguments(command)),
            _ => Err(Failure::unknown_command(command)),
        }
    }

    fn sharing(&self) -> Sharing<'a, N> {
        Sharing { node: self.node, scripts: self.scripts, budgets: self.budgets }
    }

    /// The caller, if its key is still in force as far as this node knows. The leader checks the key for each lock.
    fn caller(&self) -> Result<Caller, Failure> {
        let no_key = || Failure::Unauthenticated("a key is needed: give it as the password".to_owned());
        let by = self.by.clone().ok_or_else(no_key)?;
        self.gate.check_in_force(&by).map_err(Failure::of_api)?;
        Ok(by)
    }

    /// Checks the password as an API key. A node without TLS accepts any password, so a client only has to change its
    /// address.
    async fn log_in(&mut self, password: &[u8]) -> Result<Reply, Failure> {
        let by = self.gate.identify(self.sender, Some(&String::from_utf8_lossy(password)));
        if let Some(by) = &by {
            let admitted = self.gate.admit(by).await.and_then(|()| self.gate.check_in_force(by));
            admitted.map_err(|refused| match Failure::of_api(refused) {
                Failure::Unauthenticated(message) => Failure::WrongPassword(message),
                other => other,
            })?;
        }
        self.by = by;
        Ok(Reply::ok())
    }

    async fn hello(&mut self, arguments: &[Vec<u8>]) -> Result<Reply, Failure> {
        let (version, mut options) = match arguments {
            [] => (self.version, arguments),
            [version, options @ ..] if version == b"2" => (Version::Two, options),
            [version, options @ ..] if version == b"3" => (Version::Three, options),
            _ => return Err(Failure::UnsupportedProtocol),
        };
        loop {
            options = match options {
                [] => break,
                [option, _, password, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                    self.log_in(password).await?;
                    rest
                }
                [option, name, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                    self.origin = origin::labels_of(self.sender.address, name);
                    rest
                }
                _ => return Err(Failure::syntax_error()),
            };
        }
        self.caller()?;
        self.version = version;
        Ok(Reply::Map(vec![
            ("server", Reply::bulk("redis")),
            ("version", Reply::bulk(REDIS_VERSION)),
            ("proto", Reply::Integer(version as i64)),
            ("id", Reply::Integer(1)),
            ("mode", Reply::bulk("standalone")),
            ("role", Reply::bulk("master")),
            ("modules", Reply::Array(Vec::new())),
        ]))
    }

    async fn decide(&self, by: &Caller, works: &[Work]) -> Vec<Reply> {
        let draft = Draft::new(self.ttls, self.origin.clone(), self.node.cluster_time());
        decide(&Leader { node: self.node, by, notes: &self.notes }, self.scripts, self.budgets, draft, works).await
    }

    async fn decide_one(&self, by: &Caller, work: Work) -> Result<Reply, Failure> {
        match self.decide(by, &[work]).await.swap_remove(0) {
            Reply::Error(failure) => Err(failure),
            reply => Ok(reply),
        }
    }

    /// `BLPOP` as python-redis-lock uses it: waits until a lock is free.
    async fn wait(&self, by: &Caller, list: &[u8], seconds: &[u8]) -> Result<Reply, Failure> {
        let length = str::from_utf8(seconds).ok().and_then(|text| Duration::try_from_secs_f64(text.parse().ok()?).ok());
        let length = length.ok_or_else(|| Failure::general("timeout is not a float or out of range"))?;
        let (key, begun) = ([b"lock:", &list[SIGNAL_PREFIX.len()..]].concat(), Instant::now());
        let _permit = self.gate.wait(self.sender, by, 1).map_err(Failure::of_api)?;
        loop {
            match self.decide_one(by, on_key("exists", self.database, &key)).await? {
                Reply::Integer(0) => return Ok(Reply::Array(vec![Reply::bulk(list), Reply::bulk("1")])),
                _ if !length.is_zero() && begun.elapsed() >= length => return Ok(Reply::NilArray),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Deletes each key. Like `DEL`, it leaves the locks of other API keys alone.
    async fn flush(&self, by: &Caller, command: &str) -> Result<(), Failure> {
        let is_flushall = command == "flushall";
        let prefix = if is_flushall { String::new() } else { prefix_of(self.database) };
        self.gate.check(by, Verb::Admin, Target::Prefix(&prefix)).await.map_err(Failure::of_api)?;
        let mut line = self.gate.begin_audit_line(by, self.sender, format!("Redis {}", command.to_ascii_uppercase()));
        let (mut pages, mut last_denial) = (Pages::new(self.node, self.budgets, by, &prefix).await?, None);
        // From here on some keys may be deleted already, so any error means that the outcome is unknown.
        while let Some((page, turn)) = pages.next().await.map_err(|_| Failure::OutcomeUnknown)? {
            turn.spend(0);
            for listed in
                page.iter().filter(|listed| is_flushall || key_in(self.database, listed.lock.name()).is_some())
            {
                match self.decide_one(by, on_key("del", 0, listed.lock.name().as_bytes())).await {
                    // A refusal means that a native client has taken the lock meanwhile.
                    Ok(_) | Err(Failure::Refused(_)) => {}
                    Err(failure @ Failure::Forbidden(_)) => last_denial = Some(failure),
                    Err(_) => return Err(Failure::OutcomeUnknown),
                }
            }
        }
        if let Some(line) = &mut line {
            line.status = Some(200);
        }
        last_denial.map_or(Ok(()), Err)
    }
}

fn on_key(name: &str, database: u8, key: &[u8]) -> Work {
    Work::One(Call::Command(database, Command { name: name.to_owned(), arguments: vec![key.to_vec()] }))
}
