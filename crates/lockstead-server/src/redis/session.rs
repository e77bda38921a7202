//! The commands of one connection.

use std::sync::Arc;
use std::time::Duration;

use lockstead_core::{Caller, Hold, Metadata, Table, Target, Verb};
use tokio::time::{Instant, sleep};

use super::draft::{self, Draft, Ttls, integer, prefix_of};
use super::failure::Failure;
use super::lua::SIGNAL_PREFIX;
use super::resp::{Reply, Version};
use super::scripts::{Invocation, Script, Scripts};
use super::swap::Work;
use super::{origin, pattern};
use crate::gate::Gate;
use crate::net::Sender;
use crate::node::{Node, READ_TIME_MAX};

/// The version of Redis that the server claims to be.
const REDIS_VERSION: &str = "7.0.0";
const DATABASES: u8 = 16;
/// How often `BLPOP` looks at its lock.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// `KEYS` and the flush commands read this many locks at a time, and then pause.
const PAGE_LOCKS: usize = 500;
const PAGE_PAUSE: Duration = Duration::from_millis(2);
const LISTED_KEYS_MAX: usize = 10_000;
const PATTERN_BYTES_MAX: usize = 256;

/// The commands that are not about keys.
const OTHER_COMMANDS: [&str; 14] = [
    "eval", "evalsha", "script", "keys", "flushdb", "flushall", "blpop", "hello", "auth", "select", "ping", "quit",
    "client", "info",
];

/// The state of one connection.
pub(super) struct Session<'a, N> {
    node: &'a N,
    gate: &'a Gate<N>,
    scripts: &'a Scripts,
    ttls: Ttls,
    sender: Sender,
    /// The labels with the client's address and name.
    origin: Metadata,
    /// The caller. `None` while an API key is needed and the client has not given one.
    by: Option<Caller>,
    database: u8,
    /// Clients send a whole transaction at once. If only `MULTI` were refused, the commands behind it would run.
    is_in_transaction: bool,
    pub(super) version: Version,
}

/// Whether Lockstead has a command of this name, in lower case.
pub(super) fn is_known(command: &str) -> bool {
    OTHER_COMMANDS.contains(&command) || draft::keys_of(command, &[]).is_some()
}

impl<'a, N: Node> Session<'a, N> {
    pub(super) fn new(node: &'a N, gate: &'a Gate<N>, scripts: &'a Scripts, ttls: Ttls, sender: Sender) -> Self {
        Self {
            node,
            gate,
            scripts,
            ttls,
            sender,
            origin: origin::labels_of(sender.address, b""),
            by: gate.identify(sender, None),
            database: 0,
            is_in_transaction: false,
            version: Version::Two,
        }
    }

    pub(super) fn is_admitted(&self) -> bool {
        self.by.is_some()
    }

    /// Runs a command, whose name is in lower case, and returns its reply.
    pub(super) async fn reply(&mut self, command: &str, arguments: &[Vec<u8>]) -> Reply {
        // A script's own error arrives as `Ok`, so a script can't cause an audit line.
        let reply = self.run(command, arguments).await;
        if let (Err(Failure::Forbidden(_)), Some(by)) = (&reply, &self.by) {
            self.gate.log_forbidden(by, self.sender, format!("Redis {}", command.to_ascii_uppercase()));
        }
        reply.unwrap_or_else(Reply::Error)
    }

    async fn run(&mut self, command: &str, arguments: &[Vec<u8>]) -> Result<Reply, Failure> {
        match (command, arguments) {
            ("auth", [password] | [_, password]) => return Box::pin(self.log_in(password)).await,
            ("hello", _) => return Box::pin(self.hello(arguments)).await,
            ("quit", _) => return Ok(Reply::ok()),
            _ => {}
        }
        let by = &self.caller()?;
        if self.is_in_transaction || command == "multi" {
            return self.refuse_transaction(command);
        }
        if let Some(keys) = draft::keys_of(command, arguments) {
            return self.decide(by, self.database, keys, Work::Command(command, arguments)).await;
        }
        match (command, arguments) {
            ("eval", [source, count, rest @ ..]) => self.eval(by, self.scripts.load(source)?.0, count, rest).await,
            ("evalsha", [sha, count, rest @ ..]) => {
                let script = self.scripts.find(sha).ok_or(Failure::NoScript)?;
                self.eval(by, script, count, rest).await
            }
            ("script" | "client", [action, rest @ ..]) => {
                let command = format!("{command} {}", String::from_utf8_lossy(action).to_ascii_lowercase());
                Box::pin(self.run_subcommand(by, &command, rest)).await
            }
            ("keys", [pattern]) => Box::pin(self.keys(by, pattern)).await,
            ("flushdb" | "flushall", [mode]) if !matches!(&mode.to_ascii_lowercase()[..], b"sync" | b"async") => {
                Err(Failure::syntax_error())
            }
            ("flushdb" | "flushall", [] | [_]) => Box::pin(self.flush(by, command)).await,
            ("blpop", [list, seconds]) if list.starts_with(SIGNAL_PREFIX) => {
                Box::pin(self.wait(by, list, seconds)).await
            }
            ("blpop", _) => Err(Failure::unknown_command(command)),
            ("select", [number]) => {
                let database = u8::try_from(integer(number)?).ok().filter(|database| *database < DATABASES);
                self.database = database.ok_or_else(|| Failure::general("DB index is out of range"))?;
                Ok(Reply::ok())
            }
            ("ping", []) => Ok(Reply::Status("PONG".to_owned())),
            ("ping", [text]) => Ok(Reply::Bulk(text.clone())),
            ("info", _) => Ok(Reply::bulk(format!(
                "# Server\r\nredis_version:{REDIS_VERSION}\r\narch_bits:64\r\nrole:master\r\nloading:0\r\n\
                 cluster_enabled:0\r\nnumber_of_cached_scripts:{}\r\n",
                self.scripts.count()
            ))),
            _ if is_known(command) => Err(Failure::wrong_arguments(command)),
            _ => Err(Failure::unknown_command(command)),
        }
    }

