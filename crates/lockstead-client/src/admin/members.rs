//! Changes of the membership, of who leads, and of whether locks are granted after a restore.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use lockstead_api::{
    AddMemberBody, AddressesBody, DEMOTE_PATH, EndHoldOffBody, HOLD_OFF_END_PATH, LEADER_PATH, LeaderBody, MEMBER_PATH,
    MEMBERS_PATH, MemberAnswer, MemberChange, MemberRequest, PROMOTE_PATH, TermsBody,
};
use serde::Serialize;

use crate::calls::client::Client;
use crate::protocol::error::CallError;
use crate::protocol::outcome::Reply;
use crate::retry::json::reply_of;
use crate::retry::retry_loop::Copies;
use crate::retry::send::{Plan, Queueing};
use crate::retry::verdict::is_json;
use crate::transport::exchange::Call;

impl Client {
    /// Changes the membership, or who leads. The client repeats it only while it has surely changed nothing: a second
    /// request could undo what others have changed since. What has taken effect before is a success that changes
    /// nothing, so the caller may repeat it.
    ///
    /// # Errors
    /// [`CallError`]; a refusal is a [`CallError::BadRequest`], whose code says why.
    pub async fn change_members(&self, request: &MemberRequest) -> Result<Reply<MemberAnswer>, CallError> {
        let wait = Duration::from_millis(request.wait_ms);
        let mut tries = self.nodes.retry_loop_for(Copies::Once, Some(wait));
        // A later try waits for what is left of the wait.
        let plan = |waited| {
            let wait = wait.saturating_sub(waited);
            Plan { call: call(request, wait), wait, kind: None, queueing: Queueing::No }
        };
        reply_of(tries.until_decided(plan).await?)
    }
}

fn call(MemberRequest { change, if_match, force, .. }: &MemberRequest, wait: Duration) -> Call {
    let wait_ms = u64::try_from(wait.as_millis()).ok().filter(|wait_ms| *wait_ms > 0);
    let force = force.map(|cluster| cluster.to_string());
    let of = |path: &str, id: &u64| path.replace("{id}", &id.to_string());
    let terms = || json(&TermsBody { wait_ms, force: force.clone() });
    let (method, path, body) = match change {
        MemberChange::Add { id, peer, api } => {
            let (peer, api) = (peer.clone(), api.clone());
            let body = AddMemberBody { id: *id, peer, api, wait_ms, force: force.clone() };
            (Method::POST, MEMBERS_PATH.to_owned(), json(&body))
        }
        MemberChange::Move { id, peer, api } => {
            let body = AddressesBody { peer: peer.clone(), api: api.clone(), wait_ms, force: force.clone() };
            (Method::PUT, of(MEMBER_PATH, id), json(&body))
        }
        MemberChange::Promote { id } => (Method::POST, of(PROMOTE_PATH, id), terms()),
        MemberChange::Demote { id } => (Method::POST, of(DEMOTE_PATH, id), terms()),
        MemberChange::Remove { id } => (Method::DELETE, of(MEMBER_PATH, id), terms()),
        MemberChange::Lead { to } => {
            let body = LeaderBody { to: *to, wait_ms, force: force.clone() };
            (Method::POST, LEADER_PATH.to_owned(), json(&body))
        }
        MemberChange::EndHoldOff => {
            let body = EndHoldOffBody { force: force.clone().unwrap_or_default() };
            (Method::POST, HOLD_OFF_END_PATH.to_owned(), json(&body))
        }
    };
    let if_match = if_match.map(|membership| format!("\"{membership}\""));
    Call { method, path: path.into(), body, if_match, holds: None, check: is_json::<MemberAnswer> }
}

fn json(body: &impl Serialize) -> Bytes {
    serde_json::to_vec(body).unwrap_or_default().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(change: &MemberChange, expected: &str) {
        let if_match = "3-17".parse().ok();
        let request = MemberRequest { change: change.clone(), if_match, wait_ms: 1_000, force: None };
        let Call { method, path, body, if_match, .. } = call(&request, Duration::from_secs(1));
        assert_eq!(format!("{method} {path} {}", String::from_utf8_lossy(&body)), expected);
        assert_eq!(if_match.as_deref(), Some("\"3-17\""));
    }

    #[test]
    fn each_change_is_one_request() {
        let (peer, api) = ("h:1".to_owned(), "h:2".to_owned());
        let add = MemberChange::Add { id: 4, peer: peer.clone(), api: api.clone() };
        check(&add, r#"POST /v1/admin/members {"id":4,"peer":"h:1","api":"h:2","wait_ms":1000}"#);
        let moved = MemberChange::Move { id: 4, peer, api };
        check(&moved, r#"PUT /v1/admin/members/4 {"peer":"h:1","api":"h:2","wait_ms":1000}"#);
        check(&MemberChange::Promote { id: 4 }, r#"POST /v1/admin/members/4/promote {"wait_ms":1000}"#);
        check(&MemberChange::Demote { id: 4 }, r#"POST /v1/admin/members/4/demote {"wait_ms":1000}"#);
        check(&MemberChange::Remove { id: 4 }, r#"DELETE /v1/admin/members/4 {"wait_ms":1000}"#);
        check(&MemberChange::Lead { to: Some(4) }, r#"POST /v1/admin/leader {"to":4,"wait_ms":1000}"#);
        check(&MemberChange::Lead { to: None }, r#"POST /v1/admin/leader {"wait_ms":1000}"#);
        check(&MemberChange::EndHoldOff, r#"POST /v1/admin/hold-off/end {"force":""}"#);
    }
}
