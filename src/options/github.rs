//! Sign-in from a job of GitHub Actions, which gets its JWTs from a URL.
//!
//! Such a JWT lasts five minutes, so a thread fetches a new one every minute. A 401 causes no fetch: the client repeats a
//! refused request whenever its key has changed, and would never stop.
//!
//! An expired JWT still keeps the locks that are held, but one that the nodes refuse does not. So the nodes vote on each new
//! JWT, and the last one stays if most are against it. One outdated node has no veto, or a waiter would run out of JWTs.

use std::env;
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use futures::future::join_all;
use lockstead_client::api::{ErrorCode, Secret};
use lockstead_client::{CallError, Client, ClientConfig, Credentials, Endpoint, Key, Refusal};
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
        let with_new = credentials.with_key(&jwt).map_err(|error| error.why)?;
        let votes = join_all(nodes.iter().map(|node| vote_of(node, credentials, &with_new))).await;
        let (accepted, mut refused): (Vec<_>, Vec<_>) = votes.into_iter().flatten().partition(Result::is_ok);
        if refused.len() > accepted.len() {
            return refused.swap_remove(0);
        }
        credentials.replace_key(&jwt).map_err(|error| error.why)
    }

    async fn jwt(&self) -> Result<Secret, String> {
        let text = fetch(&self.url, Some(&self.bearer), None).await?;
        let response = serde_json::from_str::<Response>(&text).ok().map(|response| response.value);
        let jwt = response.filter(|jwt| jwt.as_str().starts_with(lockstead_client::api::JWT_PREFIX));
        jwt.ok_or_else(|| "the response has no JWT in its field `value`".to_owned())
    }
}

/// A node's vote on the new JWT: `Err` with the reason if it refuses that JWT or lacks its signing key.
///
/// A node that doesn't answer has no vote. Nor has one that can't check the last JWT either.
async fn vote_of(node: &Endpoint, with_last: &Credentials, with_new: &Credentials) -> Option<Result<(), String>> {
    let Err(refusal) = sign_in_at(node, with_new).await? else { return Some(Ok(())) };
    let is_undecided = |refusal: &Refusal| refusal.code() == ErrorCode::CatchingUp;
    let is_against = if is_undecided(&refusal) {
        !sign_in_at(node, with_last).await.is_some_and(|last| last.as_ref().is_err_and(is_undecided))
    } else {
        refusal.code() == ErrorCode::Unauthenticated
    };
    is_against.then(|| Err(format!("{node} does not accept the new one: {}", refusal.message())))
}

/// `None` if the node doesn't answer.
async fn sign_in_at(node: &Endpoint, credentials: &Credentials) -> Option<Result<(), Refusal>> {
    let config = ClientConfig { timeout: CHECK_TIME_MAX, credentials: credentials.clone() };
    match Client::new(vec![node.clone()], config).whoami_at(node, CHECK_TIME_MAX).await {
        Ok(_) => Some(Ok(())),
        Err(CallError::BadRequest(refusal)) => Some(Err(refusal)),
        Err(_) => None,
    }
}
