//! The commands that run on a draft.
//!
//! Invariant: a command that fails has changed nothing, unless its error is a refusal. Then the caller undoes the work.

use lockstead_core::Ttl;
use lockstead_core::swap::Standing;

use super::channels;
use super::command::{Command, database, integer};
use super::draft::Draft;
use super::failure::Failure;
use super::key::{Key, Value};
use super::resp::Reply;

const ONE_COUNT: &str = "a hash is a re-entrant lock, so it has one field, and that has an integer. \
                         Redisson's read-write locks are not supported";

impl Draft {
    /// Runs a command that has the right number of arguments.
    pub(super) fn run(&mut self, command: &Command) -> Result<Reply, Failure> {
        self.include(command.keys())?;
        let (name, arguments) = (command.name.as_str(), &command.arguments[..]);
        let unit_ms = if name.starts_with('p') { 1 } else { 1_000 };
        match (name, arguments) {
            ("set", [key, text, options @ ..]) => self.set_with(key, text, options),
            ("setnx" | "mset" | "msetnx", _) => self.set_all(command),
            ("setex" | "psetex", [key, time, text]) => {
                let ttl_ms = self.ttl_ms(name, time, unit_ms)?.ok_or_else(|| invalid_time(name))?;
                self.key(key)?.set(string(text), Some(ttl_ms)).map(|()| Reply::ok())
            }
            ("get", [key]) => Ok(text_of(self.key(key)?)?.map_or(Reply::Nil, Reply::bulk)),
            ("getrange", [key, start, end]) => {
                let (start, end) = (integer(start)?, integer(end)?);
                Ok(Reply::bulk(range(text_of(self.key(key)?)?.unwrap_or_default(), start, end)))
            }
            ("mget", keys) => {
                let get = |key: &Vec<u8>| Ok(text_of(self.key(key)?).ok().flatten().map_or(Reply::Nil, Reply::bulk));
                keys.iter().map(get).collect::<Result<_, _>>().map(Reply::Array)
            }
            ("exists", keys) => self.count(keys, |key| Ok(key.value().is_some())),
            ("del" | "unlink", keys) => self.count(keys, Key::delete),
            ("ttl" | "pttl", [key]) => {
                let key = self.key(key)?;
                let without_ttl = Reply::Integer(if key.value().is_some() { -1 } else { -2 });
                Ok(key.left_ms().map_or(without_ttl, |left_ms| Reply::number((left_ms + unit_ms / 2) / unit_ms)))
            }
            ("expire" | "pexpire", [key, time]) => {
                let (ttl_ms, key) = (self.ttl_ms(name, time, unit_ms)?, self.key(key)?);
                Ok(Reply::number(if ttl_ms.is_some() { key.expire(ttl_ms) } else { key.delete() }?))
            }
            ("expire" | "pexpire", _) => Err(Failure::unknown_option()),
            ("hset" | "hincrby" | "hget" | "hexists" | "hdel", [key, rest @ ..]) => on_hash(self.key(key)?, name, rest),
            ("lockstead.fence", [key, text]) => {
                let key = self.key(key)?;
                if key.found.standing == Standing::Taken || key.value().is_none_or(|value| value.text != *text) {
                    return Ok(Reply::Nil);
                }
                let too_early = || {
                    Failure::refused("a lock has its fencing token only after the script or transaction that takes it")
                };
                key.fence().map(|fence| Reply::number(fence.0)).ok_or_else(too_early)
            }
            ("select", [number]) => {
                self.database = database(number)?;
                Ok(Reply::ok())
            }
            ("publish", [channel, message]) => channels::check_message(channel, message).map(|()| Reply::Integer(0)),
            ("ping", []) => Ok(Reply::Status("PONG".to_owned())),
            ("ping" | "echo", [text]) => Ok(Reply::Bulk(text.clone())),
            ("time", []) => {
                let parts = [self.time.0 / 1_000, self.time.0 % 1_000 * 1_000];
                Ok(Reply::Array(parts.map(|part| Reply::bulk(part.to_string())).into()))
            }
            _ => Err(Failure::wrong_arguments(name)),
        }
    }

    /// Applies `each` to all keys, and counts for how many it returned true.
    fn count(&mut self, keys: &[Vec<u8>], each: fn(&mut Key) -> Result<bool, Failure>) -> Result<Reply, Failure> {
        keys.iter().map(|key| each(self.key(key)?).map(i64::from)).sum::<Result<_, _>>().map(Reply::Integer)
    }

    /// Parses a command's expire time into milliseconds. `None` if it is 0 or less.
    fn ttl_ms(&self, command: &str, time: &[u8], unit_ms: u64) -> Result<Option<u64>, Failure> {
        let time = integer(time)?;
        if time < i64::MIN / unit_ms.cast_signed() {
            return Err(invalid_time(command));
        }
        let ms = u64::try_from(time).unwrap_or(0).saturating_mul(unit_ms);
        if ms > self.ttls.max_ms {
            return Err(self.ttls.too_long());
        }
        Ok((ms > 0).then(|| ms.max(Ttl::MIN_MS)))
    }

