//! `lockstead job`: the records of scheduled jobs.

mod list;
mod terminal;

use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};
use lockstead_client::api::{ChangeJobAnswer, JobBody, RunBody, rfc3339};
use lockstead_client::{CallError, Client, Reply};
use lockstead_core::units::in_words;
use serde_json::json;
use tokio::time::timeout;

use self::list::{ListArgs, list};
use crate::holders::blockers::LOOK_UP_TIME_MAX;
use crate::holders::labels::result_text;
use crate::holders::notes::pause_line;
use crate::options::{ApiArgs, client, duration, hint_at_name, hint_at_prefix, say_filtered, schedule};
use crate::output::{Exit, Failure, Reader, Screen, escaped, in_seconds, quoted, say, table};
use crate::runtime::{ask, block_on, print};

pub(crate) const AFTER_HELP: &str = "Examples:
  lockstead job list
  lockstead job list --prefix jobs/ --overdue --overdue-after 3h
  lockstead job list --overdue --failed          # exits with 1 if it finds one
  lockstead job show jobs/nightly
  lockstead job next '0 3 * * MON-FRI'
  lockstead job pause jobs/nightly --reason 'the database is being moved'
  lockstead job reset jobs/nightly               # lets this period run again
  lockstead job forget --prefix digest/";

const CHANGE_EXIT_CODES: &str = "\
Exit codes:
  0   done
  1   there is no such job
  69  no node answers, there is no quorum, or the outcome is unknown
  75  the job is running
  76  the job's latest run has a fencing token other than --fence";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum JobCommand {
    /// List the jobs with their last success, last failure and next run. On a terminal, overdue and failed jobs come
    /// first. If the output is piped, times are in UTC.
    List(ListArgs),
    /// Show one job. The exit code is 1 if there is no such job.
    Show(ShowArgs),
    /// Show the time zone and the next times of a cron expression. It needs no cluster.
    Next(NextArgs),
    /// Pause a job on all hosts. It doesn't become overdue meanwhile. A run that has begun goes on.
    Pause(PauseArgs),
    /// Resume a paused job. Runs that were due during the pause don't make the job overdue. Runs that it missed before
    /// the pause still do.
    Resume(ResumeArgs),
    /// Clear a job's last success, so that the run can be repeated.
    #[command(after_help = CHANGE_EXIT_CODES)]
    Reset(ChangeArgs),
    /// Delete a job's record. Use this for a job that is retired, or moves to another time zone.
    #[command(after_help = CHANGE_EXIT_CODES)]
    Forget(ForgetArgs),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct ShowArgs {
    /// The job's lock.
    name: String,
    #[command(flatten)]
    read: ReadArgs,
}

#[derive(Args, Clone, Debug)]
struct ReadArgs {
    /// How late a job must be to count as overdue. A job is overdue if it has not succeeded this long after a scheduled
    /// time [default: the job's own setting, or else the node's; without either, the time between scheduled runs, up to
    /// 6h].
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_overdue_after)]
    overdue_after: Option<Duration>,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct NextArgs {
    /// The cron expression, in quotes.
    #[arg(value_name = "CRON")]
    expression: String,
    /// Its time zone, such as Europe/Berlin [default: this machine's].
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// How many times to show.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    limit: u16,
    /// Print the zone, the times in UTC and the warnings as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct PauseArgs {
    /// The job's lock.
    name: String,
    /// The reason, in 1 to 256 bytes. Every host that tries to run the job sees it.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct ResumeArgs {
    /// The job's lock.
    name: String,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct ChangeArgs {
    /// The job's lock.
    name: String,
    /// Act only if the last start has this fencing token. `lockstead job show` prints the fencing token with which the
    /// job was last started [default: the token of the job's latest run].
    #[arg(long, value_name = "N")]
    fence: Option<u64>,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("jobs").required(true))]
pub(crate) struct ForgetArgs {
    /// The job's lock.
    #[arg(group = "jobs")]
    name: Option<String>,
    /// Forget all jobs whose names begin with this. Running jobs are kept. --json prints a line for each job.
    #[arg(long, group = "jobs", conflicts_with = "fence", value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Act only if the last start has this fencing token. `lockstead job show` prints the fencing token with which the
    /// job was last started [default: the token of the job's latest run].
    #[arg(long, value_name = "N")]
    fence: Option<u64>,
    #[command(flatten)]
    api: ApiArgs,
}

