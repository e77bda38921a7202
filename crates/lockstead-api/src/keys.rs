//! Keys: bodies and answers of the calls that change them.

use lockstead_core::keys::{SCOPES_BYTES_MAX, SCOPES_MAX};
use lockstead_core::{Key, KeyAction, KeyChange, KeyHash, KeyName, Keys, Scope, WallTime};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::fault::Fault;
use crate::locks::rfc3339;

/// What the secret of a key begins with, so that scanners find one that was published.
pub const KEY_PREFIX: &str = "lsk_";
/// The longest life of a key, and of an old secret beside the new one, in milliseconds: ten years.
pub const KEY_MS_MAX: u64 = 10 * 365 * 86_400_000;

/// The hash of a key's secret, by which the cluster knows it.
#[must_use]
pub fn key_hash(text: &str) -> KeyHash {
    KeyHash(Sha256::digest(text).into())
}

/// The hash as it travels: 64 hex digits.
#[must_use]
pub fn key_hash_hex(hash: KeyHash) -> String {
    hex::encode(hash.0)
}

fn parse_hash(text: &str) -> Option<KeyHash> {
    hex::FromHex::from_hex(text).ok().map(KeyHash)
}

/// Makes a key. Only whoever made up its secret knows it: the cluster gets the hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewKeyBody {
    /// The key's name: 1 to 64 characters from `a-z`, `0-9`, `.`, `_` and `-`.
    #[schemars(length(min = 1, max = 64))]
    pub key: String,
    /// The SHA-256 of the key's secret, in 64 hex digits. The secret has to be random: `lsk_` and at least 32 random
    /// bytes. For a key without a secret, which JWTs stand for, send 32 zeros followed by 32 random hex digits.
    #[schemars(length(min = 64, max = 64))]
    pub sha256: String,
    /// The key's permissions: up to 16 scopes such as `acquire:jobs/*`, `read:jobs/nightly` or `admin:*`, at most 1,100
    /// bytes together.
    #[schemars(length(min = 1, max = 16))]
    pub allow: Vec<String>,
    /// The key expires after this many milliseconds. By default, it never expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = KEY_MS_MAX))]
    pub expires_in_ms: Option<u64>,
    /// The most locks that can be held with the key at once. The same number separately limits the scheduled jobs that
    /// are created with the key. By default, only the cluster's limits apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub locks_max: Option<u64>,
}

/// Gives a key a new secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateKeyBody {
    /// The key's name.
    #[schemars(length(min = 1, max = 64))]
    pub key: String,
    /// The SHA-256 of the key's new secret, in 64 hex digits.
    #[schemars(length(min = 64, max = 64))]
    pub sha256: String,
    /// For how long the old secret still works, in milliseconds. 0 is the default. A key has at most eight valid
    /// secrets, so adding a ninth invalidates the oldest.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = KEY_MS_MAX))]
    pub overlap_ms: Option<u64>,
}

/// Gives a key other rights. A right that is left out stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetKeyBody {
    /// The key's name.
    #[schemars(length(min = 1, max = 64))]
    pub key: String,
    /// The key's `revision` in the list of keys. So a request that arrives late can't undo a later change.
    #[schemars(range(min = 1))]
    pub revision: u64,
    /// The scopes that replace all of the key's scopes, within the same limits as for a new key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 16))]
    pub allow: Option<Vec<String>>,
    /// The key's new limit. If it is below what the key holds, the holders keep their locks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub locks_max: Option<u64>,
    /// Removes the key's limit. It can't be combined with `locks_max`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_locks_max: Option<bool>,
}

/// A [`SetKeyBody`] that was checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetKey {
    /// The key's name.
    pub name: KeyName,
    revision: u64,
    scopes: Option<Vec<Scope>>,
    locks_max: Option<u64>,
    no_locks_max: bool,
}

impl SetKey {
    /// The whole change. The rights that were left out are those of `key`.
    #[must_use]
    pub fn change_of(self, key: &Key) -> KeyChange {
        let scopes = self.scopes.unwrap_or_else(|| key.scopes.clone());
        let locks_max = self.locks_max.or(key.locks_max).filter(|_| !self.no_locks_max);
        KeyChange::new(self.name, KeyAction::Set { revision: self.revision, scopes, locks_max })
    }
}

