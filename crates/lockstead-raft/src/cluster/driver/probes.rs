//! The probes and polls that feed the view of the peers.
//!
//! Every node asks every other member, even when there is no leader. So a node that has lost its quorum knows which
//! members are missing, and since when.
//!
//! Invariant: each loop has its own connections and its own interval. None waits for openraft or for the disk, and none
//! can be held up by another.

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{join_all, join3};
use futures::stream::FuturesUnordered;
use lockstead_core::NodeId;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::losses::LoggedLosses;
use crate::cluster::consensus::members;
use crate::cluster::node::Node;
use crate::cluster::timing::POLL_EVERY;
use crate::cluster::view::{PeerView, ROUND_TRIP_CHANGE_MAX, Report};
use crate::transport::peer::{PeerAnswer, PeerCall, lock};
use crate::types::Member;

const PADDED_PROBE_EVERY: Duration = Duration::from_secs(1);

/// Finds out which members take new connections, and logs the changes.
pub(super) async fn keep_probing(node: Arc<Node>) {
    let mut losses = LoggedLosses::default();
    loop {
        let (voters, others) = members(&node.raft);
        let began = Instant::now();
        let probes = others.iter().map(async |(id, member)| {
            let is_there = !needs_probe(&node.cluster.view, &node.cluster.new_report, *id).await
                || node.dialer.is_there(*id, member).await;
            // A member that is back must not stay lost until the probe of another has timed out.
            if is_there {
                node.view().note_answered_probe(*id, Instant::now());
            }
            (*id, is_there)
        });
        let answers = join_all(probes).await.into_iter().collect();
        node.view().note_probes(&answers, began, Instant::now());
        losses.log_changes(&node, &voters, &others);
        node.beat.next(POLL_EVERY).await;
    }
}

/// Whether a probe could tell anything new. It opens a connection, perhaps with a TLS handshake. So it is left out while
/// the other loops show that the member takes new connections, and answers within its usual round trip.
///
/// That takes a round trip to find out, because only the poll of this same beat counts. With an earlier poll, a loss would
/// be noticed a beat later.
async fn needs_probe(view: &Mutex<PeerView>, new_report: &Notify, id: NodeId) -> bool {
    let due = Instant::now();
    if !lock(view).takes_connections(id, due) {
        return true;
    }
    let usual = lock(view).round_trip(id);
    let poll = timeout(usual + ROUND_TRIP_CHANGE_MAX, async {
        loop {
            let next_report = new_report.notified();
            if let Some(took) = lock(view).round_trip_of_poll(id, due) {
                return took;
            }
            next_report.await;
        }
    });
    !poll.await.is_ok_and(|took| took.abs_diff(usual) <= ROUND_TRIP_CHANGE_MAX)
}

/// Finds the links that lose large packets, as with a wrong MTU.
///
/// Heartbeats and polls are small, so such a link would look well until a large entry or request is stuck on it. Each
/// probe has a connection of its own, because a lost packet holds up all that follows it.
pub(super) async fn keep_probing_with_padding(node: Arc<Node>) {
    loop {
        let (_, others) = members(&node.raft);
        let began = Instant::now();
        let probes = others.iter().map(async |(id, member)| match node.dialer.loses_large_packets(*id, member).await {
            Some(true) => node.view().note_large_packet_lost(*id, began.elapsed().max(PADDED_PROBE_EVERY)),
            Some(false) => node.view().note_large_packet_passed(*id, Instant::now()),
            None => {}
        });
        join_all(probes).await;
        sleep_until(began + PADDED_PROBE_EVERY).await;
    }
}

