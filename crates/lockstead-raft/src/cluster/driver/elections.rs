//! The task that sends heartbeats and campaigns, and the hook that pauses heartbeats.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{Instant, sleep};

use crate::cluster::consensus::{Raft, is_sole_voter};
use crate::cluster::elector::{Elector, NOBODY, OwnVote, Pace, Turn};
use crate::cluster::node::Node;
use crate::cluster::timing::Timing;
use crate::transport::peer::{Pause, lock};
use crate::types::TypeConfig;

/// The interval at which a node without a leader checks whether it is its turn to campaign.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Runs until the future is dropped or openraft has stopped.
pub(super) async fn keep_pacing(node: Arc<Node>) -> Result<(), Fatal<TypeConfig>> {
    let mut roles = node.roles.clone();
    loop {
        match node.decide(Elector::pace) {
            Pace::Heartbeat => {
                // A leader has every committed entry.
                node.view().note_start_point(0);
                node.raft.trigger().heartbeat().await?;
                node.beat.next(node.timing.heartbeat()).await;
            }
            // A transfer can make this node the leader meanwhile.
            Pace::Follow(time) => tokio::select! {
                () = sleep(time) => {}
                change = roles.next() => change.ok_or(Fatal::Stopped)?,
            },
            Pace::Elect => {
                take_turn(&node).await?;
                sleep(LOOK_AGAIN).await;
            }
        }
    }
}

async fn take_turn(node: &Node) -> Result<(), Fatal<TypeConfig>> {
    // The vote is read from openraft's state, because the metrics show a vote only once it is synced.
    let (vote, cast) = node.raft.with_raft_state(|state| (*state.vote_ref(), state.vote_last_modified())).await?;
    match node.decide(|elector, input| elector.take_turn(input, vote)) {
        Turn::EndLease => {
            // A transfer to another node has only one effect here: it ends the lease of the current vote. If the vote has
            // changed meanwhile, the next call tries again.
            let _vote_has_changed =
                node.raft.handle_transfer_leader(TransferLeaderRequest::new(vote, NOBODY, None)).await?;
            let own = OwnVote { vote, age: cast.map(|cast| cast.elapsed()) };
            let mut random = [0];
            node.host.entropy.fill(&mut random);
            node.decide(|elector, input| elector.begin_turns(input, own, random[0]));
        }
        Turn::Campaign => node.raft.trigger().elect(true).await?,
        Turn::Wait => {}
    }
    if let Some(reason) = node.decide(Elector::explain) {
        tracing::warn!("no leader is elected (term {}): {reason}", vote.leader_id.term);
    }
    Ok(())
}

/// Tells whether this leader's heartbeats pause now. It does not hold on to `raft`, whose network keeps it.
pub(crate) fn heartbeat_pause(raft: &Raft, timing: Timing) -> Pause {
    let metrics = raft.metrics();
    let last_change = Mutex::new(((0, None), Instant::now()));
    Box::new(move || {
        let (acknowledged, is_sole_voter) = {
            let metrics = metrics.borrow_watched();
            ((metrics.current_term, metrics.last_quorum_acked), is_sole_voter(&metrics))
        };
        // A quorum's answer counts from its arrival, and not from its call. After a long sync the lease has lapsed, but
        // the next heartbeat renews it.
        let mut last_change = lock(&last_change);
        if last_change.0 != acknowledged {
            *last_change = (acknowledged, Instant::now());
        }
        !is_sole_voter && Elector::pauses_heartbeats(timing, last_change.1.elapsed())
    })
}
