//! `lockstead job list`. The node decides which jobs are overdue or have failed.

use std::collections::BTreeMap;

use clap::Args;
use lockstead_client::api::{JOBS_PATH, JobBody, JobCounts, JobPage, LISTED_MAX};
use lockstead_client::{CallError, Client, Reply};
use serde_json::json;
use serde_json::value::RawValue;

use super::{ReadArgs, next_run, state, terminal, time, warn_of_obstacles};
use crate::options::{PrefixArgs, client, hint_at_prefix, say_filtered};
use crate::output::{Exit, Failure, Screen, escaped, fitted, quoted, raw_items, table, with_items};
use crate::runtime::{ask, print, print_json};

#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    prefix: PrefixArgs,
    /// Show only overdue jobs. The exit code is 1 if there is one.
    #[arg(long)]
    overdue: bool,
    /// Show only jobs whose last finished run failed, unless they are paused. The exit code is 1 if there is one. With
    /// --overdue, both kinds are shown.
    #[arg(long)]
    failed: bool,
    #[command(flatten)]
    read: ReadArgs,
}

impl ListArgs {
    fn wants_only_trouble(&self) -> bool {
        self.overdue || self.failed
    }

    fn shows(&self, job: &JobBody) -> bool {
        !self.wants_only_trouble() || (self.overdue && job.overdue) || (self.failed && job.failed)
    }
}

/// The jobs of all pages, by name.
#[derive(Default)]
struct Found {
    /// With `--json`, each has its raw JSON.
    jobs: BTreeMap<String, (JobBody, Option<Box<RawValue>>)>,
    /// Whether any job has the prefix, be it in trouble or not.
    has_any: bool,
    is_filtered: bool,
}

pub(super) async fn list(args: &ListArgs) -> Result<Exit, Failure> {
    let (api, prefix) = (&args.read.api, args.prefix.as_str());
    let client = client(&api.nodes)?;
    let found = ask(api, find(&client, args)).await?;
    if !found.has_any {
        hint_at_prefix(prefix);
    }
    if found.is_filtered {
        say_filtered();
    }
    let (jobs, raw): (Vec<_>, Vec<_>) = found.jobs.into_values().unzip();
    if api.json {
        let rest = if found.is_filtered { json!({"next": null, "filtered": true}) } else { json!({"next": null}) };
        print_json(&with_items("jobs", raw, rest)).await?;
    } else {
        print(description(args, &jobs).as_bytes()).await?;
    }
    jobs.iter().for_each(warn_of_obstacles);
    Ok(if args.wants_only_trouble() && !jobs.is_empty() { Exit::JobInTrouble } else { Exit::Done })
}

/// Asks the node for the jobs in trouble. It scans all jobs for each page of those, so if they fill more than one, it is
/// quicker to fetch all jobs.
async fn find(client: &Client, args: &ListArgs) -> Result<Found, CallError> {
    let mut found = Found::default();
    let filters = [args.failed.then_some(("failed", "true")), args.overdue.then_some(("state", "overdue"))];
    let mut needs_all = !args.wants_only_trouble();
    for filter in filters.into_iter().flatten() {
        needs_all |= found.add_page(client, args, filter).await?.is_some();
    }
    let mut after = needs_all.then(String::new);
    while let Some(last) = after {
        after = found.add_page(client, args, ("after", &last)).await?;
    }
    Ok(found)
}

impl Found {
    /// Adds the page that `field` of the query selects, and returns its `next`.
    async fn add_page(
        &mut self,
        client: &Client,
        args: &ListArgs,
        field: (&str, &str),
    ) -> Result<Option<String>, CallError> {
        let ReadArgs { overdue_after, api } = &args.read;
        let (limit, overdue_after) = (LISTED_MAX.to_string(), overdue_after.map(|it| it.as_millis().to_string()));
        let mut query = vec![("prefix", args.prefix.as_str()), ("limit", &limit), field];
        query.extend(overdue_after.as_deref().map(|ms| ("overdue_after_ms", ms)));
        let Reply { outcome: page, body, .. } = client.get_from::<JobPage>(JOBS_PATH, &query).await?;
        self.has_any |= !page.jobs.is_empty() || page.counts.is_some_and(|counts| counts != JobCounts::default());
        self.is_filtered |= page.filtered;
        let raw = if api.json { raw_items(&body, "jobs") } else { Vec::new() };
        for (at, job) in page.jobs.into_iter().enumerate().filter(|(_, job)| args.shows(job)) {
            self.jobs.insert(job.name.clone(), (job, raw.get(at).map(|raw| (*raw).to_owned())));
        }
        Ok(page.next)
    }
}

fn description(args: &ListArgs, jobs: &[JobBody]) -> String {
    let prefix = args.prefix.as_str();
    match jobs {
        [] if args.overdue && args.failed => "no job is overdue or has failed".to_owned(),
        [] if args.failed => "no job has failed".to_owned(),
        [] if args.overdue => "no job is overdue".to_owned(),
        [] if prefix.is_empty() => "no scheduled job has run yet".to_owned(),
        [] => fitted(&format!("there is no job whose name begins with {}", quoted(prefix))),
        jobs => Screen::of_stdout().map_or_else(|| overview(jobs), |screen| terminal::overview(screen, jobs)),
    }
}

fn overview(jobs: &[JobBody]) -> String {
    let headings = ["last success", "last failure", "next run", "state", "job"].map(str::to_owned);
    let rows = jobs.iter().map(|job| {
        let [success, failure] =
            [&job.last_success, &job.last_failure].map(|run| run.as_ref().map(|run| &*run.started_at));
        [time(success), time(failure), time(next_run(job)), state(job).to_owned(), escaped(&job.name)]
    });
    table(&std::iter::once(headings).chain(rows).collect::<Vec<_>>())
}
