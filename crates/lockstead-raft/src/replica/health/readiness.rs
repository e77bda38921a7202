//! Readiness: whether requests that come to this node get decided.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use lockstead_core::name::PROBE_NAME;
use lockstead_core::{Caller, Get, Level, LockKey, LockName, Op};
use tokio::time::{Instant, sleep};

use super::Health;
use crate::cluster::view::{PeerView, Trouble};
use crate::error::NotReady;

/// The pause after a probe that failed.
const READ_AGAIN: Duration = Duration::from_millis(50);
/// See [`Health::is_cut_off`].
const CUT_OFF_AFTER: Duration = Duration::from_mins(1);

impl Health {
    /// Returns the first reason why this node should get no requests.
    pub(crate) fn readiness(&self) -> Result<(), NotReady> {
        if let Some(loss) = self.node.host.anchor.loss() {
            return Err(NotReady::Unhealthy(loss.to_owned()));
        }
        if let Some(tls) = &self.node.config.tls {
            tls.readiness(UNIX_EPOCH + Duration::from_millis(self.node.host.clock.wall().0))?;
        }
        if self.node.cluster_id().is_none() || !self.node.knows_members() {
            return Err(NotReady::NotJoined);
        }
        if !self.node.is_voter() {
            return Err(NotReady::NotVoter);
        }
        if let Some(doubt) = self.node.doubt() {
            return Err(NotReady::Doubted(doubt));
        }
        let start_point = self.node.view().start_point();
        if !self.node.machine.with(|state| state.is_complete() && state.applied_index() >= start_point.unwrap_or(0)) {
            return Err(NotReady::CatchingUp);
        }
        // Without a healthy majority, a load balancer would drop a cluster that may still serve.
        let verdict = self.node.verdict();
        let trouble = verdict.own_trouble(self.node.id()).filter(|_| verdict.has_quorum());
        // A hung disk also keeps a node from following a new leader. Other troubles come after the lack of a leader.
        if let Some(trouble @ Trouble::Disk { .. }) = trouble {
            return Err(NotReady::Unhealthy(trouble.to_string()));
        }
        // The limit covers the pause between two probes, and the time that both may take.
        let age_max = self.node.config.election() * 2 + self.node.timing.contact() * 2;
        let is_decided = self.last_success.borrow().is_some_and(|sent| sent.elapsed() <= age_max);
        match self.node.active_leader() {
            // Founding is reported only if there is a leader. Without one, this node can't know whether enough founders
            // vote by now.
            Some(_) if self.node.is_being_founded() => return Err(NotReady::Founding),
            Some(_) if self.node.level() < Level::FLOOR => return Err(NotReady::BelowFloor),
            Some(_) if is_decided && start_point.is_some() => {}
            _ => return Err(NotReady::NoLeader),
        }
        if let Some(trouble) = trouble {
            return Err(NotReady::Unhealthy(trouble.to_string()));
        }
        if !self.node.may_vote() {
            return Err(NotReady::Unproven);
        }
        self.check_first_readiness()
    }

    /// A rolling restart takes the next node down as soon as this one is ready, so its links must be known to work by then.
    fn check_first_readiness(&self) -> Result<(), NotReady> {
        if self.was_ready.load(Ordering::SeqCst) {
            return Ok(());
        }
        let unproven = self.node.assess(PeerView::unproven_links);
        if !unproven.is_empty() {
            let names = self.node.all_named(&unproven);
            return Err(NotReady::Unhealthy(format!("it still waits for connections to and from {names}")));
        }
        self.was_ready.store(true, Ordering::SeqCst);
        Ok(())
    }

    /// Whether no probe has succeeded for a minute.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.last_success.borrow().is_none_or(|sent| sent.elapsed() > CUT_OFF_AFTER)
    }

    /// Whether no probe has succeeded for longer than the slowest election takes, while another node may have a leader.
    pub(crate) fn has_lost_leader(&self) -> bool {
        let unserved = self.last_success.borrow().unwrap_or(self.started).elapsed();
        unserved > self.node.timing.heartbeat_pause() && !self.node.nobody_leads()
    }

    /// Probes whether requests that come to this node are decided, until the future is dropped.
    ///
    /// A follower may hear a leader that has no quorum, or a leader that the follower can't call. So each node
    /// regularly sends a read along the path that its clients' requests take. A leader that takes requests sends none,
    /// because the acknowledgements of its quorum prove the same.
    pub(crate) async fn keep_probing(self: Arc<Self>) {
        let name = LockName::parse(PROBE_NAME).expect("a name of 16 bytes");
        let read = Op::Get(Get { lock: LockKey::in_default(&name) });
        let every = self.node.config.election() * 2;
        loop {
            let sent = Instant::now();
            let is_decided = if self.leader.is_open() {
                self.node.is_active(self.node.id())
            } else {
                self.requests.submit(Caller::Trusted, read.clone(), self.node.timing.contact()).await.is_ok()
            };
            if is_decided {
                if let Some(tls) = &self.node.config.tls {
                    tls.note_serving();
                }
                self.last_success.send_replace(Some(sent));
                self.node.beat.next(every).await;
            } else {
                sleep(READ_AGAIN).await;
            }
        }
    }
}
