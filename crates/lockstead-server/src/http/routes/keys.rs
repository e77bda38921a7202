//! The routes for API keys.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::routing::{get, post};
use lockstead_api::{
    CallerAnswer, ErrorBody, ErrorCode, Fault, KEYS_PATH, KeyAnswer, KeysAnswer, NEW_KEY_PATH, NewKeyBody,
    REVOKE_KEY_PATH, ROTATE_KEY_PATH, RevokeKeyBody, RotateKeyBody, SET_KEY_PATH, SetKey, SetKeyBody, WHOAMI_PATH,
};
use lockstead_core::{Caller, Denied, Key, KeyAction, KeyChange, KeyName, KeyRefusal, Op, Target};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::gate::AuditObject;
use crate::http::access::Need;
use crate::http::body::{read, refuse_query};
use crate::http::response::{self, HttpResult};
use crate::http::router::Routes;
use crate::http::state::Shared;
use crate::node::{Locks, Node, READ_TIME_MAX};
use crate::outcome::RequestEcho;
use crate::refused::Refused;

pub(super) fn add<N: Node>(routes: &mut Routes<N>) {
    let sha256 = "5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef";
    let key = json!({"key": "billing-worker"});
    let about = "Show which API key the caller has sent, and what the key allows. This works without a leader, unless \
                 the key is so new that the node doesn't know it yet.";
    routes
        .add(Need::Key, Method::GET, WHOAMI_PATH, about, get(whoami::<N>))
        .responds::<CallerAnswer>(
            &json!({"key": "billing-worker", "allow": ["acquire:billing/*"], "cluster_name": "prod-eu"}),
        )
        .fails_with(&[]);
    routes
        .add(
            Need::Admin,
            Method::GET,
            KEYS_PATH,
            "List the API keys. Their secrets are not stored, only hashes.",
            get(list::<N>),
        )
        .responds::<KeysAnswer>(&json!({"keys": [{
            "key": "billing-worker", "revision": 1, "no_secret": false, "allow": ["acquire:billing/*"],
            "changed_at": "2026-11-29T03:00:01.007Z", "expires_at": null, "old_until": null, "locks_max": null,
        }]}))
        .fails_with(&[]);
    let about = "Create an API key. You generate the secret and send only its hash, so the call is safe to repeat. \
                 The command `lockstead key new` generates the secret for you.";
    routes
        .add(Need::Admin, Method::POST, NEW_KEY_PATH, about, post(change::<N, NewKeyBody>))
        .takes::<NewKeyBody>(&json!({"key": "billing-worker", "sha256": sha256, "allow": ["acquire:billing/*"]}))
        .responds::<KeyAnswer>(&key)
        .fails_with(&[ErrorCode::KeyExists, ErrorCode::LimitExceeded]);
    let about = "Give an API key a new secret. The old secret still works for `overlap_ms`.";
    routes
        .add(Need::Admin, Method::POST, ROTATE_KEY_PATH, about, post(rotate::<N>))
        .takes::<RotateKeyBody>(&json!({"key": "billing-worker", "sha256": sha256, "overlap_ms": 86_400_000}))
        .responds::<KeyAnswer>(&key)
        .fails_with(&[ErrorCode::UnknownKey, ErrorCode::KeyExists, ErrorCode::KeyWithoutSecret]);
    let about = "Change the scopes or the lock limit of an API key. It keeps its secret and its locks. For the locks of a \
                 scope that is removed, this acts like a revocation. The call is safe to repeat.";
    let allow = ["acquire:billing/*", "read:shop/*"];
    routes
        .add(Need::Admin, Method::POST, SET_KEY_PATH, about, post(set::<N>))
        .takes::<SetKeyBody>(&json!({"key": "billing-worker", "revision": 1, "allow": allow}))
        .responds::<KeyAnswer>(&key)
        .fails_with(&[ErrorCode::UnknownKey, ErrorCode::KeyChanged, ErrorCode::NeedsUpgrade]);
    let about = "Revoke an API key. Once this call returns, the key can't acquire or renew any lock. Locks that were \
                 taken with the key stay held until their TTLs run out.";
    routes
        .add(Need::Admin, Method::POST, REVOKE_KEY_PATH, about, post(change::<N, RevokeKeyBody>))
        .takes::<RevokeKeyBody>(&key)
        .responds::<KeyAnswer>(&key)
        .fails_with(&[ErrorCode::UnknownKey]);
}

async fn whoami<N: Locks>(State(shared): State<Arc<Shared<N>>>, by: Extension<Caller>, request: Request) -> HttpResult {
    refuse_query(request.uri())?;
    let mut caller = match by.0 {
        Caller::Trusted => CallerAnswer::new(None, None),
        Caller::Admin => CallerAnswer::new(Some(&KeyName::admin()), None),
        Caller::Key(hash) => {
            let now = shared.node.cluster_time();
            let key = shared.node.with_keys(|keys| keys.in_force(hash, now).cloned());
            let key = key.ok_or_else(|| ErrorBody::denied(Denied::UnknownKey, Target::Cluster))?;
            CallerAnswer::new(Some(&key.name), Some(&key.scopes))
        }
    };
    caller.cluster_name.clone_from(&shared.config.cluster_name);
    Ok(response::ok(&caller))
}

