//! Keys that are revoked while programs use them.
//!
//! Fences rise with every grant. So a lock that the administrator takes once a revocation was answered tells what was
//! granted before it from what was granted after it.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::clock::{as_ms, ms, now, secs, wait_for};
use crate::cluster::view::ask;
use crate::http::{Answer, Conn, request, request_with};
use crate::tls::Certs;

/// How long the administrator insists on a call.
const INSIST: Duration = secs(60);
const ANSWER_WITHIN: Duration = secs(7);
/// How long the program waits for the lock that it does not get any more.
const WAIT: Duration = secs(20);
/// How many locks the program tries to take after its key was revoked.
const TRIES_AFTER: u64 = 12;

/// A cluster with keys: its certificates, and where clients call its nodes at the moment.
pub struct Secured<N> {
    /// The certificates.
    pub certs: Certs,
    /// The nodes, of which there is always one.
    pub nodes: N,
}

/// What a program got.
#[derive(Default)]
struct Got {
    /// The highest fence of a grant, or of a lock that was renewed.
    fence_max: AtomicU64,
    /// Grants and refusals since the revocation was answered.
    since: AtomicU64,
    is_revoked: AtomicBool,
}

impl<N: Fn() -> Vec<SocketAddr> + Sync> Secured<N> {
    /// Makes a key, and revokes it while a program takes locks with it and waits for one. `meanwhile` runs after the
    /// revocation was answered. What the program got although its key was revoked; `None` if it got nothing.
    ///
    /// # Errors
    /// When the cluster does not do in time what the administrator asks.
    pub fn revoke_in_use(&self, name: &str, meanwhile: impl FnOnce()) -> io::Result<Option<String>> {
        let key = format!("lsk_{name}");
        let sha256 = hex::encode(Sha256::digest(&key));
        let held = format!("{name} held");
        self.insist(
            "/v1/admin/keys/new",
            &json!({"key": name, "sha256": sha256, "allow": [format!("acquire:{name}*")]}),
        )?;
        let taken = self.insist("/v1/locks/acquire", &json!({"name": held, "ttl_ms": 600_000, "owner": "admin"}))?;
        let got = Got::default();
        let found = thread::scope(|threads| {
            let waiting = threads.spawn(|| self.wait(&key, &held));
            let taking = threads.spawn(|| self.take_many(&key, name, &got));
            // It is at work, and the other one waits.
            let begun = wait_for(INSIST, || (got.fence_max.load(Ordering::SeqCst) > 0).then_some(()));
            let waits = wait_for(INSIST, || self.is_waited_for(&held).then_some(()));
            let revoked = self.insist("/v1/admin/keys/revoke", &json!({"key": name}));
            let marker = self.insist("/v1/locks/acquire", &json!({"name": format!("{name} marker"), "ttl_ms": 1_000}));
            got.is_revoked.store(true, Ordering::SeqCst);
            meanwhile();
            let released = self.insist("/v1/locks/release", &json!({"name": held, "token": taken.body["token"]}));
            let waited = waiting.join().unwrap_or(None);
            let _ended = taking.join();
            revoked?;
            released?;
            let marker = marker?.body["fence"].as_u64().unwrap_or(0);
            begun.zip(waits).ok_or(ErrorKind::TimedOut)?;
            io::Result::Ok((marker, waited))
        });
        let (marker, waited) = found?;
        let taken = got.fence_max.load(Ordering::SeqCst);
        Ok(match waited {
            Some(fence) if fence > marker => Some(format!("{name}: a waiter got fence {fence} after {marker}")),
            _ if taken > marker => Some(format!("{name}: fence {taken} was granted after {marker}")),
            _ => None,
        })
    }

