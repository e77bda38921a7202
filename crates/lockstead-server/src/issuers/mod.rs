//! Sign-in with a JWT: the issuers that a node trusts, and the check of what they have signed.
//!
//! A verified JWT yields the name of an API key, and the gate goes on with that key. `entry` has the settings of an
//! issuer, `signing_keys` loads its keys with `fetch`, and `key_set` checks signatures.
//!
//! Invariants:
//! 1. Before its signature is checked, a JWT only chooses among the listed issuers and their loaded keys. It can't name an
//!    address or a key of its own.
//! 2. A remembered JWT counts only as long as the key set that verified it is the issuer's newest.
//! 3. No refusal and no log line has a part of a JWT. Only `sub` and the key's name are shown, once they are verified.
//! 4. A node that lacks a JWT's issuer, or may lack its signing key, responds with 503. Another node may have them, and
//!    clients take a 401 as final, so holders would lose their locks.

mod entry;
mod fetch;
mod key_set;
mod signing_keys;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock, Weak};
use std::time::Duration;

use futures::future::join_all;
use jsonwebtoken::dangerous::insecure_decode;
use lockstead_api::{ErrorBody, ErrorCode, JWT_BYTES_MAX, key_hash, rfc3339};
use lockstead_core::{Key, KeyHash, KeyName, WallTime};
use serde_json::Value;

pub use self::entry::IssuerEntry;
use self::entry::{unauthenticated, undecided};
pub use self::fetch::fetch;
use self::key_set::KeySet;
use self::signing_keys::SigningKeys;

/// The most entries of an issuers file.
const ISSUERS_MAX: usize = 100;
/// The most verified JWTs that a node remembers.
const REMEMBERED_MAX: usize = 65_536;
/// How far the clock of an issuer may differ from the cluster's.
const LEEWAY_MS: u64 = 60_000;
/// An audit line shows this many characters of `sub`.
const SUBJECT_CHARS_MAX: usize = 200;

/// The issuers whose JWTs a node accepts. Clones share their state. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Issuers(Arc<State>);

#[derive(Debug, Default)]
struct State {
    issuers: Vec<Issuer>,
    /// By the JWT's hash. Checking a signature takes longer than all the rest of a request.
    remembered: RwLock<HashMap<KeyHash, Remembered>>,
}

#[derive(Debug)]
struct Issuer {
    entry: IssuerEntry,
    signing_keys: SigningKeys,
}

#[derive(Debug)]
struct Remembered {
    jwt: Arc<Jwt>,
    verified_by: Weak<KeySet>,
}

/// What a JWT with a valid signature says. It may have expired, or not be valid yet.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Jwt {
    /// The API key that it stands for, which may not exist.
    pub(crate) key: KeyName,
    /// The start of its `sub`, for audit lines.
    pub(crate) subject: Option<String>,
    issued_at: Option<WallTime>,
    not_before: WallTime,
    expires_at: WallTime,
}

impl Issuers {
    /// The issuers of a file in `folder`, in its order. Their signing keys are loaded once the server runs.
    ///
    /// # Errors
    /// What is wrong, and in which entry.
    pub fn new(entries: Vec<IssuerEntry>, folder: &Path) -> Result<Self, String> {
        if !(1..=ISSUERS_MAX).contains(&entries.len()) {
            return Err(format!("it needs 1 to {ISSUERS_MAX} entries that begin with [[issuer]]"));
        }
        let mut issuers: Vec<Issuer> = Vec::new();
        for entry in entries {
            let in_entry = |why| format!("issuer {:?}: {why}", entry.name);
            entry.check().map_err(in_entry)?;
            issuers.iter().try_for_each(|earlier| entry.check_after(&earlier.entry)).map_err(in_entry)?;
            let signing_keys = SigningKeys::new(&entry, folder).map_err(in_entry)?;
            issuers.push(Issuer { entry, signing_keys });
        }
        key_set::use_ring();
        Ok(Self(Arc::new(State { issuers, remembered: RwLock::default() })))
    }

    /// Keeps the signing keys up to date until it is dropped.
    pub(crate) async fn keep_loading(&self) {
        join_all(self.0.issuers.iter().map(|issuer| issuer.signing_keys.keep_loading())).await;
    }

    /// Each issuer's name, and the time since its signing keys were loaded, if they ever were.
    pub(crate) fn ages(&self) -> impl Iterator<Item = (&str, Option<Duration>)> {
        self.0.issuers.iter().map(|issuer| (issuer.entry.name.as_str(), issuer.signing_keys.age()))
    }

    /// Checks all of a JWT but its times. `now` reads the cluster's time, which only a new JWT needs.
    ///
    /// # Errors
    /// `unauthenticated` with the reason, or `catching_up` if this node can't tell.
    pub(crate) fn verify(&self, text: &str, now: impl FnOnce() -> WallTime) -> Result<Arc<Jwt>, ErrorBody> {
        if text.len() > JWT_BYTES_MAX {
            return Err(unauthenticated(format!("the JWT is longer than {JWT_BYTES_MAX} bytes")));
        }
        let hash = key_hash(text);
        let remembered = &self.0.remembered;
        if let Some(known) = remembered.read().unwrap_or_else(PoisonError::into_inner).get(&hash)
            && known.verified_by.strong_count() > 0
        {
            return Ok(Arc::clone(&known.jwt));
        }
        let verified = self.verify_anew(text, now())?;
        let jwt = Arc::clone(&verified.jwt);
        let mut remembered = remembered.write().unwrap_or_else(PoisonError::into_inner);
        if remembered.len() >= REMEMBERED_MAX {
            remembered.clear();
        }
        remembered.insert(hash, verified);
        Ok(jwt)
    }