/// Revokes a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RevokeKeyBody {
    /// The key's name.
    #[schemars(length(min = 1, max = 64))]
    pub key: String,
}

impl TryFrom<NewKeyBody> for KeyChange {
    /// The field that is wrong.
    type Error = Fault;

    fn try_from(body: NewKeyBody) -> Result<Self, Fault> {
        let scopes = scopes(&body.allow)?;
        let expires_in_ms = body.expires_in_ms;
        if expires_in_ms.is_some_and(|ms| !(1..=KEY_MS_MAX).contains(&ms)) {
            return Err(Fault::Field("expires_in_ms"));
        }
        if body.locks_max == Some(0) {
            return Err(Fault::Field("locks_max"));
        }
        let hash = parse_hash(&body.sha256).ok_or(Fault::Field("sha256"))?;
        let action = KeyAction::New { hash, scopes, expires_in_ms, locks_max: body.locks_max };
        Ok(Self::new(name(&body.key)?, action))
    }
}

impl TryFrom<RotateKeyBody> for KeyChange {
    /// The field that is wrong.
    type Error = Fault;

    fn try_from(body: RotateKeyBody) -> Result<Self, Fault> {
        let overlap_ms =
            Some(body.overlap_ms.unwrap_or(0)).filter(|ms| *ms <= KEY_MS_MAX).ok_or(Fault::Field("overlap_ms"))?;
        let hash = parse_hash(&body.sha256).filter(|hash| hash.is_of_a_secret()).ok_or(Fault::Field("sha256"))?;
        Ok(Self::new(name(&body.key)?, KeyAction::Rotate { hash, overlap_ms }))
    }
}

impl TryFrom<RevokeKeyBody> for KeyChange {
    /// The field that is wrong.
    type Error = Fault;

    fn try_from(body: RevokeKeyBody) -> Result<Self, Fault> {
        Ok(Self::new(name(&body.key)?, KeyAction::Revoke))
    }
}

impl TryFrom<SetKeyBody> for SetKey {
    /// The field that is wrong, or the rule that is broken.
    type Error = Fault;

    fn try_from(body: SetKeyBody) -> Result<Self, Fault> {
        let SetKeyBody { key, revision, allow, locks_max, no_locks_max } = body;
        let no_locks_max = no_locks_max == Some(true);
        if revision == 0 {
            return Err(Fault::Field("revision"));
        }
        if locks_max == Some(0) {
            return Err(Fault::Field("locks_max"));
        }
        if locks_max.is_some() && no_locks_max {
            return Err(Fault::Conflict { field: "no_locks_max", other: "locks_max" });
        }
        if allow.as_ref().is_some_and(Vec::is_empty) {
            return Err(Fault::NoScopes);
        }
        let scopes = allow.as_deref().map(scopes).transpose()?;
        Ok(Self { name: name(&key)?, revision, scopes, locks_max, no_locks_max })
    }
}

fn scopes(allow: &[String]) -> Result<Vec<Scope>, Fault> {
    let scopes: Result<Vec<_>, _> = allow.iter().map(|scope| Scope::parse(scope)).collect();
    let bytes: usize = allow.iter().map(String::len).sum();
    let fits = |scopes: &Vec<_>| (1..=SCOPES_MAX).contains(&scopes.len()) && bytes <= SCOPES_BYTES_MAX;
    scopes.ok().filter(fits).ok_or(Fault::Field("allow"))
}

fn name(text: &str) -> Result<KeyName, Fault> {
    KeyName::parse(text).ok().filter(|name| *name != KeyName::admin()).ok_or(Fault::Field("key"))
}

/// The key is as it was to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct KeyAnswer {
    /// The key's name.
    pub key: String,
}

impl KeyAnswer {
    /// The answer for the key of this name.
    #[must_use]
    pub fn new(key: &str) -> Self {
        Self { key: key.to_owned() }
    }
}

/// All keys but those that were revoked, in the order of their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct KeysAnswer {
    /// The keys.
    pub keys: Vec<KeyBody>,
}

