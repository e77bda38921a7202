//! Sign-in from a job of GitHub Actions, which gets its JWTs from a URL.
//!
//! Such a JWT lasts five minutes, so a thread fetches a new one every minute. A 401 causes no fetch: the client repeats a
//! refused request whenever its key has changed, and would never stop.
//!
//! An expired JWT still keeps the locks that are held, but one that the nodes refuse does not. So the nodes see each new JWT
//! before it replaces the last one.

use std::env;
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use lockstead_client::api::{ErrorCode, Secret};
use lockstead_client::{CallError, Client, ClientConfig, Credentials, Endpoint, Key};
use lockstead_server::fetch;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tokio::time::{Instant, sleep};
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
/// How long a node may take to say whether it accepts a JWT.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);

/// The runner's endpoint for JWTs.
struct Source {
    url: String,
    bearer: String,
}

#[derive(Deserialize)]
struct Response {
    value: Secret,
}

/// The credentials that `with_key` makes of the job's JWT. All clients of this process share them.
pub(super) fn credentials(
    audience: &str,
    nodes: &[Endpoint],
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
    let source = Source { url, bearer: variable("ACTIONS_ID_TOKEN_REQUEST_TOKEN")? };
    let nodes = nodes.to_vec();
    let (first_sender, first) = mpsc::channel();
    let fetch_all = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let _unheard = first_sender.send(runtime.block_on(source.first_jwt(timeout)));
            runtime.block_on(source.keep_fresh(&nodes, SIGNED_IN.wait()));
        }
        Err(error) => drop(first_sender.send(Err(error.to_string()))),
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
    async fn first_jwt(&self, timeout: Duration) -> Result<Secret, String> {
        let began = Instant::now();
        loop {
            match self.jwt().await {
                Err(_) if began.elapsed() + RETRY_PAUSE < timeout.min(RETRY_TIME_MAX) => sleep(RETRY_PAUSE).await,
                jwt => return jwt,
            }
        }
    }

    async fn keep_fresh(&self, nodes: &[Endpoint], credentials: &Credentials) {
        loop {
            sleep(REFRESH_PAUSE).await;
            if let Err(why) = self.refresh(nodes, credentials).await {
                warn!("this job keeps its last JWT: {why}");
            }
        }
    }

    async fn refresh(&self, nodes: &[Endpoint], credentials: &Credentials) -> Result<(), String> {
        let jwt = self.jwt().await.map_err(|why| format!("GitHub gave it no new one: {why}"))?;
        check(nodes, credentials.with_key(&jwt).map_err(|error| error.why)?).await?;
        credentials.replace_key(&jwt).map_err(|error| error.why)
    }

    async fn jwt(&self) -> Result<Secret, String> {
        let text = fetch(&self.url, Some(&self.bearer), None).await?;
        let response = serde_json::from_str::<Response>(&text).ok().map(|response| response.value);
        let jwt = response.filter(|jwt| jwt.as_str().starts_with(lockstead_client::api::JWT_PREFIX));
        jwt.ok_or_else(|| "the response has no JWT in its field `value`".to_owned())
    }
}

/// Fails if the nodes refuse a JWT, or lack its signing key. If one accepts it, the others are outdated, and must not keep a
/// waiter from its next JWT. If none answers, nothing is known against it.
async fn check(nodes: &[Endpoint], credentials: Credentials) -> Result<(), String> {
    let client = Client::new(nodes.to_vec(), ClientConfig { timeout: CHECK_TIME_MAX, credentials });
    let mut checks: FuturesUnordered<_> = nodes.iter().map(|node| client.whoami_at(node, CHECK_TIME_MAX)).collect();
    let mut verdict = Ok(());
    while let Some(checked) = checks.next().await {
        match checked {
            Ok(_) => return Ok(()),
            Err(CallError::BadRequest(refusal))
                if matches!(refusal.code(), ErrorCode::Unauthenticated | ErrorCode::CatchingUp) =>
            {
                verdict = Err(format!("no node accepts the new one: {}", refusal.message()));
            }
            Err(_) => {}
        }
    }
    verdict
}
