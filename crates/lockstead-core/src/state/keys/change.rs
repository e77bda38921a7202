//! The changes of a key.
//!
//! A client may send a change again, and a copy of it may arrive late. So every change may be repeated, and no late copy
//! brings back a secret or a scope. A secret is safe from that because its key remembers it. Scopes are safe because a
//! change of them names the revision that it replaces.

use serde::{Deserialize, Serialize};

use super::{KEYS_MAX, Key, KeyHash, KeySecret, Keys, SECRETS_MAX, Scope};
use crate::base::name::{KeyName, LockKey};
use crate::base::units::WallTime;

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// Which key.
    pub name: KeyName,
    /// A made-up lock. Nothing reads it, but the released frames have this field.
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
    /// It gets other rights, and keeps its secrets, its expiry and its locks.
    Set {
        /// The revision that this change replaces.
        revision: u64,
        /// What it allows from now on. Not empty, because that would revoke it.
        scopes: Vec<Scope>,
        /// The most locks that may be held with it at once.
        locks_max: Option<u64>,
    },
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
    /// It has this revision, and a change of its rights names another. Only [`KeyAction::Set`] is refused so.
    OtherRevision(u64),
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
            // Invariant 4. The released outcomes have no better refusal, so the node that takes the request checks this first.
            KeyAction::Rotate { hash, .. } if !hash.is_of_a_secret() => Err(KeyRefusal::Exists),
            KeyAction::Rotate { hash, overlap_ms } => {
                let key = live.filter(|key| key.hash_for_jwts().is_none()).ok_or(KeyRefusal::Unknown)?;
                let secrets = secrets(*hash, after(*overlap_ms));
                let is_new = secrets != key.secrets;
                Ok(is_new.then(|| Key { revision, secrets, changed_at: now, ..key.clone() }))
            }
            KeyAction::Revoke => match known {
                None => Err(KeyRefusal::Unknown),
                Some(key) if key.is_revoked() => Ok(None),
                Some(key) => Ok(Some(Key { revision, scopes: Vec::new(), changed_at: now, ..key.clone() })),
            },
            // A revoked key still has its secrets, so new scopes would make a stolen one work again.
            KeyAction::Set { revision: replaced, scopes, locks_max } => {
                live.ok_or(KeyRefusal::Unknown)?.with_rights(*replaced, scopes, *locks_max)
            }
        }
    }
}

impl Key {
    /// The key with these rights in place of those of the revision `replaced`. `None` for a repeated change.
    fn with_rights(&self, replaced: u64, scopes: &[Scope], locks_max: Option<u64>) -> Result<Option<Self>, KeyRefusal> {
        // The revision rises even if the rights stay. An operator who restores the old rights after a change got no
        // response must be sure that this change can't take effect later.
        if replaced == self.revision {
            return Ok(Some(Self { revision: replaced + 1, scopes: scopes.to_vec(), locks_max, ..self.clone() }));
        }
        let is_repeat = replaced < self.revision && self.scopes == scopes && self.locks_max == locks_max;
        if is_repeat { Ok(None) } else { Err(KeyRefusal::OtherRevision(self.revision)) }
    }
}
