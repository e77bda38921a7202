//! `lockstead member`: changes of the membership and of the leader.

mod remove;

use std::time::Duration;

use clap::{Args, Subcommand};
use lockstead_client::api::{ErrorCode, MemberAnswer, MemberChange, MemberRequest, MemberRole, MembershipId};
use lockstead_client::{CallError, Client, Endpoint};
use lockstead_core::ClusterId;

use crate::commands::status;
use crate::options::{ApiArgs, client, cluster_id, duration, member_address, node_id};
use crate::output::{Exit, Failure, escaped, say, with_addresses};
use crate::runtime::{block_on, print, print_refusal, print_text, until_signal};

/// The exit codes of `member` and its subcommands.
const EXIT_CODES: &str = "\
Exit codes:
  0   done, or nothing needed to change
  2   wrong options, or a request that can't succeed: no such member, an id or
      address that is taken, or the members have changed (--if-membership)
  69  no node answers, there is no quorum, or the outcome is unknown
  75  try again later: the node doesn't answer or has not caught up, the
      quorum would be lost, or another change is being made";

/// The wait of the changes that have no `--wait`.
const NO_WAIT: Duration = Duration::ZERO;

pub(crate) fn after_help() -> String {
    format!(
        "{EXIT_CODES}

Examples:
  lockstead member list
  lockstead member add 4 --peer 10.0.0.4:7501 --api 10.0.0.4:7401 --wait 1m
  lockstead member promote 4 --wait 1m
  lockstead member remove 2
  lockstead member transfer 3"
    )
}

