//! A client that asks every node for a free lock when nobody has been granted one for a while.
//!
//! The other clients may all be waiting for held locks, or at nodes that are cut off. With the canary, a long time without
//! a grant is the cluster's fault. It is silent otherwise, because some bugs only show in a leader that writes nothing.

use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use super::Ground;
use super::transport::{Ask, Patience, Transport};
use crate::clock::{as_us, ms, now, secs};
use crate::history::{Op, Terms};

const ASK_AFTER: Duration = secs(3);
const ASK_EVERY: Duration = ms(500);

/// Works as the client of this number until the run stops.
pub(super) fn work(client: u32, ground: &Ground) {
    let op = Op::Acquire {
        ttl_ms: 5_000,
        wait_ms: 0,
        owner: None,
        request_id: None,
        queued_ms: 0,
        delay_ms: 0,
        terms: Terms::default(),
        due: None,
    };
    thread::scope(|calls| {
        while !ground.is_stopped() {
            let now_us = ground.us(now());
            if now_us > ground.granted_us.load(Ordering::Relaxed) + as_us(ASK_AFTER) {
                for at in ground.endpoints.all() {
                    let lock = format!("{}/canary {now_us} at node {}", ground.run, at.node);
                    let ask = Ask { at, lock, op: op.clone(), patience: Patience::Short(secs(4)) };
                    calls.spawn(move || Transport::new(client).call(ground, &ask));
                }
            }
            thread::sleep(ASK_EVERY);
        }
    });
}
