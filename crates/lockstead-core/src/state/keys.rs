//! Keys: what each program may do.
//!
//! Invariants:
//! 1. The record with the highest revision wins. A revoked key is a revision without scopes, and stays, so that no older
//!    record brings it back.
//! 2. A secret belongs to one key. Once it has ended it never works again, as long as it is among the last [`SECRETS_MAX`]
//!    of its key: a late copy of a change brings it back no more.
//! 3. Wherever a key is judged, it is judged here.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use serde::{Deserialize, Serialize};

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
    /// When it was made or changed last.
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

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// Which key.
    pub name: KeyName,
    /// A made-up lock. Nothing reads it, but the frames of 0.5 to 0.7 have this field.
    pub lock: LockKey,
    /// What becomes of it.
    pub action: KeyAction,
}

/// What becomes of a key. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyAction {
    /// It is new.
    New {
        /// Of its secret.
        hash: KeyHash,
        /// What it allows.
        scopes: Vec<Scope>,
        /// For how long, in milliseconds.
        expires_in_ms: Option<u64>,
        /// The most locks that may be held with it at once.
        locks_max: Option<u64>,
    },
    /// It gets another secret.
    Rotate {
        /// Of the new secret.
        hash: KeyHash,
        /// For how long the old one is still taken, in milliseconds.
        overlap_ms: u64,
    },
    /// It is refused from now on.
    Revoke,
}

/// Why a key was not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRefusal {
    /// There is one of this name, or with this secret.
    Exists,
    /// There is none of this name, or it was revoked or has expired.
    Unknown,
    /// There are as many as there may be.
    TooMany,
    /// Locks are held with the one that had this name before: a new one would go on with them.
    HoldsLocks,
}

impl KeyChange {
    /// A change of the key `name`.
    #[must_use]
    pub fn new(name: KeyName, action: KeyAction) -> Self {
        Self { lock: LockKey::of_key(&name), name, action }
    }

