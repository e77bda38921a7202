//! A deterministic simulator: real replicas, openraft included, in one thread on simulated time.
//!
//! A seed picks the configuration, the requests, the faults and every random choice of the nodes. So the same seed gives
//! the same run. The simulator knows true time and the committed log, and checks the promises of [`Rule`] against them.
//!
//! | module | job |
//! |---|---|
//! | `plan`, `script` | the configuration of a run, and its phases |
//! | `scenarios` | tests that say themselves what happens, under the same judge |
//! | `world` | machines, processes and the network |
//! | `workload`, `faults`, `incidents`, `operator` | what is done to the cluster |
//! | `programs` | callers of the real client, and their faults |
//! | `judge` | the checks |
//! | `trace`, `tally`, `report` | the record of a run |

mod dice;
mod faults;
mod incidents;
mod judge;
mod old_data;
mod operator;
mod plan;
mod programs;
mod report;
#[cfg(test)]
mod scenarios;
mod script;
mod tally;
mod trace;
mod workload;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use tokio::task::LocalSet;

use self::dice::Dice;
use self::plan::Plan;
pub use self::report::{Line, Report, Rule, Violation, replay_command};
pub use self::tally::Tally;
use self::world::{UNSEEDED, World, runtime, sleep_ms};

/// The seeds that are multiples of this run programs, which use the real client and the real HTTP server.
pub const PROGRAMS_EVERY: u64 = 4;

/// Checks that this build and its environment can run seeds.
///
/// # Errors
/// The reason why not, and what to do.
pub fn check_setup() -> Result<(), String> {
    if cfg!(tokio_unstable) { trace::further_targets().map(drop) } else { Err(UNSEEDED.to_owned()) }
}

/// Runs one seed until its end or its first violation. `bug` names a planted bug, or is empty.
#[must_use]
pub fn run(seed: u64, bug: &'static str) -> Report {
    let dice = Dice::new(seed);
    let plan = Plan::draw(&dice);
    let plan = if seed.is_multiple_of(PROGRAMS_EVERY) { plan.with_programs(&dice) } else { plan };
    play(seed, bug, plan, dice, script::play)
}

/// Runs a script until its end or the first violation.
fn play<F: Future<Output = ()> + 'static>(
    seed: u64,
    bug: &'static str,
    plan: Plan,
    dice: Dice,
    script: impl FnOnce(Rc<World>) -> F,
) -> Report {
    let shown_plan = plan.to_string();
    let (outside, tasks) = (runtime(&dice), LocalSet::new());
    trace::begin();
    let world = Rc::new(World::new(plan, dice, bug));
    let script = tasks.spawn_local(script(world.clone()));
    // The panic hook has recorded a panic as a violation.
    let _ = catch_unwind(AssertUnwindSafe(|| {
        while !script.is_finished() && !trace::has_failed() {
            world.step();
            tasks.block_on(&outside, sleep_ms(1));
        }
    }));
    let trace::Record { now_ms, lines, tally, violation, .. } = trace::end();
    Report { seed, bug, plan: shown_plan, simulated_ms: now_ms, trace: lines, tally, violation }
}
