//! The machine of a program that uses the real client, and that program's process.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::BoxFuture;
use lockstead_raft::sim::{Clock as _, Network as _};
use lockstead_sim_client as client;
use tokio::runtime::Runtime;

use super::machine::{Clocks, Freeze};
use super::net::Card;
use super::process::{run_for, runtime};
use crate::dice::Dice;
use crate::judge::SharedJudge;

pub(crate) struct ProgramMachine {
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) freeze: Option<Freeze>,
    pub(super) process: Option<Program>,
}

pub(super) struct Program {
    /// `None` only while this is dropped.
    runtime: Option<Runtime>,
    /// The machine's monotonic time that the runtime's clock has reached.
    clock_ms: u64,
    context: Rc<client::Process>,
}

/// The machine, as the client sees it.
struct Devices {
    clocks: Arc<Clocks>,
    dice: Dice,
    card: Card,
}

impl ProgramMachine {
    pub(super) fn new(rate: u64) -> Self {
        Self { clocks: Arc::new(Clocks::new(rate)), freeze: None, process: None }
    }

    pub(super) fn start(&mut self, card: Card, dice: &Dice, main: BoxFuture<'static, ()>) {
        let devices = Devices { clocks: self.clocks.clone(), dice: dice.fork(), card };
        let runtime = runtime(dice);
        runtime.spawn(main);
        let context = client::Process::new(Arc::new(devices));
        self.process = Some(Program { runtime: Some(runtime), clock_ms: self.clocks.monotonic_ms(), context });
    }

    /// Lets one millisecond of true time pass. The judge asks the guards even while the program is frozen, because it
    /// may wake at any moment.
    pub(super) fn step(&mut self, number: usize, judge: &SharedJudge) {
        self.clocks.step(self.freeze);
        let Some(Program { runtime: Some(runtime), clock_ms, context }) = &mut self.process else { return };
        context.enter(|| {
            if self.freeze.is_none() {
                let now_ms = self.clocks.monotonic_ms();
                run_for(runtime, now_ms - std::mem::replace(clock_ms, now_ms));
            }
            judge.lock().look_at_program(number, self.clocks.rate.load(Relaxed), self.freeze);
        });
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.context.enter(|| self.runtime = None);
    }
}

impl client::Machine for Devices {
    fn read_clocks(&self) -> [Duration; 3] {
        let clocks = self.clocks.elapsed();
        [clocks.boottime_us, self.clocks.monotonic_us(), clocks.monotonic_raw_us].map(Duration::from_micros)
    }

    fn random(&self) -> u64 {
        self.dice.within(0..=u64::MAX)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn client::Socket>>> {
        Box::pin(async move { Ok(Box::new(self.card.connect(address).await?) as Box<dyn client::Socket>) })
    }
}