    fn verify_anew(&self, text: &str, now: WallTime) -> Result<Remembered, ErrorBody> {
        let unverified = insecure_decode::<Value>(text)
            .map_err(|_| unauthenticated("the JWT is damaged, or is not signed with RS256 or ES256"))?;
        let signer = key_set::signer_of(&unverified.header)?;
        let Issuer { entry, signing_keys } = self.issuer_of(&unverified.claims)?;
        // `iat` is optional, so one that is not a time counts as missing.
        let issued_at = time_in(&unverified.claims, "iat").ok();
        let age_min = issued_at.map(|at| Duration::from_millis(now.0.saturating_sub(at.0).saturating_sub(LEEWAY_MS)));
        let key_set = signing_keys.with(&signer, age_min)?;
        let claims = key_set.verify(text, &signer, entry)?;
        let subject = claims["sub"].as_str().map(|subject| subject.chars().take(SUBJECT_CHARS_MAX).collect());
        let not_before = if claims.get("nbf").is_some() { time_in(&claims, "nbf")? } else { WallTime(0) };
        let jwt =
            Jwt { key: entry.key_of(&claims)?, subject, issued_at, not_before, expires_at: time_in(&claims, "exp")? };
        Ok(Remembered { jwt: Arc::new(jwt), verified_by: Arc::downgrade(&key_set) })
    }

    /// The first issuer whose entry matches. Otherwise the refusal comes from the first entry with the same `iss`.
    fn issuer_of(&self, claims: &Value) -> Result<&Issuer, ErrorBody> {
        let iss = claims["iss"].as_str().ok_or_else(|| unauthenticated("the JWT has no valid `iss`"))?;
        if self.0.issuers.is_empty() {
            return Err(undecided("this node can't check JWTs, because it has no --issuers-file"));
        }
        let mut refusal = None;
        for issuer in self.0.issuers.iter().filter(|issuer| issuer.entry.iss == iss) {
            match issuer.entry.admits(claims) {
                Ok(()) => return Ok(issuer),
                Err(why) => refusal = refusal.or(Some(why)),
            }
        }
        Err(refusal.unwrap_or_else(|| undecided("the JWT's `iss` is not in this node's --issuers-file")))
    }
}

impl Jwt {
    /// Refuses a JWT that has expired, or is not valid yet.
    pub(crate) fn check_times(&self, now: WallTime) -> Result<(), ErrorBody> {
        if self.left_ms(now) == 0 {
            return Err(self.expired());
        }
        if self.not_before.0 <= now.0.saturating_add(LEEWAY_MS) {
            return Ok(());
        }
        let (not_before, now) = (rfc3339(self.not_before), rfc3339(now));
        Err(unauthenticated(format!("the JWT is not valid before {not_before}, and the cluster's time is {now}")))
    }

    /// Refuses a JWT that was issued for an earlier key of this name. That key may have been revoked because the JWT was
    /// stolen.
    pub(crate) fn check_issued_for(&self, key: &Key) -> Result<(), ErrorBody> {
        match self.issued_at.zip(key.replaced_another_at()) {
            // Most issuers round `iat` down to a second.
            Some((issued_at, replaced_at)) if issued_at.0 / 1_000 < replaced_at.0 / 1_000 => {
                Err(unauthenticated(format!(
                    "the JWT was issued at {}, and the API key {} was created again at {}: get a new JWT",
                    rfc3339(issued_at),
                    key.name.as_str(),
                    rfc3339(replaced_at)
                )))
            }
            _ => Ok(()),
        }
    }

    /// For how many more milliseconds it is accepted. 0 if it has expired.
    pub(crate) fn left_ms(&self, now: WallTime) -> u64 {
        self.expires_at.0.saturating_add(LEEWAY_MS).saturating_sub(now.0)
    }

    /// The refusal of a request that needs a JWT which has not expired.
    pub(crate) fn expired(&self) -> ErrorBody {
        let at = rfc3339(self.expires_at);
        unauthenticated(format!("the JWT expired at {at}: it can only renew or release a lock by the lock's token"))
    }

    /// The refusal of a JWT whose API key can't be used.
    pub(crate) fn without_key(&self) -> ErrorBody {
        let key = self.key.as_str();
        let message = format!(
            "the JWT stands for the API key {key}, which is missing, has a secret, has expired or was revoked: see \
             `lockstead key new {key} --no-secret`"
        );
        ErrorBody::new(ErrorCode::Unauthenticated, message)
    }
}

/// A claim with seconds since 1970, which may have a fraction (RFC 7519, section 2).
fn time_in(claims: &Value, name: &str) -> Result<WallTime, ErrorBody> {
    let since_1970 = claims[name].as_f64().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let ms = since_1970.and_then(|time| u64::try_from(time.as_millis()).ok());
    ms.map(WallTime).ok_or_else(|| unauthenticated(format!("the JWT's `{name}` is not a time")))
}