/// The caller, as the cluster knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct CallerAnswer {
    /// The name of the caller's API key, or `admin.lockstead` for the admin certificate. Null if the cluster doesn't
    /// require API keys.
    pub key: Option<String>,
    /// The caller's permissions, such as `acquire:billing/*`.
    pub allow: Vec<String>,
    /// The `--cluster-name` of the node that responds. Null if it has none.
    #[serde(default)]
    pub cluster_name: Option<String>,
}

impl CallerAnswer {
    /// A caller that has this key. `scopes` is `None` if it may do everything.
    #[must_use]
    pub fn new(key: Option<&KeyName>, scopes: Option<&[Scope]>) -> Self {
        let listed = |scopes: &[Scope]| scopes.iter().map(Scope::to_string).collect();
        Self {
            key: key.map(|name| name.as_str().to_owned()),
            allow: scopes.map_or_else(|| vec!["admin:*".to_owned()], listed),
            cluster_name: None,
        }
    }
}

/// A key, as anybody may see it who may list them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[non_exhaustive]
pub struct KeyBody {
    /// The key's name.
    pub key: String,
    /// Rises with each change of the key. A change of its rights has to name it.
    pub revision: u64,
    /// Whether the key has no secret. Then programs use it by signing in with a JWT.
    pub no_secret: bool,
    /// The key's permissions.
    pub allow: Vec<String>,
    /// When the key was created, or got its newest secret: RFC 3339, UTC.
    pub changed_at: String,
    /// When the key expires. Null if it never does.
    pub expires_at: Option<String>,
    /// After a rotation: when the key's old secret stops working. Null if there is no old secret.
    pub old_until: Option<String>,
    /// The most locks that can be held with the key at once; null for as many as the cluster allows.
    pub locks_max: Option<u64>,
}

impl KeysAnswer {
    /// The answer of a node with these keys.
    #[must_use]
    pub fn new(keys: &Keys, now: WallTime) -> Self {
        let show = |key: &Key| KeyBody {
            key: key.name.as_str().to_owned(),
            revision: key.revision,
            no_secret: key.hash_for_jwts().is_some(),
            allow: key.scopes.iter().map(ToString::to_string).collect(),
            changed_at: rfc3339(key.changed_at),
            expires_at: key.expires_at.map(rfc3339),
            old_until: key.secrets.iter().find_map(|secret| secret.until.filter(|until| *until > now)).map(rfc3339),
            locks_max: key.locks_max,
        };
        Self { keys: keys.iter().filter(|key| !key.is_revoked()).map(show).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_is_that_of_the_whole_text_and_travels_as_hex() {
        let hash = key_hash("abc");
        let hex = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(key_hash_hex(hash), hex);
        assert_eq!(parse_hash(hex), Some(hash));
        for wrong in ["", "ba", &hex[1..], &format!("{hex}0"), &hex.replace('a', "+"), &hex.replace('a', "ä")] {
            assert_eq!(parse_hash(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn the_wrong_field_of_a_new_key_is_named() {
        let right = NewKeyBody {
            key: "worker".to_owned(),
            sha256: "ab".repeat(32),
            allow: vec!["acquire:jobs/*".to_owned()],
            expires_in_ms: None,
            locks_max: Some(1),
        };
        assert!(KeyChange::try_from(right.clone()).is_ok());
        for (wrong, field) in [
            (NewKeyBody { key: "Worker".to_owned(), ..right.clone() }, "key"),
            (NewKeyBody { sha256: "lsk_secret".to_owned(), ..right.clone() }, "sha256"),
            (NewKeyBody { allow: Vec::new(), ..right.clone() }, "allow"),
            (NewKeyBody { allow: vec!["jobs".to_owned()], ..right.clone() }, "allow"),
            (NewKeyBody { allow: vec!["read:a".to_owned(); 17], ..right.clone() }, "allow"),
            (NewKeyBody { allow: vec![format!("read:{}", "a".repeat(600)); 2], ..right.clone() }, "allow"),
            (NewKeyBody { key: "admin.lockstead".to_owned(), ..right.clone() }, "key"),
            (NewKeyBody { expires_in_ms: Some(0), ..right.clone() }, "expires_in_ms"),
            (NewKeyBody { locks_max: Some(0), ..right }, "locks_max"),
        ] {
            assert_eq!(KeyChange::try_from(wrong), Err(Fault::Field(field)));
        }
    }
}
