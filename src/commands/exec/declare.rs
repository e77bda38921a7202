//! The declaration of a scheduled job, by which the cluster knows of the job before it runs.
//!
//! A declaration that fails never keeps the job from running: the acquire has the last word.

use std::time::Duration;

use lockstead_client::api::{ErrorCode, NewerCode};
use lockstead_client::{CallError, Client};
use tokio::time::sleep;

use super::args::ExecArgs;
use crate::output::{Failure, quoted, say};

/// The pause before a declaration is sent again.
const PAUSE: Duration = Duration::from_secs(5);

/// A declaration, until the cluster has answered it.
pub(super) struct Declaration<'a> {
    args: &'a ExecArgs,
    /// `None` once the cluster has answered.
    client: Option<Client>,
    has_failed: bool,
}

impl<'a> Declaration<'a> {
    pub(super) fn new(args: &'a ExecArgs, client: Client) -> Self {
        Self { args, client: Some(client), has_failed: false }
    }

    /// Sends it until the cluster answers. The first failure is reported. Nothing is lost if this is cancelled.
    pub(super) async fn until_answered(&mut self) {
        while self.client.is_some() {
            if self.has_failed {
                sleep(PAUSE).await;
            }
            self.send().await;
        }
    }

    /// Sends it once, within `--timeout`.
    pub(super) async fn send(&mut self) {
        let ExecArgs { name, schedule, zone, overdue_after, .. } = self.args;
        let (Some(client), Some(schedule)) = (&self.client, schedule) else { return };
        let declared = client.declare_job(name, schedule, zone.as_deref(), *overdue_after).await;
        let name = quoted(name);
        match declared {
            Ok(_) if self.has_failed => say(&format!("the cluster answers now, and knows the job {name}")),
            Ok(_) => {}
            Err(CallError::BadRequest(refusal))
                if refusal.newer_code() == Some(NewerCode::NeedsUpgrade) || refusal.code() == ErrorCode::NotFound =>
            {
                if overdue_after.is_some() {
                    say("warning: --overdue-after has no effect until the cluster is at level 3");
                }
            }
            Err(error @ CallError::BadRequest(_)) => {
                say(&format!("warning: the cluster refuses the job {name}: {}", Failure::from(error).message));
            }
            Err(error) => {
                if !std::mem::replace(&mut self.has_failed, true) {
                    say(&format!("warning: the job {name} can't be declared yet: {error}"));
                }
                return;
            }
        }
        self.client = None;
    }
}