    /// Revokes one key after the other; what was granted although. A cluster without a majority is waited for.
    pub fn revoke_until(&self, is_over: impl Fn() -> bool) -> Vec<String> {
        let (mut found, mut revoked, mut last) = (Vec::new(), 0, None);
        for number in 1.. {
            if is_over() {
                break;
            }
            match self.revoke_in_use(&format!("key-{number}"), || ()) {
                Ok(got) => {
                    revoked += 1;
                    found.extend(got);
                }
                Err(error) => last = Some(error),
            }
        }
        if revoked == 0 {
            found.push(format!("no key could be revoked: {last:?}"));
        }
        found
    }

    /// Repeats a call of the administrator until it is answered with success.
    fn insist(&self, path: &str, body: &Value) -> io::Result<Answer> {
        let bytes = request("POST", path, Some(body.to_string().as_bytes()));
        let (mut tries, mut last) = (0.., String::new());
        let answer = wait_for(INSIST, || {
            match Conn::open(self.node(tries.next()?)).and_then(|mut conn| conn.call(&bytes, ANSWER_WITHIN)) {
                Ok(answer) if answer.status == 200 => return Some(answer),
                // An earlier try that was not answered has released it.
                Ok(answer) if answer.code() == "not_holder" => return Some(answer),
                Ok(answer) => last = answer.text,
                Err(error) => last = error.to_string(),
            }
            None
        });
        answer.ok_or_else(|| io::Error::new(ErrorKind::TimedOut, format!("{path}: {last}")))
    }

    fn is_waited_for(&self, lock: &str) -> bool {
        let path = format!("/v1/locks/get?name={}", lock.replace(' ', "%20"));
        let views = (self.nodes)().into_iter().filter_map(|node| ask(node, &path, secs(2)).ok());
        views.into_iter().any(|view| view.body["waiters"].as_array().is_some_and(|waiters| !waiters.is_empty()))
    }

    /// Waits for a lock with a key; the fence if it is granted.
    fn wait(&self, key: &str, lock: &str) -> Option<u64> {
        let id = format!("{key}-waits-for-it");
        let body = json!({"name": lock, "ttl_ms": 1_000, "wait_ms": as_ms(WAIT), "request_id": id});
        let mut tries = 0..;
        let answer = wait_for(INSIST, || {
            let answer = self.ask_as(key, self.node(tries.next()?), &body, WAIT + ANSWER_WITHIN).ok()?;
            (answer.status < 500).then_some(answer)
        });
        answer?.body["fence"].as_u64()
    }

    /// Takes one lock after the other, at all nodes in turn, and goes on for a while after the key was revoked.
    fn take_many(&self, key: &str, name: &str, got: &Got) {
        let gives_up = now() + 3 * INSIST;
        for number in 0.. {
            if now() > gives_up {
                return;
            }
            let was_revoked = got.is_revoked.load(Ordering::SeqCst);
            let body = json!({"name": format!("{name} {number}"), "ttl_ms": 1_000});
            match self.ask_as(key, self.node(number), &body, ANSWER_WITHIN) {
                Ok(answer) => {
                    got.fence_max.fetch_max(answer.body["fence"].as_u64().unwrap_or(0), Ordering::SeqCst);
                    let is_decided = answer.status < 500;
                    if was_revoked && is_decided && got.since.fetch_add(1, Ordering::SeqCst) >= TRIES_AFTER {
                        return;
                    }
                }
                // A node that is down answers at once: the others shall not be flooded meanwhile.
                Err(_) => thread::sleep(ms(5)),
            }
        }
    }

    /// The nodes in turn.
    fn node(&self, number: usize) -> SocketAddr {
        let nodes = (self.nodes)();
        nodes[number % nodes.len()]
    }

    fn ask_as(&self, key: &str, address: SocketAddr, body: &Value, within: Duration) -> io::Result<Answer> {
        let key = format!("authorization: Bearer {key}\r\n");
        let bytes = request_with(&key, "POST", "/v1/locks/acquire", Some(body.to_string().as_bytes()));
        Conn::open_tls(address, self.certs.stranger())?.call(&bytes, within)
    }
}