pub(crate) fn run(command: JobCommand) -> Result<Exit, Failure> {
    match command {
        JobCommand::List(args) => block_on(list(&args)),
        JobCommand::Show(args) => block_on(show(&args)),
        JobCommand::Next(args) => block_on(next(&args)),
        JobCommand::Pause(PauseArgs { name, reason, api }) => {
            block_on(set(&name, &api, async |client| client.pause_job(&name, &reason).await, "is paused"))
        }
        JobCommand::Resume(ResumeArgs { name, api }) => {
            block_on(set(&name, &api, async |client| client.resume_job(&name).await, "may run again"))
        }
        JobCommand::Reset(args) => block_on(async {
            change(&args, Client::reset_job, "is reset, and can run again").await?;
            look_for_obstacles(&client(&args.api.nodes)?, &args.name).await;
            Ok(Exit::Done)
        }),
        JobCommand::Forget(ForgetArgs { prefix: Some(prefix), api, .. }) => block_on(forget_all(&prefix, &api)),
        JobCommand::Forget(ForgetArgs { name, prefix: None, fence, api }) => {
            let args = ChangeArgs { name: name.unwrap_or_default(), fence, api };
            block_on(change(&args, Client::forget_job, "is forgotten"))
        }
    }
}

async fn next(args: &NextArgs) -> Result<Exit, Failure> {
    let timetable = schedule::timetable(&args.expression, args.zone.as_deref())?;
    let first = timetable.period_at(schedule::now()).map_err(Failure::usage)?.ends;
    let times = std::iter::successors(Some(first), |time| timetable.next_after(*time)).take(args.limit.into());
    let zone = timetable.schedule().zone.as_str();
    let text = if args.json {
        json!({"zone": zone, "times": times.map(rfc3339).collect::<Vec<_>>(), "warnings": timetable.warnings()})
            .to_string()
    } else {
        let rows = times.map(|at| [timetable.local_text(at), time(Some(&rfc3339(at)))]);
        table(&std::iter::once([format!("in {zone}"), "in UTC".to_owned()]).chain(rows).collect::<Vec<_>>())
    };
    print(text.as_bytes()).await.map(|()| Exit::Done)
}

/// Pauses or resumes a job.
async fn set(
    name: &str,
    api: &ApiArgs,
    call: impl AsyncFnOnce(&Client) -> Result<Reply<ChangeJobAnswer>, CallError>,
    outcome: &str,
) -> Result<Exit, Failure> {
    let client = client(&api.nodes)?;
    let reply = ask(api, call(&client)).await.inspect_err(|failure| {
        if failure.exit == Exit::UnknownJob {
            hint_at_name(name, "job list");
        }
    })?;
    say(&format!("the job {} {outcome}", quoted(&reply.outcome.name)));
    if let ChangeJobAnswer { first_excused: Some(first), last_excused: Some(last), .. } = &reply.outcome {
        let (first, last) = (in_seconds(first), in_seconds(last));
        let periods =
            if first == last { format!("period of {first}") } else { format!("periods from {first} to {last}") };
        say(&format!("the pause excuses the {periods}"));
    }
    look_for_obstacles(&client, name).await;
    if api.json {
        print(&reply.body).await?;
    }
    Ok(Exit::Done)
}

fn state(job: &JobBody) -> &'static str {
    match (job.overdue, job.running) {
        (true, true) => "overdue, running",
        (true, false) => "overdue",
        (false, true) if job.paused.is_some() => "paused, running",
        (false, false) if job.paused.is_some() => "paused",
        (false, true) => "running",
        (false, false) if is_declaration(&job.last_start) => "not run yet",
        (false, false) if job.failed => "failed",
        (false, false) => "ok",
    }
}

fn next_run(job: &JobBody) -> Option<&str> {
    job.next_period.as_deref().filter(|_| job.paused.is_none())
}

/// A timestamp from a response, without the fraction of a second.
fn time(time: Option<&str>) -> String {
    time.map_or_else(|| "-".to_owned(), in_seconds)
}

async fn show(args: &ShowArgs) -> Result<Exit, Failure> {
    let api = &args.read.api;
    let client = client(&api.nodes)?;
    let (job, raw) = read(&client, &args.name, args.read.overdue_after, api).await?;
    let text = Screen::of_stdout().map_or_else(|| description(&job), |screen| terminal::description(screen, &job));
    print(&if api.json { raw } else { text.into_bytes() }).await?;
    warn_of_obstacles(&job);
    Ok(Exit::Done)
}

/// Says what keeps a job from running, beside its own pause.
fn warn_of_obstacles(job: &JobBody) {
    if let Some(error) = &job.schedule_error {
        say(&format!("{} can't run until its hosts give another schedule: {}", quoted(&job.name), escaped(error)));
    }
    if let Some(pause) = &job.lock_paused {
        let (name, pause) = (quoted(&job.name), pause_line(pause, Reader::of_messages()));
        say(&format!("warning: the job {name} can't run, because its lock was {pause}. See `lockstead resume`"));
    }
}

/// As [`warn_of_obstacles`], after a change, if a node shows the job soon.
async fn look_for_obstacles(client: &Client, name: &str) {
    if let Ok(Ok(Reply { outcome: Some(job), .. })) = timeout(LOOK_UP_TIME_MAX, client.job(name, None)).await {
        warn_of_obstacles(&job);
    }
}

