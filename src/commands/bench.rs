//! `lockstead bench`: a cluster's throughput and latency, as its clients see them.

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use clap::{Args, ValueEnum};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use lockstead_bench::{Measured, Operation};
use lockstead_client::api::Secret;
use lockstead_client::{Acquire, AcquireTerms, Claim, Client, Freshness, Renew, Wait};
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::holders::{labels, refused_line};
use crate::options::{Nodes, TermsArgs, client};
use crate::output::{Exit, Failure, fitted, say};
use crate::runtime::{block_on, print, until_signal};

pub(crate) const AFTER_HELP: &str = "\
The clients run in this one process. To find the limit of a large cluster, run `lockstead bench` on several machines.

Examples:
  lockstead bench
  lockstead bench hand-over --clients 64 --seconds 30";

/// The TTL of the locks that are held during the whole run. For locks that nobody renews, the run's length is added.
const HOLD_TTL: Duration = Duration::from_mins(1);
/// The number of shared holds that the `share` workload keeps during the whole run.
const READERS: usize = 10_000;
/// The number of concurrent requests that take the holds before the run, and release them after it.
const AT_ONCE: usize = 64;
const BAR_WIDTH: u64 = 40;

#[derive(Args, Clone, Debug)]
pub(crate) struct BenchArgs {
    /// The workload.
    #[arg(value_enum, default_value_t = Workload::Acquire)]
    workload: Workload,
    /// The number of clients.
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    clients: u16,
    /// How long to measure, in seconds.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Let all callers share one client. That client batches concurrent calls into one request.
    #[arg(long)]
    combined: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: Nodes,
}

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Workload {
    /// Each client takes and releases a lock of its own.
    Acquire,
    /// All clients wait for the same lock, and release it when they have it.
    HandOver,
    /// Each client renews a lock that it holds.
    Renew,
    /// All clients ask for a lock that somebody else holds.
    Refuse,
    /// All clients take and release a shared lock that has 10,000 other holders.
    Share,
}

/// Runs the benchmark and prints the results.
pub(crate) fn run(args: &BenchArgs) -> Result<Exit, Failure> {
    block_on(async {
        let measured = until_signal(measure(args)).await?;
        if measured.latencies.is_empty() {
            let why = measured.why.unwrap_or_else(|| "nothing was done in time".to_owned());
            return Err(Failure::new(Exit::Unavailable, why));
        }
        if let Some(why) = &measured.why {
            say(&format!("{} failed. The last error: {why}", measured.failed));
        }
        let report = Report(measured);
        let text = if args.json { report.as_json(args) } else { fitted(&report.description(args)) };
        print(text.as_bytes()).await?;
        Ok(Exit::Done)
    })
}

async fn take(client: &Client, acquire: &Acquire, terms: &AcquireTerms) -> Result<Secret, String> {
    let reply = client.acquire_with(acquire, terms).await.map_err(|error| error.to_string())?;
    reply
        .outcome
        .map(|granted| granted.token())
        .map_err(|refused| refused_line(&acquire.name, &TermsArgs::default(), &refused))
}

async fn measure(args: &BenchArgs) -> Result<Measured, Failure> {
    let (clients, length) = (0..args.clients, Duration::from_secs(args.seconds));
    let host = rustix::system::uname();
    let base = format!("lockstead-bench/{}/{}", host.nodename().to_string_lossy(), std::process::id());
    // Each grant and each renewal logs its labels, so the benchmark sends those that programs send.
    let metadata = labels::of_the_caller(Vec::new());
    let common = || Acquire { name: base.clone(), metadata: metadata.clone(), ..Acquire::default() };
    let own = |number| Acquire { name: format!("{base}/{number}"), ..common() };
    let mut terms = AcquireTerms::default();
    terms.shared = args.workload == Workload::Share;
    // These holds are taken before the run, and kept until its end.
    let holds: Vec<_> = match args.workload {
        Workload::Acquire | Workload::HandOver => Vec::new(),
        Workload::Renew => clients.clone().map(|number| Acquire { ttl: Some(HOLD_TTL), ..own(number) }).collect(),
        Workload::Refuse => vec![Acquire { ttl: Some(length + HOLD_TTL), ..common() }],
        Workload::Share => vec![Acquire { ttl: Some(length + HOLD_TTL), ..common() }; READERS],
    };
    let holder = client(&args.nodes)?;
    // This request fails early if no node answers, so that the error is reported once and not by every client.
    holder.lock_state(&own(0).name, Freshness::Linearizable).await?;
    let taken = stream::iter(&holds).map(|hold| take(&holder, hold, &terms)).buffered(AT_ONCE);
    let tokens: Vec<_> = taken.try_collect().await.map_err(|why| Failure::new(Exit::Unavailable, why))?;
    let operations = clients.map(|number| match args.workload {
        Workload::Acquire => Operation::Cycle(own(number), terms.clone()),
        Workload::Share => Operation::Cycle(common(), terms.clone()),
        Workload::HandOver => Operation::Cycle(Acquire { wait: Wait::UpTo(length), ..common() }, terms.clone()),
        Workload::Renew => {
            let (name, claim) = (own(number).name, Claim::Token(tokens[usize::from(number)].clone()));
            Operation::Renew(Renew { name, claim, ttl: None, done: false })
        }
        Workload::Refuse => Operation::Refusal(common()),
    });
    // The connections of `holder` belong to this thread, so the callers must not share them.
    let combined = client(&args.nodes)?;
    let caller = |operation| Ok((if args.combined { combined.clone() } else { client(&args.nodes)? }, operation));
    let callers = operations.map(caller).collect::<Result<_, Failure>>()?;
    let measured = spawn_blocking(move || lockstead_bench::measure(callers, length, show_rate)).await;
    let measured = measured.map_err(io::Error::other).flatten().map_err(|error| Failure::new(Exit::Internal, error))?;
    // A hold that can't be released expires with its TTL.
    let releases = stream::iter(holds.iter().zip(tokens)).map(|(hold, token)| holder.release(&hold.name, token));
    releases.buffer_unordered(AT_ONCE).count().await;
    Ok(measured)
}