/// What is to be done. Each may be repeated: if nothing needs to change, it succeeds.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MemberCommand {
    /// Show the members.
    List(ListArgs),
    /// Add a node as a learner (no vote). Start it first with an empty directory: lockstead serve --standby.
    #[command(after_help = EXIT_CODES)]
    Add(AddArgs),
    /// Tell the cluster a member's new addresses. Then start the node there, with its data directory.
    #[command(after_help = EXIT_CODES)]
    Move(MoveArgs),
    /// Give a learner a vote, once it has caught up.
    #[command(after_help = EXIT_CODES)]
    Promote(PromoteArgs),
    /// Take away a node's vote. The node stays in the cluster as a learner.
    #[command(after_help = EXIT_CODES)]
    Demote(DemoteArgs),
    /// Remove a node for good. Its id is never used again, and its process exits with code 12.
    #[command(after_help = EXIT_CODES)]
    Remove(remove::RemoveArgs),
    /// Make another node the leader.
    #[command(after_help = EXIT_CODES)]
    Transfer(TransferArgs),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct AddArgs {
    /// The node's id, never used before.
    #[arg(value_parser = node_id::parse)]
    id: u64,
    #[command(flatten)]
    addresses: AddressesArgs,
    /// How long to wait for the node to catch up. That includes the time until it answers.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "10s")]
    wait: Duration,
    #[command(flatten)]
    common: ChangeArgs,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct MoveArgs {
    /// The node's id.
    #[arg(value_parser = node_id::parse)]
    id: u64,
    #[command(flatten)]
    addresses: AddressesArgs,
    #[command(flatten)]
    common: ChangeArgs,
}

#[derive(Args, Clone, Debug)]
struct AddressesArgs {
    /// Where the other nodes reach it.
    #[arg(long, value_name = "HOST:PORT", value_parser = member_address)]
    peer: Endpoint,
    /// Where clients reach it.
    #[arg(long, value_name = "HOST:PORT", value_parser = member_address)]
    api: Endpoint,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct PromoteArgs {
    /// The node's id.
    #[arg(value_parser = node_id::parse)]
    id: u64,
    /// How long to wait for the node to catch up.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, default_value = "10s")]
    wait: Duration,
    #[command(flatten)]
    common: ChangeArgs,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct DemoteArgs {
    /// The node's id.
    #[arg(value_parser = node_id::parse)]
    id: u64,
    #[command(flatten)]
    common: ChangeArgs,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct TransferArgs {
    /// The new leader [default: the healthy follower with the highest priority, and then the longest log].
    #[arg(value_parser = node_id::parse)]
    to: Option<u64>,
    #[command(flatten)]
    common: ChangeArgs,
}

#[derive(Args, Clone, Debug)]
struct ChangeArgs {
    /// Act only if the membership has this version. `status` and `member list` show the current version.
    #[arg(long, value_name = "MEMBERSHIP", value_parser = membership)]
    if_membership: Option<MembershipId>,
    /// Act even if the cluster loses its quorum. Give the cluster's id to confirm.
    #[arg(long, value_name = "CLUSTER_ID", value_parser = cluster_id::parse)]
    force: Option<ClusterId>,
    #[command(flatten)]
    api: ApiArgs,
}

/// Reads the id of a membership, without quotes as the commands show it, or with them as the header `etag` has it.
fn membership(text: &str) -> Result<MembershipId, String> {
    let id = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
    id.parse().map_err(|_| "allowed: TERM-INDEX as in 3-17, with or without quotes".to_owned())
}

pub(crate) fn run(command: MemberCommand) -> Result<Exit, Failure> {
    match command {
        MemberCommand::List(args) => status::list_members(&args.api),
        MemberCommand::Add(AddArgs { id, addresses: AddressesArgs { peer, api }, wait, common }) => {
            let (peer, api) = (peer.authority().to_owned(), api.authority().to_owned());
            change(MemberChange::Add { id, peer, api }, format!("node {id} is a learner"), wait, common)
        }
        MemberCommand::Move(MoveArgs { id, addresses: AddressesArgs { peer, api }, common }) => {
            let done = format!("node {id} is reached at {} and {} (peers)", api.authority(), peer.authority());
            let (peer, api) = (peer.authority().to_owned(), api.authority().to_owned());
            change(MemberChange::Move { id, peer, api }, done, NO_WAIT, common)
        }
        MemberCommand::Promote(PromoteArgs { id, wait, common }) => {
            change(MemberChange::Promote { id }, format!("node {id} votes"), wait, common)
        }
        MemberCommand::Demote(DemoteArgs { id, common }) => {
            change(MemberChange::Demote { id }, format!("node {id} is a learner"), NO_WAIT, common)
        }
        MemberCommand::Remove(args) => remove::run(args),
        MemberCommand::Transfer(TransferArgs { to, common }) => {
            change(MemberChange::Lead { to }, "leadership was handed over".to_owned(), NO_WAIT, common)
        }
    }
}

/// Runs `lockstead hold-off end`, which the API treats as a membership change.
pub(super) fn end_hold_off(confirm: ClusterId, api: ApiArgs) -> Result<Exit, Failure> {
    let common = ChangeArgs { if_membership: None, force: Some(confirm), api };
    change(MemberChange::EndHoldOff, "locks are granted".to_owned(), NO_WAIT, common)
}

fn change(change: MemberChange, done: String, wait: Duration, args: ChangeArgs) -> Result<Exit, Failure> {
    let ChangeArgs { if_membership, force, api } = args;
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    let request = MemberRequest { change, if_match: if_membership, wait_ms, force };
    block_on(async move { apply_change(&client(&api.nodes)?, &request, done, &api).await.map(|_| Exit::Done) })
}

/// Makes one change and prints the answer. Returns the membership after it.
async fn apply_change(
    client: &Client,
    request: &MemberRequest,
    done: String,
    api: &ApiArgs,
) -> Result<MembershipId, Failure> {
    let call = async {
        // Before the change, because a removed member has no address any more.
        let addresses = status::addresses_for_a_terminal(client).await;
        let reply = client.change_members(request).await;
        reply.map(|reply| (reply, addresses)).map_err(|error| failure(print_refusal(error, api), &request.change))
    };
    let (reply, addresses) = until_signal(call).await?;
    if let Some(warning) = &reply.outcome.warning {
        say(&format!("note: {}", escaped(warning)));
    }
    if api.json {
        print(&reply.body).await?;
    } else {
        let done = match request.change {
            MemberChange::Add { id, .. } if !reply.outcome.changed => role_line(client, id).await.unwrap_or(done),
            _ => done,
        };
        print_text(&with_addresses(&line(&reply.outcome, &request.change, &done), &addresses)).await?;
    }
    Ok(reply.outcome.membership)
}

/// Says which role a member has. `member add` may find that the node is a voter already.
async fn role_line(client: &Client, id: u64) -> Option<String> {
    let cluster = client.cluster().await.ok()?.outcome;
    let member = cluster.members.iter().find(|member| member.id == id)?;
    Some(match member.role {
        MemberRole::Leader | MemberRole::Follower => format!("node {id} is a voter"),
        _ => format!("node {id} is a learner"),
    })
}

fn line(answer: &MemberAnswer, change: &MemberChange, done: &str) -> String {
    let done = match change {
        _ if answer.changed => done.to_owned(),
        MemberChange::Lead { .. } => format!("node {} leads already", answer.leader),
        _ => format!("{done} already"),
    };
    let to_go = match answer.to_go {
        Some(to_go) if to_go.entries > 0 => {
            format!(", {} entries (about {} bytes) to go", to_go.entries, to_go.bytes)
        }
        _ => String::new(),
    };
    format!("{done}{to_go}; leader node {}, membership {}", answer.leader, answer.membership)
}

/// Chooses the exit code. A refusal that may pass with time gets [`Exit::Busy`], so that scripts know to try again.
fn failure(error: CallError, change: &MemberChange) -> Failure {
    let exit = match &error {
        CallError::BadRequest(refusal) => match refusal.code() {
            ErrorCode::NotCaughtUp
            | ErrorCode::ChangeInProgress
            | ErrorCode::WouldLoseQuorum
            | ErrorCode::Held
            | ErrorCode::NodeUnreachable => Exit::Busy,
            _ => return error.into(),
        },
        CallError::OutcomeUnknown { .. } => {
            let advice = match change {
                MemberChange::EndHoldOff => "repeat the command, which is harmless",
                _ => "`lockstead member list` shows whether it has; repeat it if not",
            };
            return Failure::new(Exit::Unavailable, format!("{error}; {advice}"));
        }
        _ => return error.into(),
    };
    Failure::new(exit, error)
}

#[cfg(test)]
mod tests {
    use lockstead_client::api::ToGo;

    use super::*;

    #[test]
    fn an_answer_is_one_line() {
        let mut answer = MemberAnswer::new("3-17".parse().unwrap(), 2);
        let (promote, lead) = (MemberChange::Promote { id: 4 }, MemberChange::Lead { to: Some(2) });
        assert_eq!(line(&answer, &promote, "node 4 votes"), "node 4 votes; leader node 2, membership 3-17");
        answer.changed = false;
        assert_eq!(line(&answer, &lead, "handed over"), "node 2 leads already; leader node 2, membership 3-17");
        answer.to_go = Some(ToGo::new(5, 600));
        assert_eq!(
            line(&answer, &promote, "node 4 is a learner"),
            "node 4 is a learner already, 5 entries (about 600 bytes) to go; leader node 2, membership 3-17"
        );
    }

    #[test]
    fn a_membership_is_taken_with_and_without_the_quotes_of_an_etag() {
        let id = MembershipId { term: 3, index: 1062 };
        assert_eq!((membership("3-1062"), membership("\"3-1062\"")), (Ok(id), Ok(id)));
        for wrong in ["", "*", "\"3-1062", "\"\"3-1062\"\"", "3", "3-", "x-1"] {
            assert!(membership(wrong).unwrap_err().contains("TERM-INDEX"), "{wrong}");
        }
    }
}