    /// The key after this change, or `None` if nothing changes. `held` is how many locks are held with it.
    pub(crate) fn apply_to(&self, keys: &Keys, held: u64, now: WallTime) -> Result<Option<Key>, KeyRefusal> {
        let known = keys.get(&self.name);
        let live = known.filter(|key| !key.is_over(now));
        let has_newest = |hash: KeyHash| live.is_some_and(|key| key.secrets[0].hash == hash);
        let after = |length_ms: u64| WallTime(now.0.saturating_add(length_ms));
        let revision = known.map_or(1, |key| key.revision + 1);
        // An operator who got no answer does it again, perhaps with another new secret. The one that programs use must
        // survive that.
        let secrets = |new: KeyHash, old_end: WallTime| {
            let old = known.into_iter().flat_map(|key| &key.secrets).filter(|old| old.hash != new).map(|old| {
                let until = old.until.map_or(old_end, |until| until.min(old_end));
                // The clock of the next leader may be behind.
                KeySecret { hash: old.hash, until: Some(if until > now { until } else { WallTime(0) }) }
            });
            std::iter::once(KeySecret { hash: new, until: None }).chain(old).take(SECRETS_MAX).collect::<Vec<_>>()
        };
        match &self.action {
            KeyAction::New { hash, scopes, expires_in_ms, locks_max } if has_newest(*hash) => {
                let is_same = |key: &Key| {
                    let expires_at =
                        expires_in_ms.map(|length_ms| WallTime(key.changed_at.0.saturating_add(length_ms)));
                    key.scopes == *scopes && key.locks_max == *locks_max && key.expires_at == expires_at
                };
                if live.is_some_and(is_same) { Ok(None) } else { Err(KeyRefusal::Exists) }
            }
            KeyAction::New { hash, .. } if live.is_some() || keys.name_of(*hash).is_some() => Err(KeyRefusal::Exists),
            KeyAction::New { .. } if held > 0 => Err(KeyRefusal::HoldsLocks),
            KeyAction::New { .. } if known.is_none() && keys.len() >= KEYS_MAX => Err(KeyRefusal::TooMany),
            KeyAction::New { hash, scopes, expires_in_ms, locks_max } => Ok(Some(Key {
                name: self.name.clone(),
                revision,
                secrets: secrets(*hash, now),
                scopes: scopes.clone(),
                changed_at: now,
                expires_at: expires_in_ms.map(after),
                locks_max: *locks_max,
            })),
            KeyAction::Rotate { hash, .. } if keys.name_of(*hash).is_some() && !has_newest(*hash) => {
                Err(KeyRefusal::Exists)
            }
            KeyAction::Rotate { hash, overlap_ms } => {
                let key = live.ok_or(KeyRefusal::Unknown)?;
                let secrets = secrets(*hash, after(*overlap_ms));
                let is_new = secrets != key.secrets;
                Ok(is_new.then(|| Key { revision, secrets, changed_at: now, ..key.clone() }))
            }
            KeyAction::Revoke => match known {
                None => Err(KeyRefusal::Unknown),
                Some(key) if key.is_revoked() => Ok(None),
                Some(key) => Ok(Some(Key { revision, scopes: Vec::new(), changed_at: now, ..key.clone() })),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: WallTime = WallTime(1_000);

    fn hash(number: u8) -> KeyHash {
        KeyHash([number; 32])
    }

    fn change(keys: &mut Keys, name: &str, action: KeyAction) -> Result<bool, KeyRefusal> {
        let changed = KeyChange::new(KeyName::parse(name).unwrap(), action).apply_to(keys, 0, NOW)?;
        let is_new = changed.is_some();
        if let Some(key) = changed {
            keys.put(key);
        }
        Ok(is_new)
    }

    fn new(secret: u8, scopes: &[&str]) -> KeyAction {
        let scopes = scopes.iter().map(|scope| Scope::parse(scope).unwrap()).collect();
        KeyAction::New { hash: hash(secret), scopes, expires_in_ms: Some(500), locks_max: None }
    }

    fn judge(keys: &Keys, secret: u8, verb: Verb, target: Target<'_>) -> Result<(), Denied> {
        keys.judge(&Caller::Key(hash(secret)), verb, target, NOW).map(drop)
    }

    #[test]
    fn a_scope_covers_its_names_and_the_verbs_below_its_own() {
        let mut keys = Keys::default();
        change(&mut keys, "worker", new(1, &["acquire:jobs/*", "read:report", "admin:mine"])).unwrap();
        let may = |verb, target| judge(&keys, 1, verb, target).is_ok();
        for (target, expected) in [
            (Target::Lock("jobs/nightly"), [true, true, false]),
            (Target::Lock("jobs/"), [true, true, false]),
            (Target::Lock("jobs"), [false; 3]),
            (Target::Lock("report"), [true, false, false]),
            (Target::Lock("reports"), [false; 3]),
            (Target::Lock("mine"), [true; 3]),
            (Target::Prefix("jobs/n"), [true, true, false]),
            (Target::Prefix("job"), [false; 3]),
            (Target::Prefix("mine"), [false; 3]),
            (Target::Cluster, [false; 3]),
        ] {
            assert_eq!(Verb::ALL.map(|verb| may(verb, target)), expected, "{target:?}");
        }
        change(&mut keys, "prometheus", new(2, &["read:*"])).unwrap();
        assert_eq!(judge(&keys, 2, Verb::Read, Target::Cluster), Ok(()));
        assert_eq!(judge(&keys, 2, Verb::Acquire, Target::Lock("jobs")), Err(Denied::Lacks(Verb::Acquire)));
        assert_eq!(judge(&keys, 3, Verb::Read, Target::Cluster), Err(Denied::UnknownKey));
        assert_eq!(keys.judge(&Caller::Trusted, Verb::Admin, Target::Cluster, NOW), Ok(None));
    }

    #[test]
    fn a_scope_is_a_verb_and_names() {
        for text in ["read:a", "acquire:*", "admin:a b:c*"] {
            assert_eq!(Scope::parse(text).unwrap().to_string(), text);
        }
        for wrong in ["", "read", "read:", ":a", "write:a", "Read:a", " read:a"] {
            assert_eq!(Scope::parse(wrong).unwrap_err().allowed, Scope::ALLOWED, "{wrong:?}");
        }
    }

    #[test]
    fn a_secret_is_taken_until_it_or_its_key_is_over() {
        let mut keys = Keys::default();
        let all = &["admin:*"][..];
        change(&mut keys, "worker", new(1, all)).unwrap();
        assert_eq!(change(&mut keys, "worker", new(1, all)), Ok(false), "a repeated request");
        assert_eq!(change(&mut keys, "worker", new(2, all)), Err(KeyRefusal::Exists));
        assert_eq!(change(&mut keys, "other", new(1, all)), Err(KeyRefusal::Exists));
        let rotate = |secret, overlap_ms| KeyAction::Rotate { hash: hash(secret), overlap_ms };
        assert_eq!(change(&mut keys, "worker", rotate(2, 100)), Ok(true));
        assert_eq!(change(&mut keys, "worker", rotate(2, 100)), Ok(false));
        let taken = |keys: &Keys, at| {
            [1, 2]
                .map(|secret| keys.judge(&Caller::Key(hash(secret)), Verb::Read, Target::Cluster, WallTime(at)).is_ok())
        };
        assert_eq!(taken(&keys, 1_099), [true, true]);
        assert_eq!(taken(&keys, 1_100), [false, true]);
        assert_eq!(taken(&keys, 1_500), [false, false], "the key has expired");
        assert_eq!(change(&mut keys, "worker", KeyAction::Revoke), Ok(true));
        assert_eq!(taken(&keys, 1_000), [false, false]);
        assert_eq!(change(&mut keys, "worker", KeyAction::Revoke), Ok(false));
        assert_eq!(change(&mut keys, "worker", rotate(3, 0)), Err(KeyRefusal::Unknown));
        assert_eq!(change(&mut keys, "nobody", KeyAction::Revoke), Err(KeyRefusal::Unknown));
        for old in [1, 2] {
            assert_eq!(change(&mut keys, "worker", new(old, all)), Err(KeyRefusal::Exists), "a late copy");
        }
        assert_eq!(change(&mut keys, "worker", new(4, all)), Ok(true), "the name may be used again");
        assert_eq!(taken(&keys, 0), [false, false], "even if a clock is behind");
        assert_eq!(change(&mut keys, "worker", rotate(5, 0)), Ok(true));
        for old in [1, 2, 4] {
            assert_eq!(change(&mut keys, "worker", rotate(old, 0)), Err(KeyRefusal::Exists), "a late copy");
        }
    }

    #[test]
    fn a_jwt_stands_only_for_a_key_without_a_secret() {
        let mut keys = Keys::default();
        let stand_in = KeyHash::of_no_secret([7; 16]);
        let scopes = vec![Scope::parse("read:*").unwrap()];
        change(&mut keys, "pod", KeyAction::New { hash: stand_in, scopes, expires_in_ms: None, locks_max: None })
            .unwrap();
        change(&mut keys, "worker", new(1, &["read:*"])).unwrap();
        assert_eq!(keys.iter().map(Key::hash_for_jwts).collect::<Vec<_>>(), [Some(stand_in), None]);
    }

    #[test]
    fn an_older_record_brings_no_revoked_key_back() {
        let mut keys = Keys::default();
        change(&mut keys, "worker", new(1, &["admin:*"])).unwrap();
        let old: Vec<Key> = keys.clone().into();
        change(&mut keys, "worker", KeyAction::Revoke).unwrap();
        for key in old {
            keys.put(key);
        }
        assert_eq!(judge(&keys, 1, Verb::Read, Target::Cluster), Err(Denied::UnknownKey));
        let all: Vec<Key> = keys.clone().into();
        assert_eq!(Keys::from(all), keys);
    }
}
