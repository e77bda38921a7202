//! The commands about keys. They run on a draft: a local copy of the keys' locks.

use lockstead_core::swap::{Change, Found, STEPS_MAX, Standing, Step};
use lockstead_core::{LockKey, LockName, Metadata, Ttl};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};

use super::failure::Failure;
use super::origin;
use super::resp::Reply;

/// The label with the value of a key.
const VALUE_LABEL: &str = "lockstead.redis";
/// The label of a key that was given no TTL.
const NO_TTL_LABEL: &str = "lockstead.redis.no_ttl";
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
const VALUE_BYTES_MAX: usize = 1_024;
/// The value of a lock that no Redis client holds.
const TAKEN_VALUE: &str = "(held in Lockstead)";

/// The TTL settings of the node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ttls {
    pub(super) max_ms: u64,
    /// The TTL of a key that is set without one.
    pub(super) default_ms: Option<u64>,
}

/// The keys of a command or a script, with the changes that it has made to them so far.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    states: Vec<KeyState>,
    ttls: Ttls,
    /// The labels that name the client, for the locks that it takes.
    origin: Metadata,
}

#[derive(Clone, Debug)]
struct KeyState {
    key: Vec<u8>,
    lock: LockKey,
    found: Standing,
    found_labels: Metadata,
    /// `None` if the key does not exist.
    value: Option<Vec<u8>>,
    /// `None` if it has no TTL.
    left_ms: Option<u64>,
    /// The command or script has set the key's TTL.
    is_timed: bool,
    /// The command or script has deleted the key, or changed its value.
    is_replaced: bool,
}

/// The prefix of the lock names of a database.
pub(super) fn prefix_of(database: u8) -> String {
    if database == 0 { String::new() } else { format!("db{database}/") }
}

/// The keys among the arguments of a command. `None` if the command is not about keys.
pub(super) fn keys_of<'a>(command: &str, arguments: &'a [Vec<u8>]) -> Option<&'a [Vec<u8>]> {
    match command {
        "del" | "unlink" | "exists" => Some(arguments),
        "set" | "setnx" | "setex" | "psetex" | "get" | "ttl" | "pttl" | "expire" | "pexpire" | "lockstead.fence" => {
            Some(&arguments[..arguments.len().min(1)])
        }
        _ => None,
    }
}

pub(super) fn integer(text: &[u8]) -> Result<i64, Failure> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.ok_or_else(|| Failure::general("value is not an integer or out of range"))
}

impl Draft {
    /// A draft of these keys of a database, which assumes that none of them exists.
    pub(super) fn new(database: u8, keys: &[Vec<u8>], ttls: Ttls, origin: Metadata) -> Result<Self, Failure> {
        let mut states = Vec::<KeyState>::new();
        for key in keys {
            if states.iter().any(|state| state.key == *key) {
                continue;
            }
            if states.len() == STEPS_MAX {
                return Err(Failure::General(format!("more than {STEPS_MAX} keys")));
            }
            let text = str::from_utf8(key).ok().filter(|text| !text.is_empty());
            let name = text.and_then(|text| LockName::parse(&(prefix_of(database) + text)).ok());
            let name = name.ok_or_else(|| Failure::General(format!("a key must be {}", LockName::ALLOWED)))?;
            states.push(KeyState::new(key.clone(), LockKey::in_default(&name), Found::free()));
        }
        Ok(Self { states, ttls, origin })
    }

    pub(super) fn has_keys(&self) -> bool {
        !self.states.is_empty()
    }

    /// The same keys, as the leader has found them.
    pub(super) fn as_found(&self, found: Vec<Found>) -> Self {
        let state = |(state, found): (&KeyState, Found)| KeyState::new(state.key.clone(), state.lock.clone(), found);
        Self {
            states: self.states.iter().zip(found).map(state).collect(),
            ttls: self.ttls,
            origin: self.origin.clone(),
        }
    }

    /// The steps of a swap: the expected state of each lock, and its change.
    pub(super) fn steps(&self) -> Result<Vec<Step>, Failure> {
        self.states.iter().map(|state| Ok(state.step(state.change(self.ttls, &self.origin)?))).collect()
    }

    /// The steps of a swap that only checks the expected states, and changes nothing.
    pub(super) fn read_only_steps(&self) -> Vec<Step> {
        self.states.iter().map(|state| state.step(None)).collect()
    }