    /// `SET`. As in Redis, an option may be repeated, and the last time counts.
    fn set_with(&mut self, key: &[u8], text: &[u8], options: &[Vec<u8>]) -> Result<Reply, Failure> {
        let (mut time, mut if_exists, mut options) = (None, None, options.iter());
        while let Some(option) = options.next() {
            let conflicts = match option.to_ascii_lowercase().as_slice() {
                condition @ (b"nx" | b"xx") => {
                    let wanted = condition == b"xx";
                    if_exists.replace(wanted).is_some_and(|earlier| earlier != wanted)
                }
                unit @ (b"ex" | b"px") => {
                    let unit_ms = if unit == b"ex" { 1_000 } else { 1 };
                    let length = options.next().ok_or_else(Failure::syntax_error)?;
                    time.replace((length, unit_ms)).is_some_and(|(_, earlier)| earlier != unit_ms)
                }
                _ => return Err(Failure::unknown_option()),
            };
            if conflicts {
                return Err(Failure::syntax_error());
            }
        }
        let ttl_ms =
            time.map(|(length, unit_ms)| self.ttl_ms("set", length, unit_ms)?.ok_or_else(|| invalid_time("set")));
        let (ttl_ms, key) = (ttl_ms.transpose()?, self.key(key)?);
        if if_exists.is_some_and(|wanted| wanted != key.value().is_some()) {
            return Ok(Reply::Nil);
        }
        key.set(string(text), ttl_ms).map(|()| Reply::ok())
    }

    /// `SETNX`, `MSET` and `MSETNX`.
    fn set_all(&mut self, command: &Command) -> Result<Reply, Failure> {
        let (pairs, []) = command.arguments.as_chunks() else { return Err(Failure::wrong_arguments(&command.name)) };
        let is_conditional = command.name.ends_with("nx");
        for [key, _] in pairs {
            if is_conditional && self.key(key)?.value().is_some() {
                return Ok(Reply::Integer(0));
            }
        }
        for [key, text] in pairs {
            self.key(key)?.set(string(text), None)?;
        }
        Ok(if is_conditional { Reply::Integer(1) } else { Reply::ok() })
    }
}

/// Runs a command on a hash. `arguments` are those after the key.
fn on_hash(key: &mut Key, name: &str, arguments: &[Vec<u8>]) -> Result<Reply, Failure> {
    let count_of = |key: &Key, field: &[u8]| {
        Ok::<_, Failure>(key.hash()?.filter(|(own, _)| *own == field).map(|(_, count)| count))
    };
    let set = |key: &mut Key, field: &[u8], count| {
        if key.hash()?.is_some_and(|(own, _)| own != field) {
            return Err(Failure::refused(ONE_COUNT));
        }
        key.set(Value { text: field.to_vec(), count: Some(count) }, key.left_ms())
    };
    match (name, arguments) {
        ("hexists", [field]) => Ok(Reply::number(count_of(key, field)?.is_some())),
        ("hget", [field]) => Ok(count_of(key, field)?.map_or(Reply::Nil, |count| Reply::bulk(count.to_string()))),
        ("hincrby", [field, by]) => {
            let count = integer(by)?.checked_add(count_of(key, field)?.unwrap_or(0));
            let count = count.ok_or_else(|| Failure::general("increment or decrement would overflow"))?;
            set(key, field, count).map(|()| Reply::Integer(count))
        }
        ("hset", [field, text]) => {
            let is_new = count_of(key, field)?.is_none();
            let count = integer(text).ok().filter(|count| count.to_string().as_bytes() == text);
            set(key, field, count.ok_or_else(|| Failure::refused(ONE_COUNT))?).map(|()| Reply::number(is_new))
        }
        ("hset", pairs) if pairs.len() % 2 == 0 => Err(Failure::refused(ONE_COUNT)),
        ("hdel", fields) => {
            let is_named = key.hash()?.is_some_and(|(own, _)| fields.iter().any(|field| field == own));
            Ok(Reply::number(is_named && key.delete()?))
        }
        _ => Err(Failure::wrong_arguments(name)),
    }
}

fn string(text: &[u8]) -> Value {
    Value { text: text.to_vec(), count: None }
}

/// The value of a key that is a string. `None` if the key does not exist.
fn text_of(key: &Key) -> Result<Option<&[u8]>, Failure> {
    match key.value() {
        Some(Value { count: Some(_), .. }) => Err(Failure::WrongType),
        value => Ok(value.map(|value| &value.text[..])),
    }
}

/// The bytes from `start` to `end` inclusive. A negative position counts from the end.
fn range(text: &[u8], start: i64, end: i64) -> &[u8] {
    let place = |at: i64| {
        let distance = usize::try_from(at.unsigned_abs()).unwrap_or(usize::MAX);
        if at < 0 { text.len().saturating_sub(distance) } else { distance }
    };
    if end < start && start < 0 {
        return &[];
    }
    text.get(place(start)..place(end).saturating_add(1).min(text.len())).unwrap_or_default()
}

fn invalid_time(command: &str) -> Failure {
    Failure::General(format!("invalid expire time in '{command}' command"))
}
