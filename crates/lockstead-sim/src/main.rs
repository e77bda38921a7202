//! The command line of the simulator: one seed with its trace, or many seeds on all cores.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use clap::builder::PossibleValuesParser;
use lockstead_sim::{PROGRAMS_EVERY, Report, Tally, check_setup, replay_command, run};

/// With this many seeds or more, a rare path that none has reached is a failure.
const MANY_SEEDS: u64 = 200;
/// A run that takes this long has a task that never waits, so that simulated time stands still.
const STUCK_AFTER: Duration = Duration::from_mins(5);

/// Runs Lockstead's replicas on simulated time under faults. The same seed gives the same run.
///
/// Exits with 0 if all runs are clean, 1 after a violation or if 200 seeds miss a rare path, and 2 for wrong usage.
#[derive(Parser)]
struct Args {
    /// The first seed. The others count up from it [default: a random one]
    #[arg(long)]
    seed: Option<u64>,
    /// The number of seeds [default: 1 with --seed, else 200]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..), conflicts_with = "time")]
    seeds: Option<u64>,
    /// Keep starting new seeds for this long, such as 10m
    #[arg(long, value_parser = humantime::parse_duration)]
    time: Option<Duration>,
    /// Plant the bug of this name in every node
    #[arg(long, value_parser = PossibleValuesParser::new(lockstead_raft::sim::bugs()))]
    bug: Option<String>,
    /// Run only the seeds that use the real client: every fourth
    #[arg(long)]
    programs: bool,
    /// Print the full trace of each run when it ends
    #[arg(long)]
    trace: bool,
    /// Go on after a violation
    #[arg(long)]
    keep_going: bool,
    /// The number of runs at once [default: one per core]
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
}

#[derive(Default)]
struct Totals {
    seeds: u64,
    failures: u64,
    simulated_ms: u64,
    tally: Tally,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if let Err(why) = check_setup() {
        eprintln!("lockstead-sim: {why}");
        return ExitCode::from(2);
    }
    match run_all(&args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        // As if SIGPIPE had ended it.
        Err(why) if why.kind() == io::ErrorKind::BrokenPipe => ExitCode::from(141),
        Err(why) => {
            eprintln!("lockstead-sim: {why}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether all is well.
#[expect(clippy::disallowed_methods, reason = "the real time that the simulator takes")]
fn run_all(args: &Args) -> io::Result<bool> {
    let first = args.seed.unwrap_or_else(|| RandomState::new().hash_one(0) % 1_000_000_000_000);
    let step = if args.programs { PROGRAMS_EVERY } else { 1 };
    let first = first - first % step;
    let bug: &'static str = args.bug.clone().unwrap_or_default().leak();
    let seeds = args.seeds.unwrap_or(if args.seed.is_some() { 1 } else { MANY_SEEDS });
    let jobs = args.jobs.or(thread::available_parallelism().ok()).map_or(1, NonZeroUsize::get);
    let (start, mut out, (report_in, reports)) = (Instant::now(), io::stdout().lock(), mpsc::channel());
    let (mut running, mut totals) = (BTreeMap::new(), Totals::default());
    loop {
        let begun = totals.seeds + running.len() as u64;
        let has_more = begun == 0 || args.time.map_or(begun < seeds, |time| start.elapsed() < time);
        if has_more && running.len() < jobs && (totals.failures == 0 || args.keep_going) {
            let seed = first.wrapping_add(begun * step);
            running.insert(seed, Instant::now());
            spawn(seed, bug, report_in.clone())?;
            continue;
        }
        let Some((oldest, since)) = running.iter().min_by_key(|(_, since)| **since) else { break };
        match reports.recv_timeout(STUCK_AFTER.saturating_sub(since.elapsed())) {
            Ok(report) => {
                running.remove(&report.seed);
                totals.add(&report, args, &mut out)?;
            }
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                writeln!(out, "seed {oldest} does not end.\nReplay it: {}", replay_command(*oldest, bug))?;
                return Ok(false);
            }
        }
    }
    totals.print(first, args, start.elapsed(), &mut out)
}

fn spawn(seed: u64, bug: &'static str, report_in: Sender<Report>) -> io::Result<()> {
    thread::Builder::new().spawn(move || drop(report_in.send(run(seed, bug)))).map(drop)
}

impl Totals {
    fn add(&mut self, report: &Report, args: &Args, out: &mut impl io::Write) -> io::Result<()> {
        self.seeds += 1;
        self.simulated_ms += report.simulated_ms;
        self.tally.add(&report.tally);
        if args.trace {
            writeln!(out, "seed {}: {}", report.seed, report.plan)?;
            report.trace.iter().try_for_each(|line| writeln!(out, "{line}"))?;
        }
        if let Some(failure) = report.failure() {
            self.failures += 1;
            writeln!(out, "\n{failure}\n")?;
        }
        Ok(())
    }

    /// Prints the summary, and returns whether all is well.
    fn print(&self, first: u64, args: &Args, took: Duration, out: &mut impl io::Write) -> io::Result<bool> {
        let Self { seeds, failures, simulated_ms, tally } = self;
        let in_words = |seconds| humantime::format_duration(Duration::from_secs(seconds));
        let (simulated, took) = (in_words(simulated_ms / 1_000), in_words(took.as_secs()));
        writeln!(out, "{tally}seeds: {seeds}, from {first} on. Simulated: {simulated}, in {took}. Failed: {failures}")?;
        let unreached = if *seeds >= MANY_SEEDS && !args.programs { tally.unreached() } else { Vec::new() };
        if !unreached.is_empty() {
            writeln!(out, "No seed has reached: {}", unreached.join(", "))?;
        }
        Ok(*failures == 0 && unreached.is_empty())
    }
}