    /// Carries out a command, whose name is in lower case.
    pub(super) fn run(&mut self, command: &str, arguments: &[Vec<u8>]) -> Result<Reply, Failure> {
        let unit_ms = if command.starts_with('p') { 1 } else { 1_000 };
        match (command, arguments) {
            ("set", [key, value, options @ ..]) => self.set_with(key, value, options),
            ("setnx", [key, value]) => Ok(Reply::number(self.set(key, value, None, Some(false))?)),
            ("setex" | "psetex", [key, time, value]) => {
                let ttl_ms = self.ttl_ms(time, unit_ms)?.ok_or_else(|| invalid_time(command))?;
                self.set(key, value, Some(ttl_ms), None).map(|_| Reply::ok())
            }
            ("get", [key]) => Ok(self.state(key)?.value.clone().map_or(Reply::Nil, Reply::Bulk)),
            ("exists", [_, ..]) => self.count(arguments, |state| Ok(state.value.is_some())),
            ("del" | "unlink", [_, ..]) => self.count(arguments, KeyState::delete),
            ("ttl" | "pttl", [key]) => Ok(match self.state(key)? {
                KeyState { value: None, .. } => Reply::Integer(-2),
                KeyState { left_ms: None, .. } => Reply::Integer(-1),
                KeyState { left_ms: Some(left_ms), .. } => Reply::number((*left_ms + unit_ms / 2) / unit_ms),
            }),
            ("expire" | "pexpire", [key, time]) => {
                let ttl_ms = self.ttl_ms(time, unit_ms)?;
                let state = self.state(key)?;
                Ok(Reply::number(if let Some(ttl_ms) = ttl_ms { state.expire(ttl_ms) } else { state.delete() }?))
            }
            ("expire" | "pexpire", [_, _, ..]) => Err(Failure::syntax_error()),
            ("lockstead.fence", [key, value]) => Ok(match self.state(key)? {
                KeyState { found: Standing::Open { fence, .. }, value: Some(own), is_replaced: false, .. }
                    if own == value =>
                {
                    Reply::number(fence.0)
                }
                _ => Reply::Nil,
            }),
            _ if keys_of(command, arguments).is_some() => Err(Failure::wrong_arguments(command)),
            _ => Err(Failure::unknown_command(command)),
        }
    }

    fn state(&mut self, key: &[u8]) -> Result<&mut KeyState, Failure> {
        let state = self.states.iter_mut().find(|state| state.key == key);
        state.ok_or_else(|| Failure::general("a script may only use the keys that it is given"))
    }

    /// Applies `each` to all keys, and counts for how many it returned true. After an error, no key is changed.
    fn count(&mut self, keys: &[Vec<u8>], each: fn(&mut KeyState) -> Result<bool, Failure>) -> Result<Reply, Failure> {
        let mut changed = self.clone();
        let count = keys.iter().map(|key| each(changed.state(key)?).map(i64::from)).sum::<Result<_, _>>()?;
        *self = changed;
        Ok(Reply::Integer(count))
    }

    /// Parses a command's expire time into milliseconds. `None` if it is 0 or less.
    fn ttl_ms(&self, time: &[u8], unit_ms: u64) -> Result<Option<u64>, Failure> {
        let ms = u64::try_from(integer(time)?).unwrap_or(0).saturating_mul(unit_ms);
        if ms > self.ttls.max_ms {
            return Err(too_long(self.ttls));
        }
        Ok((ms > 0).then(|| ms.max(Ttl::MIN_MS)))
    }

    fn set_with(&mut self, key: &[u8], value: &[u8], options: &[Vec<u8>]) -> Result<Reply, Failure> {
        let (mut ttl_ms, mut if_exists, mut options) = (None, None, options.iter());
        while let Some(option) = options.next() {
            match option.to_ascii_lowercase().as_slice() {
                condition @ (b"nx" | b"xx") if if_exists.is_none() => if_exists = Some(condition == b"xx"),
                unit @ (b"ex" | b"px") if ttl_ms.is_none() => {
                    let (time, unit_ms) =
                        (options.next().ok_or_else(Failure::syntax_error)?, if unit == b"ex" { 1_000 } else { 1 });
                    ttl_ms = Some(self.ttl_ms(time, unit_ms)?.ok_or_else(|| invalid_time("set"))?);
                }
                _ => return Err(Failure::syntax_error()),
            }
        }
        Ok(if self.set(key, value, ttl_ms, if_exists)? { Reply::ok() } else { Reply::Nil })
    }

