//! The signing keys of one issuer, and the task that loads them.
//!
//! Invariants:
//! 1. Only a successful load changes the keys, so an issuer's outage takes none away.
//! 2. Loads are at least [`PAUSE_MIN`] apart, whatever JWTs arrive. No request waits for a load.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lockstead_api::{ErrorBody, JWT_PREFIX};
use lockstead_core::saved_text;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::entry::{IssuerEntry, unauthenticated, undecided};
use super::fetch::{BYTES_MAX, TIME_MAX, fetch, is_https, roots};
use super::key_set::{KeySet, Signer};

/// The least time between two loads.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// The time between two loads while nothing is missing. A withdrawn key still works for this long.
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// The newest keys of an issuer.
#[derive(Debug)]
pub(super) struct SigningKeys {
    issuer: String,
    source: Source,
    loaded: Mutex<Option<Loaded>>,
    /// A JWT has named a key that is not loaded.
    missed: Notify,
}

#[derive(Debug)]
enum Source {
    File(PathBuf),
    Url { url: String, ca_file: Option<PathBuf>, token_file: Option<PathBuf> },
}

#[derive(Debug)]
struct Loaded {
    keys: Arc<KeySet>,
    at: Instant,
}

impl SigningKeys {
    /// Checks the entry's files, which may be relative to `folder`. It fetches nothing, so a node starts during an outage.
    pub(super) fn new(entry: &IssuerEntry, folder: &Path) -> Result<Self, String> {
        if entry.token_file.as_ref().is_some_and(|file| file.to_string_lossy().trim().starts_with(JWT_PREFIX)) {
            return Err("token_file: give the name of a file, not its content".to_owned());
        }
        let ca_file = entry.ca_file.as_ref().map(|file| folder.join(file));
        let token_file = entry.token_file.as_ref().map(|file| folder.join(file));
        let source = if entry.jwks.contains("://") {
            if !is_https(&entry.jwks) {
                return Err("jwks: allowed: an https:// URL, or a file".to_owned());
            }
            ca_file.as_deref().map(|file| roots(Some(file))).transpose().map_err(|why| format!("ca_file: {why}"))?;
            token_file.as_deref().map(read).transpose().map_err(|why| format!("token_file: {why}"))?;
            Source::Url { url: entry.jwks.clone(), ca_file, token_file }
        } else if ca_file.is_some() || token_file.is_some() {
            return Err("ca_file and token_file are only for a jwks that begins with https://".to_owned());
        } else {
            let file = folder.join(&entry.jwks);
            let text = read(&file).map_err(|why| format!("jwks: {why}"))?;
            KeySet::parse(&text).map_err(|why| format!("jwks: {}: {why}", file.display()))?;
            Source::File(file)
        };
        Ok(Self { issuer: entry.name.clone(), source, loaded: Mutex::default(), missed: Notify::new() })
    }

    /// The time since the last successful load.
    pub(super) fn age(&self) -> Option<Duration> {
        self.loaded().as_ref().map(|loaded| loaded.at.elapsed())
    }

    /// The keys, if they have this one. The JWT that names it is at least `age_min` old, if it says when it was issued.
    ///
    /// # Errors
    /// `unauthenticated` if the issuer has just listed its keys without this one, and the JWT is older than that list.
    /// Otherwise `catching_up`, because the key may be new.
    pub(super) fn with(&self, signer: &Signer, age_min: Option<Duration>) -> Result<Arc<KeySet>, ErrorBody> {
        let issuer = &self.issuer;
        match &*self.loaded() {
            Some(loaded) if loaded.keys.has(signer) => Ok(Arc::clone(&loaded.keys)),
            Some(loaded) if loaded.at.elapsed() < age_min.unwrap_or(PAUSE_MIN).min(PAUSE_MIN) => {
                Err(unauthenticated(format!("the issuer {issuer:?} has no signing key with the JWT's `kid` and `alg`")))
            }
            _ => {
                self.missed.notify_one();
                Err(undecided(format!(
                    "this node has not loaded the JWT's signing key from the issuer {issuer:?}: try again, or try \
                     another node"
                )))
            }
        }
    }

    /// Loads the keys now and then, until it is dropped. A failure is logged when it begins, and when its cause changes.
    pub(super) async fn keep_loading(&self) {
        let issuer = &self.issuer;
        let mut failure = None;
        loop {
            let loaded = timeout(TIME_MAX, self.source.load()).await;
            match loaded.unwrap_or_else(|_| Err(format!("no response within {TIME_MAX:?}"))) {
                Ok(keys) => {
                    let count = keys.len();
                    let has_changed = self.put(keys);
                    if failure.take().is_some() || has_changed {
                        info!(count, "loaded the signing keys of the issuer {issuer:?}");
                    }
                }
                Err(why) => {
                    if failure.as_ref() != Some(&why) {
                        warn!("can't load the signing keys of the issuer {issuer:?}, and keeps trying: {why}");
                    }
                    failure = Some(why);
                }
            }
            sleep(PAUSE_MIN).await;
            if failure.is_none() {
                let _due = timeout(PAUSE_MAX.saturating_sub(PAUSE_MIN), self.missed.notified()).await;
            }
        }
    }

    /// Stores the result of a load, and says whether the keys have changed. Unchanged keys keep their `Arc`, so that the
    /// JWTs that they have verified stay remembered.
    pub(super) fn put(&self, keys: KeySet) -> bool {
        let mut loaded = self.loaded();
        let unchanged = loaded.take().map(|before| before.keys).filter(|before| **before == keys);
        let has_changed = unchanged.is_none();
        *loaded = Some(Loaded { keys: unchanged.unwrap_or_else(|| Arc::new(keys)), at: Instant::now() });
        has_changed
    }

    fn loaded(&self) -> MutexGuard<'_, Option<Loaded>> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Source {
    /// Reads all files anew, because Kubernetes replaces a pod's token while it runs.
    async fn load(&self) -> Result<KeySet, String> {
        let text = match self {
            Self::File(file) => read_on_thread(file).await?,
            Self::Url { url, ca_file, token_file } => {
                let token = match token_file {
                    Some(file) => Some(read_on_thread(file).await?),
                    None => None,
                };
                fetch(url, token.as_deref().map(saved_text::unquoted), ca_file.as_deref()).await?
            }
        };
        KeySet::parse(&text)
    }
}

async fn read_on_thread(file: &Path) -> Result<String, String> {
    let file = file.to_owned();
    spawn_blocking(move || read(&file)).await.map_err(|error| error.to_string())?
}

fn read(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    match File::open(file).and_then(|opened| opened.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)) {
        Ok(..=BYTES_MAX) => Ok(saved_text::decode(&bytes)),
        Ok(_) => Err(format!("{}: it is larger than 1 MiB", file.display())),
        Err(error) => Err(format!("{}: {error}", file.display())),
    }
}
