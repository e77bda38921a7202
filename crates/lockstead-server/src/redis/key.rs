//! A Redis key as a lock: its name, and its value in the labels of its hold.

use lockstead_core::swap::{Change, Found, Standing, Step};
use lockstead_core::{Fence, LockKey, LockName, Metadata, Ttl};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};

use super::command::DATABASES;
use super::failure::Failure;
use super::origin;

/// The label with the value of a string, or with the field of a hash.
const VALUE_LABEL: &str = "lockstead.redis";
/// The label with the count of a hash.
const COUNT_LABEL: &str = "lockstead.redis.count";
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

/// A string, or a hash with one field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Value {
    /// The string, or the field. It names the holder, so another one gets a new fence.
    pub(super) text: Vec<u8>,
    /// The value of the field. `None` for a string.
    pub(super) count: Option<i64>,
}

/// A key as it was found, and what a command has made of it.
#[derive(Clone, Debug)]
pub(super) struct Key {
    pub(super) lock: LockKey,
    pub(super) found: Found,
    /// `None` if the key does not exist.
    value: Option<Value>,
    /// `None` if it has no TTL.
    left_ms: Option<u64>,
    touched: Touched,
}

/// How far a key was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Touched {
    Not,
    Ttl,
    Count,
    /// It was deleted, or has another holder.
    Holder,
}

/// The prefix of the lock names of a database.
pub(super) fn prefix_of(database: u8) -> String {
    if database == 0 { String::new() } else { format!("db{database}/") }
}

/// The name of a key's lock.
pub(super) fn name_of(database: u8, key: &[u8]) -> Result<LockName, Failure> {
    let text = str::from_utf8(key).ok().filter(|text| !text.is_empty());
    let name = text.and_then(|text| LockName::parse(&(prefix_of(database) + text)).ok());
    name.ok_or_else(|| Failure::Refused(format!("a key must be {}", LockName::ALLOWED)))
}

/// The Redis key of a lock in this database. `None` if the lock belongs to another database.
pub(super) fn key_in(database: u8, name: &str) -> Option<&str> {
    let is_in_other_database =
        database == 0 && name.starts_with("db") && (1..DATABASES).any(|other| name.starts_with(&prefix_of(other)));
    name.strip_prefix(&prefix_of(database)).filter(|_| !is_in_other_database)
}

/// Whether a hold with these labels is a hash.
pub(super) fn is_hash(labels: &Metadata) -> bool {
    labels.labels().iter().any(|(name, _)| *name == COUNT_LABEL)
}

impl Ttls {
    pub(super) fn too_long(self) -> Failure {
        Failure::Refused(format!("expire time is above the longest TTL of {} ms", self.max_ms))
    }
}

impl Key {
    pub(super) fn new(lock: LockKey, found: Found) -> Self {
        let labels = found.metadata.labels();
        let label = |wanted| labels.iter().find(|(name, _)| *name == wanted).map(|(_, text)| *text);
        let value = match found.standing {
            Standing::Free => None,
            Standing::Open { .. } => Some(Value {
                text: percent_decode_str(label(VALUE_LABEL).unwrap_or_default()).collect(),
                count: label(COUNT_LABEL).and_then(|count| count.parse().ok()),
            }),
            Standing::Taken => Some(Value { text: TAKEN_VALUE.into(), count: None }),
        };
        let left_ms = (value.is_some() && label(NO_TTL_LABEL).is_none()).then_some(found.left_ms);
        Self { lock, found, value, left_ms, touched: Touched::Not }
    }

    pub(super) fn value(&self) -> Option<&Value> {
        self.value.as_ref()
    }

    /// Its field and its count. A lock that no Redis client holds is like a hash with somebody else's field.
    pub(super) fn hash(&self) -> Result<Option<(&[u8], i64)>, Failure> {
        match &self.value {
            Some(Value { text, count: Some(count) }) => Ok(Some((text, *count))),
            Some(_) if self.found.standing != Standing::Taken => Err(Failure::WrongType),
            _ => Ok(None),
        }
    }

