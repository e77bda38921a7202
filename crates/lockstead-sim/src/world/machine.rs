//! A machine: its clocks, its disk, and the node that is installed on it.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use lockstead_core::{NodeId, WallTime};
use lockstead_raft::sim::{Clock, ClockPair, MemoryDisk, StallPoint, Syncs};
use lockstead_raft::{JoinAs, NewLineage};

use super::process::Process;
use super::{machine_of, sleep_ms};
use crate::dice::Dice;
use crate::plan::Plan;

/// The true wall clock at the start of a run, in milliseconds. It lies in 2001, far from the real one.
pub(crate) const EPOCH_MS: u64 = 1_000_000_000_000;

pub(crate) struct Machine {
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) pace: Arc<Pace>,
    pub(crate) disk: MemoryDisk,
    /// The backup file that the operator has put here, or nothing.
    pub(crate) backup: Vec<u8>,
    pub(crate) node: Option<Node>,
    pub(crate) process: Option<Process>,
    pub(crate) freeze: Option<Freeze>,
    /// A stall that happens once, with its length in milliseconds.
    pub(crate) next_stall: Arc<Mutex<Option<(StallPoint, u64)>>>,
    /// A fault or the operator is starting or stopping the process, so nobody else may.
    pub(crate) is_taken: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) start: Start,
    /// Its peer port. Its API has the next one.
    pub(crate) port: u16,
    /// The node was wiped, or is being removed or moved, so it may stop by itself.
    pub(crate) is_leaving: bool,
}

/// The way of a node into the cluster.
#[derive(Clone, Copy)]
pub(crate) enum Start {
    Found {
        founders: u64,
    },
    FoundAtLevelOne,
    Join(JoinAs),
    /// From the machine's backup.
    Restore(NewLineage),
    /// From the data that the node has of a lost cluster.
    Recover(NewLineage),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freeze {
    /// As SIGSTOP: all clocks go on, and the timers that were missed fire at once afterwards.
    Stopped,
    /// As a suspend: only `CLOCK_BOOTTIME` and the wall clock go on.
    Suspended,
}

/// The clocks of a machine. NTP slews all but `CLOCK_MONOTONIC_RAW`. Here it spares the wall clock too, whose error is a
/// fault of its own.
#[derive(Default)]
pub(crate) struct Clocks {
    /// The nanoseconds that the hardware counts in one true millisecond.
    pub(crate) rate: AtomicU64,
    /// The nanoseconds that NTP adds in one true millisecond.
    pub(crate) slew: AtomicI64,
    /// The hardware's count.
    since_boot_ns: AtomicU64,
    /// The part of that count outside suspends.
    awake_ns: AtomicU64,
    /// The sum of what NTP has added.
    slewed_ns: AtomicI64,
    pub(crate) wall_error_ms: AtomicI64,
}

/// The speed of a machine's disk.
#[derive(Debug)]
pub(crate) struct Pace {
    dice: Dice,
    usual_ms: u64,
    /// The time that faults add to each sync.
    pub(crate) extra_ms: AtomicU64,
    /// The faults that let no sync end while they last.
    pub(crate) hangs: Arc<AtomicU64>,
}

impl Node {
    pub(crate) fn new(id: NodeId, start: Start) -> Self {
        Self { id, start, port: 7_400, is_leaving: false }
    }

    pub(crate) fn peer_address(self) -> String {
        format!("m{}:{}", machine_of(self.id), self.port)
    }

    pub(crate) fn api_address(self) -> String {
        format!("m{}:{}", machine_of(self.id), self.port + 1)
    }
}

impl Machine {
    pub(crate) fn new(plan: &Plan, dice: &Dice) -> Self {
        let clocks = Arc::new(Clocks::new(plan.clock_rate(dice)));
        let (extra_ms, hangs) = Default::default();
        let pace = Arc::new(Pace { dice: dice.fork(), usual_ms: plan.sync_ms, extra_ms, hangs });
        let disk = MemoryDisk::new(pace.clone());
        Self {
            clocks,
            pace,
            disk,
            backup: Vec::new(),
            node: None,
            process: None,
            freeze: None,
            next_stall: Arc::default(),
            is_taken: false,
        }
    }

    /// Lets one millisecond of true time pass.
    pub(crate) fn step(&mut self) {
        self.clocks.step(self.freeze);
        if let (Some(process), None) = (&mut self.process, self.freeze) {
            process.run_until(self.clocks.monotonic_ms());
        }
    }

    pub(crate) fn wipe(&mut self) {
        self.disk = MemoryDisk::new(self.pace.clone());
    }
}

impl Clocks {
    pub(super) fn new(rate: u64) -> Self {
        Self { rate: rate.into(), ..Self::default() }
    }

    /// Lets one millisecond of true time pass.
    pub(super) fn step(&self, freeze: Option<Freeze>) {
        self.since_boot_ns.fetch_add(self.rate.load(Relaxed), Relaxed);
        if freeze != Some(Freeze::Suspended) {
            self.awake_ns.fetch_add(self.rate.load(Relaxed), Relaxed);
            self.slewed_ns.fetch_add(self.slew.load(Relaxed), Relaxed);
        }
    }

    /// `CLOCK_MONOTONIC`, by which timers run.
    pub(super) fn monotonic_ms(&self) -> u64 {
        self.monotonic_us() / 1_000
    }

    pub(super) fn monotonic_us(&self) -> u64 {
        self.with_slew(&self.awake_ns) / 1_000
    }

    fn with_slew(&self, count_ns: &AtomicU64) -> u64 {
        count_ns.load(Relaxed).saturating_add_signed(self.slewed_ns.load(Relaxed))
    }
}

impl Clock for Clocks {
    fn elapsed(&self) -> ClockPair {
        let boottime_us = self.with_slew(&self.since_boot_ns) / 1_000;
        ClockPair { boottime_us, monotonic_raw_us: self.awake_ns.load(Relaxed) / 1_000 }
    }

    fn wall(&self) -> WallTime {
        let right = EPOCH_MS + self.since_boot_ns.load(Relaxed) / 1_000_000;
        WallTime(right.saturating_add_signed(self.wall_error_ms.load(Relaxed)))
    }
}

impl Syncs for Pace {
    fn sync(&self) -> BoxFuture<'static, ()> {
        let length_ms = self.dice.within(self.usual_ms..=2 * self.usual_ms) + self.extra_ms.load(Relaxed);
        let hangs = self.hangs.clone();
        Box::pin(async move {
            sleep_ms(length_ms).await;
            while hangs.load(Relaxed) > 0 {
                sleep_ms(10).await;
            }
        })
    }
}