async fn list<N: Locks>(State(shared): State<Arc<Shared<N>>>, by: Extension<Caller>, request: Request) -> HttpResult {
    refuse_query(request.uri())?;
    shared.node.read(|_| (), READ_TIME_MAX).await?;
    let node = shared.node.clone();
    let make = move || {
        let keys = node.read_now(|table| table.keys().clone())?;
        Ok(response::ok(&KeysAnswer::new(&keys, node.cluster_time())))
    };
    shared.pager.dump(&by, make).await
}

async fn change<N: Locks, B: DeserializeOwned>(
    State(shared): State<Arc<Shared<N>>>,
    Extension(by): Extension<Caller>,
    Extension(object): Extension<AuditObject>,
    request: Request,
) -> HttpResult
where
    KeyChange: TryFrom<B, Error = Fault>,
{
    let change = read(&shared.config, request, |body: B| KeyChange::try_from(body)).await?;
    object.set(audited(&change));
    submit(&shared, by, change).await
}

async fn rotate<N: Locks>(
    State(shared): State<Arc<Shared<N>>>,
    Extension(by): Extension<Caller>,
    Extension(object): Extension<AuditObject>,
    request: Request,
) -> HttpResult {
    let change = read(&shared.config, request, |body: RotateKeyBody| KeyChange::try_from(body)).await?;
    object.set(audited(&change));
    // The leader checks this too, but can't say why it refuses.
    if current(&shared, &change.name).await?.is_some_and(|key| key.hash_for_jwts().is_some()) {
        let message =
            "the key has no secret, because programs sign in to it with a JWT: create another key for a secret";
        return Err(ErrorBody::new(ErrorCode::KeyWithoutSecret, message).into());
    }
    submit(&shared, by, change).await
}

/// The key may change between the read and the leader's decision. Then its revision rises, and the leader changes nothing.
async fn set<N: Locks>(
    State(shared): State<Arc<Shared<N>>>,
    Extension(by): Extension<Caller>,
    Extension(object): Extension<AuditObject>,
    request: Request,
) -> HttpResult {
    let set = read(&shared.config, request, |body: SetKeyBody| SetKey::try_from(body)).await?;
    let found = current(&shared, &set.name).await;
    let Ok(Some(key)) = found else {
        object.set(format!("key {}", set.name.as_str()));
        return Err(found.err().unwrap_or_else(|| ErrorBody::key_refused(KeyRefusal::Unknown).into()));
    };
    let change = set.change_of(&key);
    let before = format!("revision {} allowed {:?}{}", key.revision, key.scopes, audited_limit(key.locks_max));
    object.set(format!("{} ({before})", audited(&change)));
    submit(&shared, by, change).await
}

/// The key of this name, unless it was revoked. This is a linearizable read.
async fn current<N: Locks>(shared: &Shared<N>, name: &KeyName) -> Result<Option<Key>, Refused> {
    let key = shared.node.read(|table| table.keys().get(name).cloned(), READ_TIME_MAX).await?;
    Ok(key.filter(|key| !key.is_revoked()))
}

async fn submit<N: Locks>(shared: &Shared<N>, by: Caller, change: KeyChange) -> HttpResult {
    let echo = RequestEcho::about(change.name.as_str());
    response::decided(echo, shared.node.submit(by, Op::Key(change), READ_TIME_MAX).await?)
}

/// A change as its audit line shows it: all but the hash. Scopes are quoted, because they may contain line breaks.
fn audited(change: &KeyChange) -> String {
    let name = change.name.as_str();
    match &change.action {
        KeyAction::New { hash, scopes, expires_in_ms, locks_max } => {
            let expires = expires_in_ms.map_or_else(|| "never".to_owned(), |ms| format!("in {ms} ms"));
            let kind = if hash.is_of_a_secret() { "" } else { ", has no secret" };
            format!("key {name} (allows {scopes:?}, expires {expires}{}{kind})", audited_limit(*locks_max))
        }
        KeyAction::Rotate { hash: _, overlap_ms } => format!("key {name} (the old secret works for {overlap_ms} ms)"),
        KeyAction::Revoke => format!("key {name}"),
        KeyAction::Set { revision, scopes, locks_max } => {
            format!("key {name} (allows {scopes:?}{} in place of revision {revision})", audited_limit(*locks_max))
        }
    }
}

fn audited_limit(locks_max: Option<u64>) -> String {
    locks_max.map_or_default(|max| format!(", holds up to {max} locks"))
}