    pub(super) fn left_ms(&self) -> Option<u64> {
        self.left_ms
    }

    /// The fence of the hold that was found, if the key still has that holder.
    pub(super) fn fence(&self) -> Option<Fence> {
        let Standing::Open { fence, .. } = self.found.standing else { return None };
        (self.touched < Touched::Holder).then_some(fence)
    }

    /// Whether its value is as it was found. Its TTL may be new.
    pub(super) fn keeps_value(&self) -> bool {
        self.touched <= Touched::Ttl
    }

    /// Sets the value and the TTL.
    pub(super) fn set(&mut self, value: Value, left_ms: Option<u64>) -> Result<(), Failure> {
        if value.text.len() > VALUE_BYTES_MAX {
            return Err(Failure::Refused(format!("value is longer than {VALUE_BYTES_MAX} bytes")));
        }
        self.touch(match &self.value {
            Some(old) if *old == value => Touched::Ttl,
            Some(old) if old.text == value.text && old.count.is_some() && value.count.is_some() => Touched::Count,
            _ => Touched::Holder,
        })?;
        (self.value, self.left_ms) = (Some(value), left_ms);
        Ok(())
    }

    /// Deletes the key, and returns whether it existed.
    pub(super) fn delete(&mut self) -> Result<bool, Failure> {
        if self.value.is_some() {
            self.touch(Touched::Holder)?;
        }
        self.left_ms = None;
        Ok(self.value.take().is_some())
    }

    /// Sets the key's TTL, and returns whether the key exists.
    pub(super) fn expire(&mut self, left_ms: Option<u64>) -> Result<bool, Failure> {
        if self.value.is_some() {
            self.touch(Touched::Ttl)?;
            self.left_ms = left_ms;
        }
        Ok(self.value.is_some())
    }

    fn touch(&mut self, touched: Touched) -> Result<(), Failure> {
        if self.found.standing == Standing::Taken {
            return Err(Failure::refused("the lock is not held by a Redis client"));
        }
        self.touched = self.touched.max(touched);
        Ok(())
    }

    /// Its step in a swap. `origin` has the labels that name the client, in case it takes the lock.
    pub(super) fn step(&self, ttls: Ttls, origin: &Metadata) -> Result<Step, Failure> {
        Ok(Step { change: self.change(ttls, origin)?, ..self.unchanged_step() })
    }

    /// A step that only checks that the key is as it was found.
    pub(super) fn unchanged_step(&self) -> Step {
        Step { lock: self.lock.clone(), expected: self.found.standing.clone(), change: None }
    }

    fn change(&self, ttls: Ttls, origin: &Metadata) -> Result<Option<Change>, Failure> {
        let Some(value) = &self.value else {
            return Ok((self.found.standing != Standing::Free).then_some(Change::End));
        };
        if self.touched == Touched::Not {
            return Ok(None);
        }
        let no_ttl = "a lock needs an expire time: give one, or start Lockstead with --redis-default-ttl";
        let ttl_ms = self.left_ms.or(ttls.default_ms).ok_or_else(|| Failure::refused(no_ttl))?.max(Ttl::MIN_MS);
        let ttl =
            Ttl::from_request(Some(ttl_ms.try_into().unwrap_or(i64::MAX)), ttls.max_ms).map_err(|_| ttls.too_long())?;
        let mut labels = vec![(VALUE_LABEL.to_owned(), percent_encode(&value.text, ESCAPED).to_string())];
        labels.extend(value.count.map(|count| (COUNT_LABEL.to_owned(), count.to_string())));
        labels.extend(self.left_ms.is_none().then(|| (NO_TTL_LABEL.to_owned(), String::new())));
        // Any client may extend a lock, but the labels still name the one that took it.
        let is_taken = self.touched == Touched::Holder;
        labels.extend(origin::among(if is_taken { origin } else { &self.found.metadata }));
        let labels = Metadata::parse(labels).map_err(|error| Failure::Refused(error.to_string()))?;
        Ok(Some(if is_taken { Change::Take(ttl, labels) } else { Change::Retime(ttl, labels) }))
    }
}