    /// Refuses a transaction as Redis does if its commands are invalid, because every client can recover from that.
    fn refuse_transaction(&mut self, command: &str) -> Result<Reply, Failure> {
        self.is_in_transaction = !matches!(command, "exec" | "discard");
        match command {
            "multi" | "discard" => Ok(Reply::ok()),
            "exec" => Err(Failure::TransactionAborted),
            _ => Err(Failure::general("Lockstead has no transactions: use a script")),
        }
    }

    async fn run_subcommand(&mut self, by: &Caller, command: &str, arguments: &[Vec<u8>]) -> Result<Reply, Failure> {
        match (command, arguments) {
            ("client setname", [name]) => {
                self.origin = origin::labels_of(self.sender.address, name);
                Ok(Reply::ok())
            }
            ("client setname" | "client setinfo", _) => Ok(Reply::ok()),
            ("script load", [source]) => Ok(Reply::Bulk(self.scripts.load(source)?.1)),
            ("script exists", [_, ..]) => {
                Ok(Reply::Array(arguments.iter().map(|sha| Reply::number(self.scripts.find(sha).is_some())).collect()))
            }
            ("script flush", [] | [_]) => {
                self.gate.check(by, Verb::Admin, Target::Cluster).await.map_err(Failure::refused)?;
                self.scripts.forget_all();
                Ok(Reply::ok())
            }
            ("script load" | "script exists" | "script flush", _) => Err(Failure::wrong_arguments(command)),
            _ => Err(Failure::unknown_command(command)),
        }
    }

    /// The caller, if its key is still in force as far as this node knows. The leader checks the key for each lock.
    fn caller(&self) -> Result<Caller, Failure> {
        let no_key = || Failure::Unauthenticated("a key is needed: give it as the password".to_owned());
        let by = self.by.clone().ok_or_else(no_key)?;
        self.gate.check_in_force(&by).map_err(Failure::refused)?;
        Ok(by)
    }

