//! The routes that show, declare and change scheduled jobs.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::routing::{get, post};
use lockstead_api::{
    ChangeJobAnswer, ChangeJobBody, DECLARE_JOB_PATH, DeclareJobAnswer, DeclareJobBody, ErrorCode, FORGET_JOB_PATH,
    JOB_PATH, JOBS_PATH, JobBody, JobPage, JobQuery, JobsQuery, LISTED_MAX, NewerCode, OVERDUE_AFTER_MS_MAX,
    PAUSE_JOB_PATH, PauseJobBody, RESET_JOB_PATH, RESUME_JOB_PATH, Refusal, ResumeJobBody,
};
use lockstead_core::jobs::{Job, JobAction, JobSetting};
use lockstead_core::{Caller, LockKey, Op, Outcome, Table, Target};
use lockstead_raft::Reply;
use serde_json::json;

use crate::gate::AuditObject;
use crate::http::access::Need;
use crate::http::body::read;
use crate::http::response::{self, HttpResult};
use crate::http::router::Routes;
use crate::http::scheduled::Scheduled;
use crate::http::state::Shared;
use crate::jobs::timetable::Timetable;
use crate::node::{Locks, Node, READ_TIME_MAX};
use crate::outcome::RequestEcho;

/// The most jobs on a page. A job takes longer to show than a lock, because its periods have to be searched.
const PAGE_JOBS_MAX: usize = 128;

pub(super) fn add<N: Node>(routes: &mut Routes<N>) {
    let run = json!({
        "fence": 42, "period": "2026-11-29T02:00:00.000Z", "started_at": "2026-11-29T02:00:01.007Z",
        "duration_ms": 754_000, "host": "web-3", "result": "done",
    });
    let job = json!({
        "name": "jobs/nightly", "schedule": "0 3 * * *", "zone": "Europe/Berlin",
        "done_period": "2026-11-29T02:00:00.000Z", "last_start": run, "last_success": run, "last_failure": null,
        "running": false, "next_period": "2026-11-30T02:00:00.000Z", "overdue_at": "2026-11-30T08:00:00.000Z",
        "overdue": false, "overdue_after_ms": null, "paused": null,
    });
    let text = json!({"type": "string"});
    let limit = json!({"type": "integer", "minimum": 1, "maximum": LISTED_MAX, "default": 100});
    let after = "A job is overdue this long after a period began, in milliseconds. The default is the job's own \
                 setting, or else the node's `--overdue-after`.";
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
    add_settings(routes);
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

fn add_settings<N: Node>(routes: &mut Routes<N>) {
    let about = "Make a job known before it runs, so that it becomes overdue if it never does. A new schedule counts from \
                 now on. It is safe to repeat.";
    routes
        .add(Need::Key, Method::POST, DECLARE_JOB_PATH, about, post(declare::<N>))
        .takes::<DeclareJobBody>(&json!({"name": "jobs/nightly", "schedule": "0 3 * * *", "zone": "Europe/Berlin"}))
        .responds::<DeclareJobAnswer>(
            &json!({"name": "jobs/nightly", "zone": "Europe/Berlin", "next_period": "2026-11-30T02:00:00.000Z"}),
        )
        .also_fails_with(&[NewerCode::OtherZone, NewerCode::NeedsUpgrade])
        .fails_with(&[ErrorCode::InvalidName, ErrorCode::LimitExceeded, ErrorCode::Overloaded]);
    let about = "Pause a job: no run begins, and it is not overdue. A run that has begun goes on.";
    routes
        .add(Need::Key, Method::POST, PAUSE_JOB_PATH, about, post(pause::<N>))
        .takes::<PauseJobBody>(&json!({"name": "jobs/nightly", "reason": "the database is being moved"}))
        .responds::<ChangeJobAnswer>(&json!({"name": "jobs/nightly"}))
        .also_fails_with(&[NewerCode::UnknownJob, NewerCode::NeedsUpgrade])
        .fails_with(&[ErrorCode::InvalidName, ErrorCode::LimitExceeded]);
    let about = "End the pause of a job. The periods that began during the pause don't make it overdue.";
    routes
        .add(Need::Key, Method::POST, RESUME_JOB_PATH, about, post(resume::<N>))
        .takes::<ResumeJobBody>(&json!({"name": "jobs/nightly"}))
        .responds::<ChangeJobAnswer>(&json!({"name": "jobs/nightly"}))
        .also_fails_with(&[NewerCode::UnknownJob, NewerCode::NeedsUpgrade])
        .fails_with(&[ErrorCode::InvalidName]);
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
    let after = overdue_after.or(job.notes.overdue_after_ms.map(Duration::from_millis)).or(shared.config.overdue_after);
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

async fn declare<N: Locks>(
    State(shared): State<Arc<Shared<N>>>,
    by: Extension<Caller>,
    request: Request,
) -> HttpResult {
    let (lock, body) = read(&shared.config, request, |body: DeclareJobBody| Ok((body.check()?, body))).await?;
    let (reply, run) = Box::pin(Scheduled::declare(&shared, by.0, &lock, body)).await?;
    if reply.outcome != Outcome::JobChanged {
        return setting_decided(&lock, reply);
    }
    let zone = run.due.schedule.zone.as_str();
    Ok(response::ok(&DeclareJobAnswer::new(lock.name(), zone, run.period.ends, run.warnings)))
}

async fn pause<N: Locks>(
    State(shared): State<Arc<Shared<N>>>,
    by: Extension<Caller>,
    object: Extension<AuditObject>,
    request: Request,
) -> HttpResult {
    let (lock, setting) = read(&shared.config, request, PauseJobBody::check).await?;
    if let JobSetting::Pause(reason) = &setting {
        object.set(format!("job {:?}: {:?}", lock.name(), reason.as_str()));
    }
    setting_decided(&lock, shared.node.submit(by.0, Op::SetJob(lock.clone(), setting), READ_TIME_MAX).await?)
}

async fn resume<N: Locks>(
    State(shared): State<Arc<Shared<N>>>,
    by: Extension<Caller>,
    object: Extension<AuditObject>,
    request: Request,
) -> HttpResult {
    let (lock, setting) = read(&shared.config, request, ResumeJobBody::check).await?;
    object.set(format!("job {:?}", lock.name()));
    setting_decided(&lock, shared.node.submit(by.0, Op::SetJob(lock.clone(), setting), READ_TIME_MAX).await?)
}

/// The usual message about the cluster's level names what needs level 2.
fn setting_decided(lock: &LockKey, reply: Reply) -> HttpResult {
    if reply.outcome == Outcome::NeedsUpgrade {
        let message = "declaring and pausing a job need cluster level 3: upgrade all nodes, then run `lockstead upgrade \
                       finish`";
        return Err(Refusal::new(NewerCode::NeedsUpgrade, message).into());
    }
    response::decided(RequestEcho::about(lock.name()), reply)
}
