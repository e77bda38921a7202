//! `lockstead check`: whether a fencing token is still current.

use clap::Args;
use lockstead_client::api::CheckAnswer;

use crate::holders::file_locks;
use crate::options::{ApiArgs, Backend, BackendArgs, FileArgs, client};
use crate::output::{Exit, Failure, Screen, quoted, say};
use crate::runtime::{ask, block_on, print_json, print_text};

pub(crate) const AFTER_HELP: &str = "\
The lock can be lost right after the check. If the system that you write to can compare fencing tokens, let it do that \
instead.

Exit codes:
  0   the lock is held with this fencing token
  2   wrong options
  69  no node answers, or there is no quorum
  76  the lock is free, was lost, or has another holder
  77  the API key may not read this lock

Example:
  lockstead check deploy/web \"$LOCKSTEAD_FENCE\" && ./publish.sh";

#[derive(Args, Clone, Debug)]
pub(crate) struct CheckArgs {
    /// The lock.
    name: String,
    /// The fencing token to check.
    fence: u64,
    #[command(flatten)]
    file: FileArgs,
    #[command(flatten)]
    backend: BackendArgs,
    /// Print the result as JSON.
    #[arg(long, help_heading = "Cluster")]
    json: bool,
}

/// Checks a fencing token. A script gets only the exit code if the token is current, so cron has nothing to mail.
pub(crate) fn run(args: &CheckArgs) -> Result<Exit, Failure> {
    let CheckArgs { name, fence, file, backend, json } = args;
    block_on(async {
        let current = match file.resolve(backend)? {
            Backend::Cluster(nodes) => {
                let api = ApiArgs { nodes, json: *json };
                ask(&api, client(&api.nodes)?.is_current(name, *fence)).await?
            }
            // A holder that is no Lockstead has the fence 0, which is no token.
            Backend::Files(files) => {
                file_locks::warn_if_missing(&files);
                file_locks::hold(&files, name)?.is_some_and(|hold| hold.fence == *fence && *fence > 0)
            }
        };
        if *json {
            print_json(&CheckAnswer::new(current)).await?;
        } else if !current {
            say(&format!("{} is not held with fence {fence}", quoted(name)));
        } else if Screen::of_stdout().is_some() {
            print_text(&format!("{} is held with fence {fence}", quoted(name))).await?;
        }
        Ok(if current { Exit::Done } else { Exit::Lost })
    })
}