fn show_rate(per_second: u64) {
    if io::stderr().is_terminal() {
        say(&format!("{per_second} per second"));
    }
}

/// The results, as they are printed.
struct Report(Measured);

impl Report {
    fn per_second(&self) -> f64 {
        f64::from(u32::try_from(self.0.latencies.len()).unwrap_or(u32::MAX)) / self.0.elapsed.as_secs_f64()
    }

    /// A percentile of the latency, in milliseconds.
    fn percentile_ms(&self, percent: u8) -> f64 {
        Duration::from_micros(self.0.latencies.value_at_percentile(percent.into())).as_secs_f64() * 1_000.0
    }

    fn as_json(&self, args: &BenchArgs) -> String {
        json!({
            "workload": args.workload.to_possible_value().map(|workload| workload.get_name().to_owned()),
            "clients": args.clients,
            "combined": args.combined,
            "seconds": self.0.elapsed.as_secs_f64(),
            "operations": self.0.latencies.len(),
            "failed": self.0.failed,
            "per_second": self.per_second(),
            "ms": {"median": self.percentile_ms(50), "p99": self.percentile_ms(99), "longest": self.percentile_ms(100)},
        })
        .to_string()
    }

    fn description(&self, args: &BenchArgs) -> String {
        let workload = args.workload.to_possible_value();
        let about = workload.and_then(|workload| workload.get_help().map(ToString::to_string)).unwrap_or_default();
        let combined = if args.combined { " with combined calls" } else { "" };
        let mut text = format!(
            "{about}: {} clients{combined} for {} s\n{:.0} per second. Latency: p50 {:.1} ms, p99 {:.1} ms, max {:.1} ms\n",
            args.clients,
            args.seconds,
            self.per_second(),
            self.percentile_ms(50),
            self.percentile_ms(99),
            self.percentile_ms(100),
        );
        let rows = self.histogram();
        let most = rows.iter().map(|(_, count)| *count).max().unwrap_or(1);
        for (up_to_ms, count) in rows {
            let bar = "█".repeat(usize::try_from((count * BAR_WIDTH).div_ceil(most)).unwrap_or(0));
            // Writing to a String does not fail.
            let _infallible = write!(text, "\nup to {up_to_ms:>6} ms {count:>9} {bar}");
        }
        text
    }

    /// The number of operations in each latency bucket. The buckets end at 1, 2, 4, … milliseconds.
    fn histogram(&self) -> Vec<(u64, u64)> {
        let rows = self.0.latencies.iter_log(1_000, 2.0);
        let rows = rows.map(|row| (row.value_iterated_to().div_ceil(1_000), row.count_since_last_iteration()));
        rows.skip_while(|(_, count)| *count == 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_measured_is_summed_up() {
        let mut measured = Measured { elapsed: Duration::from_secs(2), ..Measured::default() };
        for us in [3_000, 5_000, 3_000, 40_000, 3_990] {
            measured.latencies.record(us).unwrap();
        }
        let measured = Report(measured);
        assert!((measured.per_second() - 2.5).abs() < 1e-9);
        assert_eq!(
            [50, 99, 100].map(|percent| format!("{:.1}", measured.percentile_ms(percent))),
            ["4.0", "40.0", "40.0"]
        );
        assert_eq!(measured.histogram(), [(4, 3), (8, 1), (16, 0), (32, 0), (64, 1)]);
    }
}
