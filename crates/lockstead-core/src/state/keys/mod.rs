//! Keys: what each program may do.
//!
//! Invariants:
//! 1. The record with the highest revision wins. A revoked key is a revision without scopes, and stays, so that no older
//!    record brings it back.
//! 2. A secret belongs to one key. Once it has ended it never works again, as long as it is among the last [`SECRETS_MAX`]
//!    of its key: a late copy of a change brings it back no more.
//! 3. Wherever a key is judged, it is judged here.
//! 4. A rotation neither gives a secret to a key that has none, nor takes the secret of one away.

mod change;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::change::{KeyAction, KeyChange, KeyRefusal};
use crate::base::name::{KeyName, LockKey, LockName, NAME_BYTES_MAX, NameError};
use crate::base::units::WallTime;
use crate::base::watched::Watched;

/// The most keys of a cluster, revoked ones included.
pub const KEYS_MAX: usize = 10_000;
/// The most scopes of one key.
pub const SCOPES_MAX: usize = 16;
/// The most bytes that the scopes of one key take together. All keys travel in one message, so they have to fit into it.
pub const SCOPES_BYTES_MAX: usize = 1_100;
/// The most secrets of one key: the newest, and those before it.
pub const SECRETS_MAX: usize = 8;

/// What a program may do with a lock. Each verb includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Verb {
    /// Look at it.
    Read,
    /// Take, renew and release it.
    Acquire,
    /// Break it.
    Admin,
}

impl Verb {
    const ALL: [Self; 3] = [Self::Read, Self::Acquire, Self::Admin];

    /// As it stands in a scope.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Acquire => "acquire",
            Self::Admin => "admin",
        }
    }
}

/// What a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target<'a> {
    /// One lock, by its name.
    Lock(&'a str),
    /// All locks whose names begin with this.
    Prefix(&'a str),
    /// The whole cluster.
    Cluster,
}

/// `VERB:NAME`, or `VERB:PREFIX*` for all names that begin with the prefix. `VERB:*` is the whole cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Scope {
    verb: Verb,
    names: String,
}

impl Scope {
    /// What it may be, for messages.
    pub const ALLOWED: &'static str =
        "VERB:NAME or VERB:PREFIX*, as in acquire:jobs/*, with a verb of read, acquire, admin";

    /// Reads a scope.
    ///
    /// # Errors
    /// [`NameError`] with what is allowed.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        let (verb, names) = text.split_once(':').unwrap_or_default();
        let verb = Verb::ALL.into_iter().find(|known| known.as_str() == verb);
        let verb = verb.filter(|_| (1..=NAME_BYTES_MAX).contains(&names.len()));
        let verb = verb.ok_or(NameError { what: "a scope", allowed: Self::ALLOWED })?;
        Ok(Self { verb, names: names.to_owned() })
    }

    fn allows(&self, verb: Verb, target: Target<'_>) -> bool {
        let covers = match (self.names.strip_suffix('*'), target) {
            (Some(prefix), Target::Lock(name) | Target::Prefix(name)) => name.starts_with(prefix),
            (None, Target::Lock(name)) => name == self.names,
            (prefix, Target::Cluster) => prefix == Some(""),
            (None, Target::Prefix(_)) => false,
        };
        covers && verb <= self.verb
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.verb.as_str(), self.names)
    }
}

impl fmt::Debug for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

impl TryFrom<String> for Scope {
    type Error = NameError;

    fn try_from(text: String) -> Result<Self, NameError> {
        Self::parse(&text)
    }
}

impl From<Scope> for String {
    fn from(scope: Scope) -> Self {
        scope.to_string()
    }
}

/// The locks that a caller may read. The default is all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readable(Option<Vec<Scope>>);

impl Readable {
    /// Whether it has all of `target`.
    #[must_use]
    pub fn has(&self, target: Target<'_>) -> bool {
        self.0.as_ref().is_none_or(|scopes| scopes.iter().any(|scope| scope.allows(Verb::Read, target)))
    }