    /// Checks the password as an API key. A node without TLS accepts any password, so a client only has to change its
    /// address.
    async fn log_in(&mut self, password: &[u8]) -> Result<Reply, Failure> {
        let by = self.gate.identify(self.sender, Some(&String::from_utf8_lossy(password)));
        if let Some(by) = &by {
            let admitted = self.gate.admit(by).await.and_then(|()| self.gate.check_in_force(by));
            admitted.map_err(|refused| match Failure::refused(refused) {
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

    async fn decide(&self, by: &Caller, database: u8, keys: &[Vec<u8>], work: Work<'_>) -> Result<Reply, Failure> {
        work.decide(self.node, by, Draft::new(database, keys, self.ttls, self.origin.clone())?).await
    }

    async fn eval(&self, by: &Caller, script: Arc<Script>, count: &[u8], rest: &[Vec<u8>]) -> Result<Reply, Failure> {
        let split = usize::try_from(integer(count)?).ok().and_then(|count| rest.split_at_checked(count));
        let (keys, arguments) =
            split.ok_or_else(|| Failure::general("the number of keys must be from 0 to the number of arguments"))?;
        let invocation = Arc::new(Invocation { script, keys: keys.to_vec(), arguments: arguments.to_vec() });
        self.decide(by, self.database, keys, Work::Script(self.scripts, invocation)).await
    }

    /// `BLPOP` as python-redis-lock uses it: waits until a lock is free.
    async fn wait(&self, by: &Caller, list: &[u8], seconds: &[u8]) -> Result<Reply, Failure> {
        let length = str::from_utf8(seconds).ok().and_then(|text| Duration::try_from_secs_f64(text.parse().ok()?).ok());
        let length = length.ok_or_else(|| Failure::general("timeout is not a float or out of range"))?;
        let (key, begun) = ([[b"lock:", &list[SIGNAL_PREFIX.len()..]].concat()], Instant::now());
        let _permit = self.gate.wait(by, 1).map_err(Failure::refused)?;
        loop {
            match self.decide(by, self.database, &key, Work::Command("exists", &key)).await? {
                Reply::Integer(0) => return Ok(Reply::Array(vec![Reply::bulk(list), Reply::bulk("1")])),
                _ if !length.is_zero() && begun.elapsed() >= length => return Ok(Reply::NilArray),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn keys(&self, by: &Caller, pattern: &[u8]) -> Result<Reply, Failure> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(Failure::General(format!("a pattern has at most {PATTERN_BYTES_MAX} bytes")));
        }
        let (prefix, mut keys) = (prefix_of(self.database) + pattern::literal_start(pattern), Vec::new());
        self.gate.check(by, Verb::Read, Target::Prefix(&prefix)).await.map_err(Failure::refused)?;
        let mut pages = self.pages(&prefix).await?;
        while let Some(names) = pages.next(self.node).await? {
            for key in names.iter().filter_map(|name| key_in(self.database, name)) {
                keys.extend(pattern::matches(pattern, key.as_bytes()).then(|| Reply::bulk(key)));
                tokio::task::yield_now().await;
            }
            if keys.len() > LISTED_KEYS_MAX {
                return Err(Failure::General(format!("more than {LISTED_KEYS_MAX} keys match: use `lockstead list`")));
            }
        }
        Ok(Reply::Array(keys))
    }

    /// Deletes each key. Like `DEL`, it leaves the locks of other API keys alone.
    async fn flush(&self, by: &Caller, command: &str) -> Result<Reply, Failure> {
        let is_flushall = command == "flushall";
        let prefix = if is_flushall { String::new() } else { prefix_of(self.database) };
        self.gate.check(by, Verb::Admin, Target::Prefix(&prefix)).await.map_err(Failure::refused)?;
        let mut line = self.gate.begin_audit_line(by, self.sender, format!("Redis {}", command.to_ascii_uppercase()));
        let (mut pages, mut last_refusal) = (self.pages(&prefix).await?, None);
        // From here on some keys may be deleted already, so any error means that the outcome is unknown.
        let unknown = |_| Failure::OutcomeUnknown;
        while let Some(names) = pages.next(self.node).await.map_err(unknown)? {
            for name in names.into_iter().filter(|name| is_flushall || key_in(self.database, name).is_some()) {
                let key = [name.into_bytes()];
                match self.decide(by, 0, &key, Work::Command("del", &key)).await {
                    Err(failure @ Failure::Forbidden(_)) => last_refusal = Some(failure),
                    deleted => drop(deleted.map_err(unknown)?),
                }
            }
        }
        if let Some(line) = &mut line {
            line.status = Some(200);
        }
        Ok(last_refusal.map_or_else(Reply::ok, Reply::Error))
    }

    async fn pages<'p>(&self, prefix: &'p str) -> Result<Pages<'p>, Failure> {
        self.node.read(|_| (), READ_TIME_MAX).await.map_err(Failure::refused)?;
        Ok(Pages { prefix, after: Some(String::new()) })
    }
}

/// The Redis key of a lock in this database. `None` if the lock belongs to another database.
fn key_in(database: u8, name: &str) -> Option<&str> {
    let is_in_other_database = database == 0 && (1..DATABASES).any(|other| name.starts_with(&prefix_of(other)));
    name.strip_prefix(&prefix_of(database)).filter(|_| !is_in_other_database)
}

/// A paged scan of the names of the locks that Redis clients hold.
struct Pages<'a> {
    prefix: &'a str,
    /// `None` after the last page.
    after: Option<String>,
}

impl Pages<'_> {
    async fn next(&mut self, node: &impl Node) -> Result<Option<Vec<String>>, Failure> {
        let Some(after) = self.after.take() else { return Ok(None) };
        if !after.is_empty() {
            sleep(PAGE_PAUSE).await;
        }
        let page = |table: &Table| {
            let locks: Vec<_> = table.locks(self.prefix, &after).take(PAGE_LOCKS).collect();
            self.after = locks.get(PAGE_LOCKS - 1).map(|(last, _)| last.name().to_owned());
            let open = locks.iter().filter(|(_, holders)| holders.by_fence().next().is_some_and(Hold::is_open));
            open.map(|(lock, _)| lock.name().to_owned()).collect()
        };
        node.read_now(page).map(Some).map_err(Failure::refused)
    }
}
