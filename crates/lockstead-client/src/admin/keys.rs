//! Keys of programs. Only the hashes of their secrets are sent.

use std::time::Duration;

use lockstead_api::{
    CallerAnswer, KEYS_PATH, KeyAnswer, KeysAnswer, NEW_KEY_PATH, NewKeyBody, REVOKE_KEY_PATH, ROTATE_KEY_PATH,
    RevokeKeyBody, RotateKeyBody, SET_KEY_PATH, Secret, SetKeyBody, WHOAMI_PATH, key_hash, key_hash_hex,
};
use lockstead_core::KeyHash;

use crate::calls::client::Client;
use crate::platform::random;
use crate::protocol::error::CallError;
use crate::protocol::outcome::Reply;
use crate::protocol::request::unsigned_ms;

/// A key to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewKey {
    /// Its name, for people: 1 to 64 of `a-z`, `0-9`, `.`, `_` and `-`.
    pub name: String,
    /// What it allows, as in `acquire:jobs/*`.
    pub allow: Vec<String>,
    /// For how long; `None` for ever.
    pub expires_in: Option<Duration>,
    /// The most locks that can be held with it at once, and the most job records made with it.
    pub locks_max: Option<u64>,
}

impl Client {
    /// Makes a key, and returns its secret, which is stored nowhere.
    ///
    /// # Errors
    /// [`CallError`]. If the outcome is unknown, revoke the key and make another one.
    pub async fn new_key(&self, new: &NewKey) -> Result<Secret, CallError> {
        let secret = random::key().map_err(CallError::NoRandomness)?;
        self.new_key_with(new, &secret).await.map(|()| secret)
    }

    /// Makes a key with a secret of your own, which must be `lsk_` and at least 32 random bytes. Repeating it is harmless.
    ///
    /// # Errors
    /// [`CallError`]. If the outcome is unknown, do it again.
    pub async fn new_key_with(&self, new: &NewKey, secret: &Secret) -> Result<(), CallError> {
        self.post_new_key(new, key_hash(secret.as_str())).await
    }

    /// Makes a key that has no secret. A program acts as this key by sending a JWT that names it.
    ///
    /// # Errors
    /// [`CallError`]. If the outcome is unknown, do it again. If that gets `key_exists`, see [`Self::keys`].
    pub async fn new_key_without_secret(&self, new: &NewKey) -> Result<(), CallError> {
        let unique = random::bits().map_err(CallError::NoRandomness)?;
        self.post_new_key(new, KeyHash::of_no_secret(unique)).await
    }

    async fn post_new_key(&self, new: &NewKey, hash: KeyHash) -> Result<(), CallError> {
        let body = NewKeyBody {
            key: new.name.clone(),
            sha256: key_hash_hex(hash),
            allow: new.allow.clone(),
            expires_in_ms: new.expires_in.map(unsigned_ms),
            locks_max: new.locks_max,
        };
        self.post_to::<KeyAnswer>(NEW_KEY_PATH, &body).await.map(drop)
    }

    /// Gives a key a new secret. The old one is taken for `overlap` more.
    ///
    /// # Errors
    /// [`CallError`]. If the outcome is unknown, do it again.
    pub async fn rotate_key(&self, name: &str, overlap: Duration) -> Result<Secret, CallError> {
        let secret = random::key().map_err(CallError::NoRandomness)?;
        self.rotate_key_to(name, &secret, overlap).await.map(|()| secret)
    }

    /// As [`Self::rotate_key`], with a secret of your own. Repeating it is harmless.
    ///
    /// # Errors
    /// [`CallError`]. If the outcome is unknown, do it again.
    pub async fn rotate_key_to(&self, name: &str, secret: &Secret, overlap: Duration) -> Result<(), CallError> {
        let sha256 = key_hash_hex(key_hash(secret.as_str()));
        let body = RotateKeyBody { key: name.to_owned(), sha256, overlap_ms: Some(unsigned_ms(overlap)) };
        self.post_to::<KeyAnswer>(ROTATE_KEY_PATH, &body).await.map(drop)
    }

    /// Gives a key other rights. It keeps its secret and its locks. Take the `revision` from [`Self::keys`].
    ///
    /// # Errors
    /// [`CallError`], with `key_changed` if the key has another revision. If the outcome is unknown, do it again.
    pub async fn set_key(&self, rights: &SetKeyBody) -> Result<(), CallError> {
        self.post_to::<KeyAnswer>(SET_KEY_PATH, rights).await.map(drop)
    }

    /// Revokes a key: afterwards no lock is taken or renewed with it.
    ///
    /// # Errors
    /// [`CallError`]. If the outcome is unknown, do it again.
    pub async fn revoke_key(&self, name: &str) -> Result<(), CallError> {
        self.post_to::<KeyAnswer>(REVOKE_KEY_PATH, &RevokeKeyBody { key: name.to_owned() }).await.map(drop)
    }

    /// All keys but those that were revoked.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn keys(&self) -> Result<Reply<KeysAnswer>, CallError> {
        self.nodes.ask(KEYS_PATH, &[]).await
    }

    /// The name of this client's API key, and what it allows.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn whoami(&self) -> Result<Reply<CallerAnswer>, CallError> {
        self.nodes.ask(WHOAMI_PATH, &[]).await
    }
}