/// Asks each other member for its report. The polls are independent, so a silent member delays no other.
pub(super) async fn keep_polling(node: Arc<Node>) {
    let node = &*node;
    let mut polls = FuturesUnordered::new();
    let mut busy = BTreeSet::new();
    let mut polled_with_quorum = BTreeSet::new();
    loop {
        let has_quorum = node.active_leader().is_some();
        let (_, others) = members(&node.raft);
        node.view().retain_members(|id| others.iter().any(|(other, _)| *other == id));
        if !others.is_empty() && others.iter().all(|(id, _)| polled_with_quorum.contains(id)) {
            node.view().note_polled_all();
        }
        for (id, member) in others.into_iter().filter(|(id, _)| busy.insert(*id)) {
            polls.push(async move {
                poll(node, id, &member).await;
                (id, has_quorum)
            });
        }
        let mut pause = pin!(node.beat.next(POLL_EVERY));
        loop {
            tokio::select! {
                () = &mut pause => break,
                Some((id, counts)) = polls.next() => {
                    busy.remove(&id);
                    polled_with_quorum.extend(counts.then_some(id));
                }
            }
        }
    }
}

/// Reads the other members' clocks, if this node has just started and knows too few of them.
pub(crate) async fn learn_cluster_time(node: &Node) {
    let is_known = || {
        let voters: Vec<_> = node.raft.voter_ids().collect();
        node.view().clocks(voters.iter().copied(), node.now()).are_enough(voters.len())
    };
    let has_polled_all = node.view().has_polled_all();
    if has_polled_all || is_known() {
        return;
    }
    let (_, others) = members(&node.raft);
    let mut polls: FuturesUnordered<_> = others.iter().map(|(id, member)| poll(node, *id, member)).collect();
    while polls.next().await.is_some() && !is_known() {}
}

async fn poll(node: &Node, id: NodeId, member: &Member) {
    let sent = node.now();
    let ask = |call| node.poll_links.ask(id, member, call, node.timing.answer(), pending());
    let (status, progress, priority) =
        join3(ask(PeerCall::Status), ask(PeerCall::Progress), ask(PeerCall::Priority)).await;
    let Ok(PeerAnswer::Status(status)) = status else { return };
    let progress = if let Ok(PeerAnswer::Progress(progress)) = progress { Some(progress) } else { None };
    let priority = if let Ok(PeerAnswer::Priority(priority)) = priority { Some(priority) } else { None };
    let received = node.now();
    let round_trip = Duration::from_micros(received.boottime_us.saturating_sub(sent.boottime_us));
    node.view().note_report(id, Report { status, progress, priority, received, round_trip });
    node.cluster.new_report.notify_waiters();
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::cluster::view::Now;
    use crate::cluster::view::tests::{report, start};

    #[tokio::test(start_paused = true)]
    async fn a_probe_is_left_out_only_while_other_calls_show_all_that_it_would() {
        let usual = Duration::from_millis(30);
        let (view, began) = start();
        let view = Mutex::new(view);
        let new_report = Notify::new();
        let needs_probe_beside_poll = async |round_trip| {
            sleep(POLL_EVERY).await;
            let poll = async {
                sleep(round_trip).await;
                lock(&view).note_report(2, Report { round_trip, ..report(Now { instant: Instant::now(), ..began }) });
                new_report.notify_waiters();
            };
            tokio::join!(needs_probe(&view, &new_report, 2), poll).0
        };
        lock(&view).note_round_trip(2, usual);
        lock(&view).note_answered_probe(2, Instant::now());
        for took in [usual * 2, usual / 2, usual] {
            lock(&view).note_large_packet_passed(2, Instant::now());
            assert_eq!(needs_probe_beside_poll(took).await, took != usual, "{took:?}");
        }
        sleep(POLL_EVERY).await;
        assert!(needs_probe(&view, &new_report, 2).await, "this beat's poll is missing");
        sleep(PADDED_PROBE_EVERY).await;
        assert!(needs_probe_beside_poll(usual).await, "only old connections may work");
        lock(&view).note_large_packet_passed(2, Instant::now());
        lock(&view).note_probes(&[(2, false)].into(), Instant::now(), Instant::now());
        assert!(needs_probe_beside_poll(usual).await, "only a probe makes up for a missed one");
    }
}