    /// Sets a key if `if_exists` allows it, and returns whether it did.
    fn set(&mut self, key: &[u8], value: &[u8], ttl_ms: Option<u64>, if_exists: Option<bool>) -> Result<bool, Failure> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(Failure::General(format!("value is longer than {VALUE_BYTES_MAX} bytes")));
        }
        let state = self.state(key)?;
        if if_exists.is_some_and(|wanted| wanted != state.value.is_some()) {
            return Ok(false);
        }
        state.must_be_changeable()?;
        state.is_replaced |= state.value.as_deref() != Some(value);
        (state.value, state.left_ms, state.is_timed) = (Some(value.to_vec()), ttl_ms, true);
        Ok(true)
    }
}

impl KeyState {
    fn new(key: Vec<u8>, lock: LockKey, Found { standing, left_ms, metadata }: Found) -> Self {
        let labels = metadata.labels();
        let label = |wanted| labels.iter().find(|(name, _)| *name == wanted).map(|(_, text)| *text);
        let value = match standing {
            Standing::Free => None,
            Standing::Open { .. } => Some(percent_decode_str(label(VALUE_LABEL).unwrap_or_default()).collect()),
            Standing::Taken => Some(TAKEN_VALUE.into()),
        };
        let left_ms = label(NO_TTL_LABEL).is_none().then_some(left_ms);
        Self { key, lock, found: standing, found_labels: metadata, value, left_ms, is_timed: false, is_replaced: false }
    }

    fn must_be_changeable(&self) -> Result<(), Failure> {
        if self.found == Standing::Taken {
            Err(Failure::general("the lock is not held by a Redis client"))
        } else {
            Ok(())
        }
    }

    /// Deletes the key, and returns whether it existed.
    fn delete(&mut self) -> Result<bool, Failure> {
        self.must_be_changeable()?;
        self.is_replaced = true;
        Ok(self.value.take().is_some())
    }

    /// Sets the key's TTL, and returns whether the key exists.
    fn expire(&mut self, ttl_ms: u64) -> Result<bool, Failure> {
        self.must_be_changeable()?;
        (self.left_ms, self.is_timed) = (Some(ttl_ms), true);
        Ok(self.value.is_some())
    }

    fn step(&self, change: Option<Change>) -> Step {
        Step { lock: self.lock.clone(), expected: self.found.clone(), change }
    }

    fn change(&self, ttls: Ttls, origin: &Metadata) -> Result<Option<Change>, Failure> {
        let Some(value) = &self.value else { return Ok((self.found != Standing::Free).then_some(Change::End)) };
        if !self.is_timed {
            return Ok(None);
        }
        let no_ttl = "a lock needs an expire time: give one, or start Lockstead with --redis-default-ttl";
        let ttl_ms = self.left_ms.or(ttls.default_ms).ok_or_else(|| Failure::general(no_ttl))?;
        let ttl =
            Ttl::from_request(Some(ttl_ms.try_into().unwrap_or(i64::MAX)), ttls.max_ms).map_err(|_| too_long(ttls))?;
        let mut labels = vec![(VALUE_LABEL.to_owned(), percent_encode(value, ESCAPED).to_string())];
        labels.extend(self.left_ms.is_none().then(|| (NO_TTL_LABEL.to_owned(), String::new())));
        // Any client may extend a lock, but the labels still name the one that took it.
        labels.extend(origin::among(if self.is_replaced { origin } else { &self.found_labels }));
        let labels = Metadata::parse(labels).map_err(|error| Failure::General(error.to_string()))?;
        Ok(Some(if self.is_replaced { Change::Take(ttl, labels) } else { Change::Retime(ttl, labels) }))
    }
}

fn too_long(ttls: Ttls) -> Failure {
    Failure::General(format!("expire time is above the longest TTL of {} ms", ttls.max_ms))
}

fn invalid_time(command: &str) -> Failure {
    Failure::General(format!("invalid expire time in '{command}' command"))
}
