//! The routes that show, reset and forget scheduled jobs.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::routing::{get, post};
use lockstead_api::{
    ChangeJobAnswer, ChangeJobBody, ErrorCode, FORGET_JOB_PATH, JOB_PATH, JOBS_PATH, JobBody, JobPage, JobQuery,
    JobsQuery, LISTED_MAX, NewerCode, OVERDUE_AFTER_MS_MAX, RESET_JOB_PATH, Refusal,
};
use lockstead_core::jobs::{Job, JobAction};
use lockstead_core::{Caller, Op, Table, Target};
use serde_json::json;

use crate::gate::AuditObject;
use crate::http::access::Need;
use crate::http::body::read;
use crate::http::response::{self, HttpResult};
use crate::http::router::Routes;
use crate::http::state::Shared;
use crate::jobs::timetable::Timetable;
use crate::node::{Locks, Node};

/// The most jobs on a page. A job takes longer to show than a lock, because its periods have to be searched.
const PAGE_JOBS_MAX: usize = 128;

pub(super) fn add<N: Node>(routes: &mut Routes<N>) {
    let run = json!({
        "fence": 42, "period": "2026-11-29T02:00:00.000Z", "started_at": "2026-11-29T02:00:01.007Z",
        "duration_ms": 754_000, "host": "web-3",
    });
    let job = json!({
        "name": "jobs/nightly", "schedule": "0 3 * * *", "zone": "Europe/Berlin",
        "done_period": "2026-11-29T02:00:00.000Z", "last_start": run, "last_success": run, "last_failure": null,
        "running": false, "next_period": "2026-11-30T02:00:00.000Z", "overdue_at": "2026-11-30T08:00:00.000Z",
        "overdue": false,
    });
    let text = json!({"type": "string"});
    let limit = json!({"type": "integer", "minimum": 1, "maximum": LISTED_MAX, "default": 100});
    let after = "A job is overdue this long after a period began, in milliseconds. The default is the node's \
                 `--overdue-after`.";
    let after_ms = json!({"type": "integer", "minimum": 0, "maximum": OVERDUE_AFTER_MS_MAX});
    routes
        .add(Need::Key, Method::GET, JOB_PATH, "Say when a scheduled job last ran, and when it is due.", get(show::<N>))
        .needs_parameter(
            "query",
            "name",
            "The job's lock.",
            &json!({"type": "string", "minLength": 1, "maxLength": 1_024}),
        )
        .takes_parameter("query", "overdue_after_ms", after, &after_ms)
        .responds::<JobBody>(&job)
        .also_fails_with(&[NewerCode::UnknownJob])
        .fails_with(&[ErrorCode::InvalidName, ErrorCode::Overloaded]);
    routes
        .add(Need::Key, Method::GET, JOBS_PATH, "List the scheduled jobs, in the order of their names.", get(list::<N>))
        .takes_parameter("query", "prefix", "Only jobs whose names begin with this.", &text)
        .takes_parameter("query", "after", "Only jobs after this name: `next` of the page before.", &text)
        .takes_parameter("query", "limit", "The most jobs per page. Go on until `next` is null.", &limit)
        .takes_parameter("query", "overdue_after_ms", after, &after_ms)
        .responds::<JobPage>(&json!({"jobs": [job], "next": null}))
        .fails_with(&[ErrorCode::Overloaded]);
    for (path, action, about) in [
        (RESET_JOB_PATH, JobAction::Reset, "Clear the last successful period of a job, so that it can run again."),
        (FORGET_JOB_PATH, JobAction::Forget, "Delete the record of a job. Its next run makes a new one."),
    ] {
        let handler = move |shared, by, object, request| change::<N>(action, shared, by, object, request);
        routes
            .add(Need::Key, Method::POST, path, about, post(handler))
            .takes::<ChangeJobBody>(&json!({"name": "jobs/nightly", "fence": 42}))
            .responds::<ChangeJobAnswer>(&json!({"name": "jobs/nightly"}))
            .also_fails_with(&[
                NewerCode::UnknownJob,
                NewerCode::JobRunning,
                NewerCode::JobStarted,
                NewerCode::NeedsUpgrade,
            ])
            .fails_with(&[ErrorCode::InvalidName]);
    }
}

async fn show<N: Locks>(State(shared): State<Arc<Shared<N>>>, by: Extension<Caller>, request: Request) -> HttpResult {
    let JobQuery { lock, overdue_after, .. } = JobQuery::parse(request.uri().query().unwrap_or_default())?;
    let copy = |table: &Table| table.jobs().get(&lock).map(|job| (job.clone(), table.is_running(job)));
    let found = shared.read_table(&by, Target::Lock(lock.name()), copy).await?;
    let (job, is_running) = found.ok_or_else(|| Refusal::from(NewerCode::UnknownJob))?;
    Ok(response::ok(&shared.searches.run(&by, || shown(&shared, &job, is_running, overdue_after)).await?))
}

/// Lists jobs. The page is copied first, so that the table is not locked during the searches and the encoding.
async fn list<N: Locks>(State(shared): State<Arc<Shared<N>>>, by: Extension<Caller>, request: Request) -> HttpResult {
    let JobsQuery { page: query, overdue_after, .. } = JobsQuery::parse(request.uri().query().unwrap_or_default())?;
    shared.read_table(&by, Target::Prefix(&query.prefix), |_| ()).await?;
    let limit = query.limit.min(PAGE_JOBS_MAX);
    let copied: Vec<_> = shared.node.read_now(|table| {
        let jobs = table.jobs().list(&query.prefix, &query.after).take(limit + 1);
        jobs.map(|job| (Arc::clone(job), table.is_running(job))).collect()
    })?;
    let mut page = Vec::new();
    for (job, is_running) in copied.iter().take(limit) {
        page.push(shared.searches.run(&by, || shown(&shared, job, *is_running, overdue_after)).await?);
    }
    shared.pager.page(&by, || Ok(response::ok(&JobPage::new(page, copied.len() > limit)))).await
}

fn shown<N: Locks>(shared: &Shared<N>, job: &Job, is_running: bool, overdue_after: Option<Duration>) -> JobBody {
    let (timetable, now) = (Timetable::of(&job.schedule), shared.node.cluster_time());
    let after = overdue_after.or(shared.config.overdue_after);
    let next_period = timetable.as_ref().and_then(|timetable| timetable.next_after(now));
    JobBody::new(job, is_running, next_period, timetable.and_then(|timetable| timetable.overdue_at(job, after)), now)
}

async fn change<N: Locks>(
    action: JobAction,
    State(shared): State<Arc<Shared<N>>>,
    by: Extension<Caller>,
    object: Extension<AuditObject>,
    request: Request,
) -> HttpResult {
    let change = read(&shared.config, request, |body: ChangeJobBody| body.check(action)).await?;
    object.set(format!("job {:?} with fence {}", change.lock.name(), change.fence.0));
    shared.submit(by.0, change.lock.clone(), Op::Job(change)).await
}
