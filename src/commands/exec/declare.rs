//! The declaration of a scheduled job, by which the cluster knows of the job before it runs.
//!
//! A refusal that the first run would get too is an error, so that a service fails as it starts and not at night. Any other
//! failure leaves the last word to the acquire.

use std::future::pending;
use std::time::Duration;

use lockstead_client::api::ErrorCode;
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

    /// Sends it until the cluster answers, and returns only if that is a refusal. The first failure is reported. Nothing is
    /// lost if this is cancelled.
    pub(super) async fn until_refused(&mut self) -> Failure {
        while self.client.is_some() {
            if self.has_failed {
                sleep(PAUSE).await;
            }
            if let Err(refusal) = self.send().await {
                return refusal;
            }
        }
        pending().await
    }

    /// Sends it once, within `--timeout`.
    pub(super) async fn send(&mut self) -> Result<(), Failure> {
        let ExecArgs { name, schedule, zone, overdue_after, .. } = self.args;
        let (Some(client), Some(schedule)) = (&self.client, schedule) else { return Ok(()) };
        let declared = client.declare_job(name, schedule, zone.as_deref(), *overdue_after).await;
        let name = quoted(name);
        match declared {
            Ok(_) if self.has_failed => say(&format!("the cluster answers now, and knows the job {name}")),
            Ok(_) => {}
            Err(error @ (CallError::BadRequest(_) | CallError::OtherCluster { .. })) => {
                let is_full = error.code() == Some(ErrorCode::LimitExceeded);
                let Failure { exit, message } = error.into();
                let message = format!("the cluster refuses the job {name}: {message}");
                if !is_full {
                    return Err(Failure { exit, message });
                }
                say(&format!("warning: {message}"));
            }
            Err(error) => {
                if !std::mem::replace(&mut self.has_failed, true) {
                    say(&format!("warning: the job {name} can't be declared yet: {error}"));
                }
                return Ok(());
            }
        }
        self.client = None;
        Ok(())
    }
}