    /// Whether the caller may read the metrics. Only this very scope is for them, since `read:/*` is for locks.
    #[must_use]
    pub fn has_metrics(&self) -> bool {
        self.has(Target::Cluster) || self.0.iter().flatten().any(|scope| scope.names == "/metrics")
    }

    /// Its part of the locks with a prefix, in the order of the names. No lock is in two of them.
    #[must_use]
    pub fn parts_of(&self, prefix: &str) -> Vec<Watched> {
        if self.has(Target::Prefix(prefix)) {
            return vec![Watched::Prefix(prefix.to_owned())];
        }
        let names = self.0.iter().flatten().map(|scope| match scope.names.strip_suffix('*') {
            Some(start) => (start, false),
            None => (scope.names.as_str(), true),
        });
        let mut parts: Vec<_> = names.filter(|(start, _)| start.starts_with(prefix)).collect();
        parts.sort_unstable();
        parts
            .dedup_by(|later, (start, is_name)| if *is_name { later.0 == *start } else { later.0.starts_with(*start) });
        let watched = |(start, is_name): (&str, bool)| {
            if is_name { LockName::parse(start).ok().map(Watched::Name) } else { Some(Watched::Prefix(start.into())) }
        };
        parts.into_iter().filter_map(watched).collect()
    }
}

/// The SHA-256 of a key's secret. The secret is random enough that nothing slower is needed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyHash(pub [u8; 32]);

impl KeyHash {
    /// The stand-in for the hash of a key that has no secret: 16 zero bytes, and 16 that make it unique. To find a text
    /// with this SHA-256 is as hard as to guess a secret.
    #[must_use]
    pub fn of_no_secret(random: [u8; 16]) -> Self {
        let mut hash = [0; 32];
        hash[16..].copy_from_slice(&random);
        Self(hash)
    }

    /// Whether this is the hash of a secret, and not [a stand-in](Self::of_no_secret).
    #[must_use]
    pub fn is_of_a_secret(self) -> bool {
        self.0[..16] != [0; 16]
    }
}

/// Kept out of logs.
impl fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyHash(..)")
    }
}

/// On whose behalf something is asked.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Caller {
    /// Anybody, in a cluster without TLS; else a node itself.
    Trusted,
    /// Who has shown the key with this hash.
    Key(KeyHash),
    /// Who has the admin certificate.
    Admin,
}

/// Why somebody may not do something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Denied {
    /// No key in force has this secret.
    UnknownKey,
    /// The key lacks a scope with this verb.
    Lacks(Verb),
}

/// A secret of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySecret {
    /// Its hash.
    pub hash: KeyHash,
    /// When it stops working; `None`: with the key.
    pub until: Option<WallTime>,
}

/// A key, whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// Names the key, and the program that has it.
    pub name: KeyName,
    /// Rises with each change.
    pub revision: u64,
    /// The newest first, those that have ended included.
    pub secrets: Vec<KeySecret>,
    /// What it allows: nothing if it is revoked.
    pub scopes: Vec<Scope>,
    /// When it was made, rotated or revoked. A change of its rights doesn't count, so this tells the age of its secret.
    pub changed_at: WallTime,
    /// From then on it is refused.
    pub expires_at: Option<WallTime>,
    /// The most locks that may be held with it at once.
    pub locks_max: Option<u64>,
}

impl Key {
    /// Whether it was revoked.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        self.scopes.is_empty()
    }

    /// The hash by which a JWT that names this key acts as it. `None` if the key has a secret, because whoever can
    /// choose a claim must not become an existing program.
    #[must_use]
    pub fn hash_for_jwts(&self) -> Option<KeyHash> {
        self.secrets.first().map(|secret| secret.hash).filter(|hash| !hash.is_of_a_secret())
    }

    /// When this key without a secret replaced a revoked or expired key of the same name. `None` if it is the first.
    #[must_use]
    pub fn replaced_another_at(&self) -> Option<WallTime> {
        // Such a key is never rotated (invariant 4), so any further hash is that of an earlier key.
        (self.hash_for_jwts().is_some() && self.secrets.len() > 1).then_some(self.changed_at)
    }

    /// Whether it was revoked or has expired.
    pub(crate) fn is_over(&self, now: WallTime) -> bool {
        self.is_revoked() || self.expires_at.is_some_and(|at| at <= now)
    }

    fn takes(&self, hash: KeyHash, now: WallTime) -> bool {
        let has_it = |secret: &KeySecret| secret.hash == hash && secret.until.is_none_or(|until| until > now);
        !self.is_over(now) && self.secrets.iter().any(has_it)
    }
}

