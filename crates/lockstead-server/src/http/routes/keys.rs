//! The routes for API keys.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::routing::{get, post};
use lockstead_api::{
    CallerAnswer, ErrorBody, ErrorCode, KEYS_PATH, KeyAnswer, KeysAnswer, NEW_KEY_PATH, NewKeyBody, REVOKE_KEY_PATH,
    ROTATE_KEY_PATH, RevokeKeyBody, RotateKeyBody, WHOAMI_PATH,
};
use lockstead_core::{Caller, Denied, KeyAction, KeyChange, KeyName, Op, Target};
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
            "key": "billing-worker", "allow": ["acquire:billing/*"], "changed_at": "2026-11-29T03:00:01.007Z",
            "expires_at": null, "old_until": null, "locks_max": null,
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
        .add(Need::Admin, Method::POST, ROTATE_KEY_PATH, about, post(change::<N, RotateKeyBody>))
        .takes::<RotateKeyBody>(&json!({"key": "billing-worker", "sha256": sha256, "overlap_ms": 86_400_000}))
        .responds::<KeyAnswer>(&key)
        .fails_with(&[ErrorCode::UnknownKey, ErrorCode::KeyExists]);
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
    KeyChange: TryFrom<B, Error = &'static str>,
{
    let change = read(&shared.config, request, |body: B| KeyChange::try_from(body)).await?;
    let name = change.name.as_str().to_owned();
    object.set(audited(&change));
    response::decided(RequestEcho::about(&name), shared.node.submit(by, Op::Key(change), READ_TIME_MAX).await?)
}

/// A change as its audit line shows it: all but the hash. Scopes are quoted, because they may contain line breaks.
fn audited(change: &KeyChange) -> String {
    let name = change.name.as_str();
    match &change.action {
        KeyAction::New { hash: _, scopes, expires_in_ms, locks_max } => {
            let expires = expires_in_ms.map_or_else(|| "never".to_owned(), |ms| format!("in {ms} ms"));
            let locks = locks_max.map_or_default(|max| format!(", holds up to {max} locks"));
            format!("key {name} (allows {scopes:?}, expires {expires}{locks})")
        }
        KeyAction::Rotate { hash: _, overlap_ms } => format!("key {name} (the old secret works for {overlap_ms} ms)"),
        KeyAction::Revoke => format!("key {name}"),
    }
}
