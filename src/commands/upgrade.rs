//! `lockstead upgrade`: the level of a cluster.

use clap::Subcommand;
use lockstead_client::api::{ErrorCode, UpgradeAnswer};
use lockstead_client::{CallError, Client};

use crate::options::{ApiArgs, client};
use crate::output::{Exit, Failure, escaped, fitted, with_addresses};
use crate::runtime::{block_on, print, print_refusal, until_signal};

pub(crate) const AFTER_HELP: &str = "Example: restart each node with the new version, one at a time. Then:
  lockstead upgrade status
  lockstead upgrade finish";

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Show the cluster's data format level and each member's version.
    Status(ApiArgs),
    /// Switch to the new version's data formats. Afterwards no node can go back to an older version.
    #[command(after_help = "\
Exit codes:
  0   done, or the cluster was at the newest level already
  69  no node answers, there is no quorum, or the outcome is unknown
  75  a member is down or too old, or the members are being changed")]
    Finish(ApiArgs),
}

pub(crate) fn run(command: UpgradeCommand) -> Result<Exit, Failure> {
    match command {
        UpgradeCommand::Status(api) => block_on(status(&api)),
        UpgradeCommand::Finish(api) => block_on(finish(&api)),
    }
}

async fn status(api: &ApiArgs) -> Result<Exit, Failure> {
    let reply = until_signal(ask(api, Client::upgrade_status)).await?;
    let addresses = super::status::addresses_for_a_terminal(&client(&api.nodes)?).await;
    let text = fitted(&with_addresses(&description(&reply.outcome), &addresses));
    print(if api.json { &reply.body } else { text.as_bytes() }).await?;
    Ok(Exit::Done)
}

async fn finish(api: &ApiArgs) -> Result<Exit, Failure> {
    let reply = until_signal(ask(api, Client::finish_upgrade)).await?;
    if !reply.outcome.changed {
        // A node that is not upgraded yet takes its own highest level for the goal.
        let status = until_signal(ask(api, Client::upgrade_status)).await?.outcome;
        let goal = goal_of(&status);
        if let Some(obstacle) =
            status.members.iter().find_map(|it| it.obstacle_to(goal)).filter(|_| goal > status.level)
        {
            return Err(Failure::new(Exit::Busy, obstacle));
        }
    }
    let when = if reply.outcome.changed { "now" } else { "already" };
    let text = format!("The cluster is {when} at level {}.", reply.outcome.level);
    print(if api.json { &reply.body } else { text.as_bytes() }).await?;
    Ok(Exit::Done)
}

async fn ask<T>(api: &ApiArgs, call: impl AsyncFn(&Client) -> Result<T, CallError>) -> Result<T, Failure> {
    call(&client(&api.nodes)?).await.map_err(|error| {
        let is_busy = matches!(error.code(), Some(ErrorCode::NodeUnreachable | ErrorCode::ChangeInProgress));
        let error = print_refusal(error, api);
        if is_busy { Failure::new(Exit::Busy, error) } else { error.into() }
    })
}

/// The highest level that any member supports.
fn goal_of(status: &UpgradeAnswer) -> u8 {
    status.members.iter().filter_map(|member| member.level_max).fold(status.level_max, u8::max)
}

fn description(status: &UpgradeAnswer) -> String {
    let (level, goal) = (status.level, goal_of(status));
    if status.members.is_empty() {
        return format!("This node belongs to no cluster yet. It supports level {goal}.");
    }
    let mut lines = vec![format!("The cluster is at level {level}.")];
    let mut is_ready = true;
    for member in &status.members {
        let obstacle = member.obstacle_to(goal);
        is_ready &= obstacle.is_none();
        let runs = || format!("node {} runs version {}", member.id, member.version.as_deref().unwrap_or_default());
        lines.push(format!("  {}", escaped(&obstacle.unwrap_or_else(runs))));
    }
    lines.push(if level >= goal {
        "There is no upgrade to finish.".to_owned()
    } else if is_ready {
        format!("Run `lockstead upgrade finish` to raise it to level {goal}. This can't be undone.")
    } else {
        format!("Not every member is ready for level {goal}.")
    });
    lines.join("\n")
}
