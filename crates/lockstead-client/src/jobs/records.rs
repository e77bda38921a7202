//! Calls about the records of scheduled jobs.

use std::time::Duration;

use hyper::StatusCode;
use lockstead_api::{
    ChangeJobAnswer, ChangeJobBody, DECLARE_JOB_PATH, DeclareJobAnswer, DeclareJobBody, ErrorCode, FORGET_JOB_PATH,
    JOB_PATH, JOBS_PATH, JobBody, JobPage, LISTED_MAX, PAUSE_JOB_PATH, PauseJobBody, RESET_JOB_PATH, RESUME_JOB_PATH,
    ResumeJobBody,
};
use lockstead_core::Fence;

use crate::calls::client::Client;
use crate::protocol::error::CallError;
use crate::protocol::outcome::Reply;
use crate::protocol::request::unsigned_ms;
use crate::protocol::schedule::{Schedule, pass_on};
use crate::retry::json::{plan, post, refused};

impl Client {
    /// The record of a scheduled job; `None` if it has never started or been declared. `overdue_after` says how long after the start of a
    /// period the job counts as overdue; `None` leaves that to the node.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn job(&self, name: &str, overdue_after: Option<Duration>) -> Result<Reply<Option<JobBody>>, CallError> {
        let overdue_after = overdue_after.map(|length| unsigned_ms(length).to_string());
        match self.nodes.ask(JOB_PATH, &with_overdue_after(&[("name", name)], overdue_after.as_deref())).await {
            Ok(Reply { outcome, body }) => Ok(Reply { outcome: Some(outcome), body }),
            Err(CallError::BadRequest(refusal)) if refusal.code() == ErrorCode::UnknownJob => {
                Ok(Reply { outcome: None, body: refusal.raw })
            }
            Err(error) => Err(error),
        }
    }

    /// The scheduled jobs whose names begin with `prefix`, in the order of their names: one page, after the name `after`,
    /// which is empty for the first one. For `overdue_after`, see [`Client::job`].
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn job_page(
        &self,
        prefix: &str,
        after: &str,
        overdue_after: Option<Duration>,
    ) -> Result<Reply<JobPage>, CallError> {
        let overdue_after = overdue_after.map(|length| unsigned_ms(length).to_string());
        let query = [("prefix", prefix), ("after", after), ("limit", &LISTED_MAX.to_string())];
        self.nodes.ask(JOBS_PATH, &with_overdue_after(&query, overdue_after.as_deref())).await
    }

    /// Clears a job's last successful period, so that it can run again. `fence` is that of its last start.
    ///
    /// # Errors
    /// [`CallError`]; call again if the outcome is unknown. A refusal's [`CallError::code`] says if the job is
    /// unknown, runs now, or has started again.
    pub async fn reset_job(&self, name: &str, fence: u64) -> Result<Reply<()>, CallError> {
        self.change_job(RESET_JOB_PATH, name, fence).await
    }

    /// Deletes a job's record. `fence` is that of its last start.
    ///
    /// # Errors
    /// As of [`Client::reset_job`].
    pub async fn forget_job(&self, name: &str, fence: u64) -> Result<Reply<()>, CallError> {
        self.change_job(FORGET_JOB_PATH, name, fence).await
    }

    /// Makes a job known before it runs, so that it becomes overdue if it never does. A changed schedule counts from now
    /// on. Call it when the program that will run the job starts. The default `zone` is this host's. `overdue_after` says
    /// how long after the start of a period this job is overdue; `None` keeps its setting.
    ///
    /// # Errors
    /// [`CallError`]; it is safe to call again.
    pub async fn declare_job(
        &self,
        name: &str,
        schedule: &str,
        zone: Option<&str>,
        overdue_after: Option<Duration>,
    ) -> Result<Reply<DeclareJobAnswer>, CallError> {
        let (expression, zone) = (Some(schedule.to_owned()), zone.map(str::to_owned));
        let Schedule { zone, zone_rule, .. } = Schedule { expression, zone, ..Schedule::default() }.settled()?;
        let mut body = DeclareJobBody::default();
        (body.name, body.schedule, body.zone, body.zone_rule) = (name.to_owned(), schedule.to_owned(), zone, zone_rule);
        body.overdue_after_ms = overdue_after.map(unsigned_ms);
        let reply: Reply<DeclareJobAnswer> = self.post_to(DECLARE_JOB_PATH, &body).await?;
        pass_on(name, &reply.outcome.warnings);
        Ok(reply)
    }

    /// Pauses a job: no run begins, and it is not overdue, until [`Client::resume_job`]. A run that has begun goes on.
    ///
    /// # Errors
    /// [`CallError`]; it is safe to call again. A refusal's [`CallError::code`] says if the job is unknown.
    pub async fn pause_job(&self, name: &str, reason: &str) -> Result<Reply<ChangeJobAnswer>, CallError> {
        let mut body = PauseJobBody::default();
        (body.name, body.reason) = (name.to_owned(), reason.to_owned());
        self.post_to(PAUSE_JOB_PATH, &body).await
    }

    /// Ends the pause of a job.
    ///
    /// # Errors
    /// As of [`Client::pause_job`].
    pub async fn resume_job(&self, name: &str) -> Result<Reply<ChangeJobAnswer>, CallError> {
        let mut body = ResumeJobBody::default();
        name.clone_into(&mut body.name);
        self.post_to(RESUME_JOB_PATH, &body).await
    }

    async fn change_job(&self, path: &'static str, name: &str, fence: u64) -> Result<Reply<()>, CallError> {
        let call = post::<ChangeJobAnswer>(path, &ChangeJobBody::new(name, Fence(fence)));
        let mut tries = self.nodes.retry_loop();
        let decided = tries.until_decided(|_| plan(&call)).await?;
        if decided.response.status == StatusCode::OK {
            return Ok(Reply { outcome: (), body: decided.response.body });
        }
        let error = refused(&decided);
        let may_have_forgotten = path == FORGET_JOB_PATH && tries.outcome_was_unknown();
        if may_have_forgotten && error.code() == Some(ErrorCode::UnknownJob) {
            let body = serde_json::to_vec(&ChangeJobAnswer::new(name)).unwrap_or_default();
            return Ok(Reply { outcome: (), body: body.into() });
        }
        Err(error)
    }
}

fn with_overdue_after<'a>(query: &[(&'a str, &'a str)], ms: Option<&'a str>) -> Vec<(&'a str, &'a str)> {
    query.iter().copied().chain(ms.map(|ms| ("overdue_after_ms", ms))).collect()
}
