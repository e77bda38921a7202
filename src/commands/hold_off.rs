//! `lockstead hold-off`: the time after a restore in which no locks are granted.

use clap::{Args, Subcommand};
use lockstead_core::ClusterId;

use super::member;
use crate::options::{ApiArgs, cluster_id};
use crate::output::{Exit, Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum HoldOffCommand {
    /// Grant locks from now on. Do this only if you are sure that all programs that held a lock before the restore are
    /// dead.
    ///
    /// If an old holder is still running, two programs will hold the same lock. Repeating the command is harmless.
    #[command(after_help = "\
Exit codes:
  0   done, or nothing needed to change
  2   wrong options, or --confirm is not this cluster's id
  69  no node answers, there is no quorum, or the outcome is unknown: repeat it

Example:
  lockstead hold-off end --confirm 7b0d…32 digits…")]
    End(HoldOffEndArgs),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct HoldOffEndArgs {
    /// The id of the cluster, as a confirmation. `lockstead status` shows it.
    #[arg(long, value_name = "CLUSTER_ID", value_parser = cluster_id::parse)]
    confirm: ClusterId,
    #[command(flatten)]
    api: ApiArgs,
}

pub(crate) fn run(command: HoldOffCommand) -> Result<Exit, Failure> {
    let HoldOffCommand::End(HoldOffEndArgs { confirm, api }) = command;
    member::end_hold_off(confirm, api)
}
