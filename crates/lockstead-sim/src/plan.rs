//! The configuration of a run, which its seed picks.
//!
//! Each run leaves some faults and some kinds of request out. A fault that is always on can hide what only shows
//! without it (Groce et al., "Swarm Testing", 2012).

use std::collections::BTreeMap;
use std::fmt;

use lockstead_core::NodeId;
use lockstead_raft::ReplicaConfig;

use crate::dice::Dice;
use crate::faults::Fault;
use crate::workload::Kind;
use crate::world::{api_address, peer_address};

/// A machine's number is the last digit of its nodes' ids, so there are at most nine.
const SPARE_MACHINES: usize = 2;
/// The most by which a clock runs fast or slow, in parts per million. Any two clocks are less than 1 % apart.
pub(crate) const DRIFT_PPM_MAX: u64 = 4_950;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    pub(crate) starts_at_level_one: bool,
    /// Clocks run at different rates.
    pub(crate) drifts: bool,
    /// The operator changes the membership, and wipes nodes.
    pub(crate) changes_members: bool,
    /// The usual time of a packet from one node to another.
    pub(crate) latency_ms: u64,
    pub(crate) sync_ms: u64,
    /// The length of the phase with random faults.
    pub(crate) storm_ms: u64,
    /// The longest pause between the beginnings of two faults.
    pub(crate) fault_gap_ms: u64,
    pub(crate) faults: Vec<Fault>,
    pub(crate) kinds: Vec<Kind>,
    pub(crate) clients: u64,
    pub(crate) locks: u64,
    /// The share of holds that are left to expire. A large one makes waits long.
    pub(crate) abandoned_percent: u64,
    pub(crate) election_ms: u64,
    pub(crate) locks_max: u64,
    pub(crate) jobs_max: u64,
    tick_ms: u64,
    snapshot_entries: u64,
    snapshot_bytes: u64,
    tail_bytes_max: u64,
}

impl Plan {
    pub(crate) fn draw(dice: &Dice) -> Self {
        Self {
            nodes: dice.pick(&[1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7]),
            starts_at_level_one: dice.percent(20),
            drifts: dice.percent(60),
            changes_members: dice.percent(50),
            latency_ms: dice.pick(&[1, 1, 1, 2, 5, 15, 40]),
            sync_ms: dice.pick(&[1, 1, 3, 10]),
            storm_ms: dice.within(15_000..=45_000),
            fault_gap_ms: dice.pick(&[1_000, 2_500, 6_000]),
            faults: dice.some_of(&Fault::ALL, 50),
            kinds: dice.some_of(&Kind::ALL, 60),
            clients: dice.within(3..=8),
            locks: dice.within(1..=5),
            abandoned_percent: dice.pick(&[5, 15, 60]),
            election_ms: dice.pick(&[150, 300, 300, 300, 1_000]),
            locks_max: dice.pick(&[5, 1_000_000, 1_000_000, 1_000_000]),
            jobs_max: dice.pick(&[1, 10_000, 10_000]),
            tick_ms: dice.pick(&[100, 250, 250]),
            snapshot_entries: dice.pick(&[8, 64, 100_000]),
            snapshot_bytes: dice.pick(&[1 << 10, 16 << 10, 4 << 20]),
            tail_bytes_max: dice.pick(&[1 << 10, 8 << 10, 64 << 20]),
        }
    }

    pub(crate) fn machines(&self) -> usize {
        self.nodes + SPARE_MACHINES
    }

    /// The rate of a new clock: its microseconds in one true second.
    pub(crate) fn clock_rate(&self, dice: &Dice) -> u64 {
        let spread = 2 * DRIFT_PPM_MAX;
        let above_slowest = if self.drifts { dice.pick(&[0, spread, dice.within(0..=spread)]) } else { DRIFT_PPM_MAX };
        1_000_000 - DRIFT_PPM_MAX + above_slowest
    }

    pub(crate) fn config(&self, id: NodeId) -> ReplicaConfig {
        ReplicaConfig {
            node_id: Some(id),
            data_dir: "data".into(),
            advertise_peer: peer_address(id),
            advertise_api: api_address(id),
            peer_routes: BTreeMap::new(),
            election_ms: self.election_ms,
            tick_ms: self.tick_ms,
            locks_max: self.locks_max,
            bytes_max: 1 << 30,
            jobs_max: self.jobs_max,
            snapshot_entries: self.snapshot_entries,
            snapshot_bytes: self.snapshot_bytes,
            snapshot_age_ms: 600_000,
            tail_bytes_max: self.tail_bytes_max,
            history_bytes: 16 << 10,
            logged_prefixes: Vec::new(),
            tls: None,
            replaces_lost: false,
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, latency_ms, sync_ms, election_ms, snapshot_entries, faults, kinds, .. } = self;
        write!(f, "{nodes} nodes, latency {latency_ms} ms, syncs {sync_ms} ms, --election-ms {election_ms}")?;
        write!(f, ", --snapshot-entries {snapshot_entries}{}", if self.drifts { ", drifting clocks" } else { "" })?;
        write!(f, "\nfaults: {faults:?}\nrequests: {kinds:?}")
    }
}