/// All keys of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Key>", into = "Vec<Key>")]
pub struct Keys {
    by_name: BTreeMap<KeyName, Key>,
    /// Derived.
    by_hash: HashMap<KeyHash, KeyName>,
}

impl Keys {
    /// Decides whether somebody may do something now; gives the name of the key that allows it.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn judge(
        &self,
        caller: &Caller,
        verb: Verb,
        target: Target<'_>,
        now: WallTime,
    ) -> Result<Option<KeyName>, Denied> {
        let hash = match caller {
            Caller::Trusted => return Ok(None),
            Caller::Admin => return Ok(Some(KeyName::admin())),
            Caller::Key(hash) => hash,
        };
        let key = self.in_force(*hash, now).ok_or(Denied::UnknownKey)?;
        let is_allowed = key.scopes.iter().any(|scope| scope.allows(verb, target));
        if is_allowed { Ok(Some(key.name.clone())) } else { Err(Denied::Lacks(verb)) }
    }

    /// Tells of each lock whether somebody may read it now.
    pub fn readable_by<'a>(&'a self, caller: &'a Caller, now: WallTime) -> impl Fn(&LockKey) -> bool + 'a {
        move |lock| self.judge(caller, Verb::Read, Target::Lock(lock.name()), now).is_ok()
    }

    /// The locks that somebody may read now.
    ///
    /// # Errors
    /// [`Denied::UnknownKey`].
    pub fn readable(&self, caller: &Caller, now: WallTime) -> Result<Readable, Denied> {
        let Caller::Key(hash) = caller else { return Ok(Readable::default()) };
        Ok(Readable(Some(self.in_force(*hash, now).ok_or(Denied::UnknownKey)?.scopes.clone())))
    }

    /// The key with this secret, if that works now.
    #[must_use]
    pub fn in_force(&self, hash: KeyHash, now: WallTime) -> Option<&Key> {
        self.by_hash.get(&hash).and_then(|name| self.by_name.get(name)).filter(|key| key.takes(hash, now))
    }

    /// The key with this secret, whether or not it still works.
    #[must_use]
    pub fn name_of(&self, hash: KeyHash) -> Option<&KeyName> {
        self.by_hash.get(&hash)
    }

    /// The key of a caller, as far as it has one that is known.
    #[must_use]
    pub fn of_caller(&self, caller: &Caller) -> Option<&KeyName> {
        if let Caller::Key(hash) = caller { self.name_of(*hash) } else { None }
    }

    /// The key of this name, also if it was revoked.
    #[must_use]
    pub fn get(&self, name: &KeyName) -> Option<&Key> {
        self.by_name.get(name)
    }

    /// All of them, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = &Key> {
        self.by_name.values()
    }

    /// How many there are, revoked ones included.
    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Puts a key in force, unless a later revision of it is.
    pub(crate) fn put(&mut self, key: Key) {
        let before = self.by_name.get(&key.name);
        if before.is_some_and(|before| before.revision >= key.revision) {
            return;
        }
        for secret in before.into_iter().flat_map(|before| &before.secrets) {
            self.by_hash.remove(&secret.hash);
        }
        self.by_hash.extend(key.secrets.iter().map(|secret| (secret.hash, key.name.clone())));
        self.by_name.insert(key.name.clone(), key);
    }
}

impl From<Vec<Key>> for Keys {
    fn from(all: Vec<Key>) -> Self {
        let mut keys = Self::default();
        for key in all {
            keys.put(key);
        }
        keys
    }
}

impl From<Keys> for Vec<Key> {
    fn from(keys: Keys) -> Self {
        keys.by_name.into_values().collect()
    }
}
