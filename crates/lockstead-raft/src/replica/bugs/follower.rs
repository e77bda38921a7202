//! Bugs of a follower, planted between the peer port and Raft, or in a task of their own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use lockstead_core::{Batch, DropReason, Fence, Hold, LeaseTime, Live, Record, Table};
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
};
use tokio::time::{Instant, sleep};

use super::kind::Bug;
use crate::cluster::consensus::Term;
use crate::cluster::driver::RaftHandle;
use crate::cluster::node::Node;
use crate::transport::peer::{RaftPort, VoteCall};
use crate::types::{BatchBytes, Entry, Snapshot, TypeConfig, Vote};

/// With [`Bug::LeadsTooEarly`] a follower applies nothing for this long, then applies for as long, and so on.
const APPLY_PAUSE: Duration = Duration::from_millis(300);
/// The factor by which the clock of [`Bug::FollowerExpires`] runs fast.
const OWN_CLOCK_RATE: u32 = 2;
const EXPIRE_EVERY: Duration = Duration::from_millis(20);

/// A port that tampers with the entries and the commit index that a leader sends.
#[derive(Clone)]
pub(crate) struct FaultyPort {
    pub(super) bug: Bug,
    pub(super) real: RaftHandle,
    pub(super) started: Instant,
}

impl RaftPort for FaultyPort {
    fn may_vote(&self) -> bool {
        self.real.may_vote()
    }

    async fn append(&self, mut rpc: AppendEntriesRequest<TypeConfig>) -> Result<AppendResult<TypeConfig>, String> {
        match self.bug {
            Bug::LeadsTooEarly if is_paused(self.started.elapsed()) => rpc.leader_commit = None,
            Bug::RequestIdForgotten => edit_records(&mut rpc.entries, |records| forget_request_ids(records)),
            Bug::RevocationForgotten => edit_records(&mut rpc.entries, |records| {
                records.retain(|record| !matches!(record, Record::Key(key) if key.is_revoked()));
            }),
            _ => {}
        }
        self.real.append(rpc).await
    }

    async fn vote(&self, rpc: VoteCall) -> Result<VoteResponse<TypeConfig>, String> {
        self.real.vote(rpc).await
    }

    async fn pre_vote(&self, rpc: VoteCall) -> Result<VoteResponse<TypeConfig>, String> {
        self.real.pre_vote(rpc).await
    }

    async fn install_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<SnapshotResponse<TypeConfig>, String> {
        self.real.install_snapshot(vote, snapshot).await
    }

    async fn transfer_leader(
        &self,
        rpc: TransferLeaderRequest<TypeConfig>,
    ) -> Result<TransferLeaderResponse<TypeConfig>, String> {
        self.real.transfer_leader(rpc).await
    }
}

fn is_paused(since_start: Duration) -> bool {
    (since_start.as_millis() / APPLY_PAUSE.as_millis()).is_multiple_of(2)
}

fn edit_records(entries: &mut [Entry], edit: impl Fn(&mut Vec<Record>)) {
    for entry in entries {
        if let EntryPayload::Normal(bytes) = &mut entry.payload
            && let Ok(mut batch) = Batch::decode(&bytes.0)
        {
            let before = batch.records.clone();
            edit(&mut batch.records);
            // Encoding may change the batch's level, which is not the bug.
            if batch.records != before {
                *bytes = BatchBytes(batch.encode().into());
            }
        }
    }
}

fn forget_request_ids(records: &mut [Record]) {
    for record in records {
        if let Record::Hold(hold) | Record::Restate(Live::Hold(hold)) = record {
            hold.request_id = None;
        }
    }
}

/// The task of [`Bug::FollowerExpires`].
pub(super) async fn keep_expiring(node: Arc<Node>) {
    let mut clock = OwnClock::default();
    loop {
        sleep(EXPIRE_EVERY).await;
        if Term::current(&node.raft).is_none() {
            clock.end_holds(&mut node.machine.lock().table, Instant::now());
        }
    }
}

/// For each hold, its deadline and the moment at which this node first saw that.
#[derive(Default)]
struct OwnClock(BTreeMap<Fence, (LeaseTime, Instant)>);

impl OwnClock {
    /// Ends the holds whose TTL has passed on this clock, without a log entry.
    fn end_holds(&mut self, table: &mut Table, now: Instant) {
        let (before, mut records) = (std::mem::take(&mut self.0), Vec::new());
        for &Hold { ref lock, fence, ttl, deadline, .. } in table.all_holds() {
            let since = before.get(&fence).filter(|(seen, _)| *seen == deadline).map_or(now, |(_, since)| *since);
            if ((now - since) * OWN_CLOCK_RATE).as_millis() >= u128::from(ttl.as_ms()) {
                records.push(Record::Drop { lock: lock.clone(), fence, reason: DropReason::Expired });
            }
            self.0.insert(fence, (deadline, since));
        }
        let (term, time) = (0, table.time());
        table.apply(0, term, Batch { term, time, records });
    }
}

#[cfg(test)]
mod tests {
    use lockstead_core::{Extent, LockKey, LockName, Metadata, Mode, RequestId, Token, Ttl, WallTime};

    use super::*;

    fn hold() -> Hold {
        Hold {
            lock: LockKey::in_default(&LockName::parse("a").unwrap()),
            fence: Fence(1),
            token: Token([1; 16]),
            owner: None,
            request_id: Some(RequestId::parse("0123456789abcdef").unwrap()),
            key: None,
            mode: Mode::Exclusive,
            ttl: Ttl::DEFAULT,
            deadline: LeaseTime(30_000),
            delay_ms: 0,
            acquired_at: WallTime(0),
            metadata: Metadata::default(),
            cooldown: None,
            done: false,
            waited_ms: 0,
            steps: None,
            use_number: 0,
            extent: Extent::default(),
        }
    }

    fn batch() -> Batch {
        Batch { term: 1, time: LeaseTime(0), records: vec![Record::Hold(hold())] }
    }

    #[test]
    fn a_fast_clock_ends_a_hold_at_half_its_ttl_unless_it_is_renewed() {
        let (mut table, mut clock, start) = (Table::default(), OwnClock::default(), Instant::now());
        let mut live_at = |table: &mut Table, ms| {
            clock.end_holds(table, start + Duration::from_millis(ms));
            table.live_records()
        };
        table.apply(1, 1, batch());
        assert_eq!(live_at(&mut table, 0), 1);
        assert_eq!(live_at(&mut table, 14_999), 1);
        let renewal = Record::Renew { fence: Fence(1), ttl: Ttl::DEFAULT, deadline: LeaseTime(45_000) };
        table.apply(2, 1, Batch { records: vec![renewal], ..batch() });
        assert_eq!(live_at(&mut table, 15_000), 1);
        assert_eq!(live_at(&mut table, 29_999), 1);
        assert_eq!(live_at(&mut table, 30_000), 0);
    }

    #[test]
    fn a_follower_applies_only_half_of_the_time() {
        let paused = [0, 299, 300, 599, 600].map(|ms| is_paused(Duration::from_millis(ms)));
        assert_eq!(paused, [true, true, false, false, true]);
    }

    #[test]
    fn request_ids_are_forgotten_and_nothing_else() {
        let mut records = batch().records;
        forget_request_ids(&mut records);
        assert_eq!(records, [Record::Hold(Hold { request_id: None, ..hold() })]);
    }
}