/// Reads a job, and returns it with its raw JSON. Fails if there is no such job.
async fn read(
    client: &Client,
    name: &str,
    overdue_after: Option<Duration>,
    api: &ApiArgs,
) -> Result<(JobBody, Vec<u8>), Failure> {
    let Reply { outcome, body, .. } = ask(api, client.job(name, overdue_after)).await?;
    if outcome.is_none() {
        hint_at_name(name, "job list");
        if api.json {
            print(&body).await?;
        }
    }
    let unknown = || Failure::new(Exit::UnknownJob, format!("there is no scheduled job {}", quoted(name)));
    Ok((outcome.ok_or_else(unknown)?, body.into()))
}

fn description(job: &JobBody) -> String {
    let rows = [
        ["job", &escaped(&job.name)],
        ["schedule", &escaped(&format!("{} ({})", job.schedule, job.zone))],
        ["state", state(job)],
        ["done period", &time(job.done_period.as_deref())],
        ["last start", &run_line(Some(&job.last_start).filter(|run| !is_declaration(run)))],
        ["last success", &run_line(job.last_success.as_ref())],
        ["last failure", &run_line(job.last_failure.as_ref())],
        ["next run", &time(next_run(job))],
        ["overdue from", &time(job.overdue_at.as_deref())],
    ];
    let failure = job.last_failure.as_ref().and_then(|run| Some(result_text(run.result.as_deref()?, run.exit_code)));
    let pause = job.paused.as_ref().map(|pause| {
        let by = pause.by.as_ref().map_or_default(|key| format!(" by {}", escaped(key)));
        format!("{}{by}: {}", time(Some(&pause.at)), quoted(&pause.reason))
    });
    let further = [("failed how", failure), ("overdue after", job.overdue_after_ms.map(in_words)), ("paused", pause)];
    let further = further.into_iter().filter_map(|(heading, text)| Some([heading.to_owned(), text?]));
    table(&rows.map(|row| row.map(str::to_owned)).into_iter().chain(further).collect::<Vec<_>>())
}

/// Whether a job's last start only stands for its declaration.
fn is_declaration(run: &RunBody) -> bool {
    run.result.as_deref() == Some("declared")
}

fn run_line(run: Option<&RunBody>) -> String {
    let Some(run) = run else { return time(None) };
    let host = run.host.as_ref().map_or_default(|host| format!(" on {}", escaped(host)));
    let took = run.duration_ms.map_or_default(|ms| format!(", took {}", in_words(ms)));
    format!("{}{host}{took}, period {}, fence {}", time(Some(&run.started_at)), time(Some(&run.period)), run.fence.0)
}

async fn change(
    ChangeArgs { name, fence, api }: &ChangeArgs,
    call: impl AsyncFn(&Client, &str, u64) -> Result<Reply<()>, CallError>,
    outcome: &str,
) -> Result<Exit, Failure> {
    let client = client(&api.nodes)?;
    let fence = match fence {
        Some(fence) => *fence,
        None => read(&client, name, None, api).await?.0.last_start.fence.0,
    };
    let reply = ask(api, call(&client, name, fence)).await?;
    say(&format!("the job {} {outcome}", quoted(name)));
    if api.json {
        print(&reply.body).await?;
    }
    Ok(Exit::Done)
}

/// Forgets the jobs of a prefix one by one. A job that runs, or has started since it was listed, is kept.
async fn forget_all(prefix: &str, api: &ApiArgs) -> Result<Exit, Failure> {
    let client = client(&api.nodes)?;
    let (mut forgotten, mut kept, mut after) = (0_u64, 0_u64, Some(String::new()));
    while let Some(last) = after {
        let page = ask(api, client.job_page(prefix, &last, None)).await?.outcome;
        if last.is_empty() && page.filtered {
            say_filtered();
        }
        for job in page.jobs {
            match ask(api, client.forget_job(&job.name, job.last_start.fence.0)).await {
                Ok(reply) if api.json => print(&reply.body).await?,
                // Somebody else may have forgotten it meanwhile.
                Ok(_) | Err(Failure { exit: Exit::UnknownJob, .. }) => {}
                Err(Failure { exit: Exit::Busy | Exit::Lost, .. }) => {
                    say(&format!("the job {} was kept: it is running, or has just run", quoted(&job.name)));
                    kept += 1;
                    continue;
                }
                Err(Failure { exit, message }) => {
                    return Err(Failure::new(exit, format!("{message}. Jobs forgotten until then: {forgotten}")));
                }
            }
            forgotten += 1;
        }
        after = page.next;
    }
    if forgotten + kept == 0 {
        hint_at_prefix(prefix);
        return Err(Failure::new(
            Exit::UnknownJob,
            format!("there is no job whose name begins with {}", quoted(prefix)),
        ));
    }
    say(&format!("forgot {forgotten} of {} jobs", forgotten + kept));
    Ok(if kept == 0 { Exit::Done } else { Exit::Busy })
}
