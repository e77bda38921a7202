//! Sign-in from a job of GitHub Actions, which gets its JWTs from a URL.
//!
//! Such a JWT lasts five minutes, so a thread fetches a new one every minute. A 401 causes no fetch: the client repeats a
//! refused request whenever its key has changed, and would never stop.

use std::env;
use std::sync::{OnceLock, mpsc};
use std::thread::sleep;
use std::time::Duration;

use lockstead_client::api::Secret;
use lockstead_client::{Credentials, Key};
use lockstead_server::fetch;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tokio::runtime::Runtime;
use tokio::time::Instant;
use tracing::warn;

use crate::output::lines::spawn_without_signals;
use crate::output::{Exit, Failure};

/// The variable that turns this on.
pub(crate) const AUDIENCE: &str = "LOCKSTEAD_GITHUB_AUDIENCE";
const REFRESH_PAUSE: Duration = Duration::from_mins(1);
/// The longest time in which tries for the first JWT begin. The command handles no signal meanwhile, and GitHub kills a
/// cancelled step after 10 s.
const RETRY_TIME_MAX: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The runner's endpoint for JWTs.
struct Source {
    url: String,
    bearer: String,
    runtime: Runtime,
}

#[derive(Deserialize)]
struct Response {
    value: Secret,
}

/// The credentials that `with_key` makes of the job's JWT. All clients of this process share them.
pub(super) fn credentials(
    audience: &str,
    timeout: Duration,
    with_key: impl FnOnce(Key) -> Result<Credentials, Failure>,
) -> Result<Credentials, Failure> {
    static SIGNED_IN: OnceLock<Credentials> = OnceLock::new();
    if let Some(credentials) = SIGNED_IN.get() {
        return Ok(credentials.clone());
    }
    let url = format!(
        "{}&audience={}",
        variable("ACTIONS_ID_TOKEN_REQUEST_URL")?,
        utf8_percent_encode(audience, NON_ALPHANUMERIC)
    );
    let bearer = variable("ACTIONS_ID_TOKEN_REQUEST_TOKEN")?;
    let (first_sender, first) = mpsc::channel();
    let fetch_all = move || match Source::new(url, bearer) {
        Ok(source) => {
            let _unheard = first_sender.send(source.first_jwt(timeout));
            source.keep_fresh(SIGNED_IN.wait());
        }
        Err(why) => drop(first_sender.send(Err(why))),
    };
    spawn_without_signals("github", fetch_all).map_err(|error| Failure::new(Exit::Internal, error))?;
    let jwt = first.recv().map_err(|error| Failure::new(Exit::Internal, error))?;
    let jwt = jwt.map_err(|why| Failure::new(Exit::Unavailable, format!("GitHub gave this job no JWT: {why}")))?;
    let credentials = with_key(Key::Secret(jwt))?;
    Ok(SIGNED_IN.get_or_init(|| credentials).clone())
}

fn variable(name: &str) -> Result<String, Failure> {
    let value = env::var(name).ok().filter(|value| !value.is_empty());
    value.ok_or_else(|| {
        Failure::usage(format!("{AUDIENCE} is set, but {name} is not: give the job the permission `id-token: write`"))
    })
}

impl Source {
    fn new(url: String, bearer: String) -> Result<Self, String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(Self { url, bearer, runtime: runtime.map_err(|error| error.to_string())? })
    }

    fn first_jwt(&self, timeout: Duration) -> Result<Secret, String> {
        let began = Instant::now();
        loop {
            match self.jwt() {
                Err(_) if began.elapsed() + RETRY_PAUSE < timeout.min(RETRY_TIME_MAX) => sleep(RETRY_PAUSE),
                jwt => return jwt,
            }
        }
    }

    /// After a failure the last JWT stays. Even once it has expired, it keeps the locks that are held.
    fn keep_fresh(&self, credentials: &Credentials) -> ! {
        loop {
            sleep(REFRESH_PAUSE);
            let replaced = self.jwt().and_then(|jwt| credentials.replace_key(&jwt).map_err(|error| error.why));
            if let Err(why) = replaced {
                warn!("GitHub gave this job no new JWT, so it keeps the last one: {why}");
            }
        }
    }

    fn jwt(&self) -> Result<Secret, String> {
        let text = self.runtime.block_on(fetch(&self.url, Some(&self.bearer), None))?;
        let response = serde_json::from_str::<Response>(&text).ok().map(|response| response.value);
        let jwt = response.filter(|jwt| jwt.as_str().starts_with(lockstead_client::api::JWT_PREFIX));
        jwt.ok_or_else(|| "the response has no JWT in its field `value`".to_owned())
    }
}
