//! `lockstead status`.
//!
//! `views` asks the nodes, and `endpoints` and `health` judge their answers. `description` is the text for a pipe, and
//! `terminal` the layout for people. Both use the tables of `members` and `vitals`, and the lines of `overload` and
//! `warnings`. `wait` is `--wait`.

mod description;
mod endpoints;
#[cfg(test)]
mod example;
mod health;
mod members;
mod overload;
mod terminal;
mod views;
mod vitals;
mod wait;
mod warnings;

use std::time::Duration;

use clap::Args;
use futures::future::select_ok;
use lockstead_client::{CallError, Client};

pub(super) use self::health::voters_missing;
use self::views::{ANSWER_TIME_MAX, Views};
use crate::options::{ApiArgs, client, duration};
use crate::output::{Addresses, Exit, Failure, Screen, addresses_in, say};
use crate::runtime::{block_on, print, print_refusal, until_signal};

pub(crate) const AFTER_HELP: &str = "\
Exit codes: 0 the cluster has a healthy leader and a quorum; 69 it doesn't, nobody answers, or there are separate clusters.
With --ready: 0 the node is ready; 69 it isn't, or doesn't answer.
With --wait: 0 every member is back; 69 one isn't. A WARNING changes no exit code.

Examples:
  lockstead status
  lockstead status --endpoints http://10.0.0.1:7401,http://10.0.0.2:7401
  lockstead status --ready --timeout 2s
  lockstead status --wait 2m";

#[derive(Args, Clone, Debug)]
pub(crate) struct StatusArgs {
    /// Check only whether one node is ready. This is a health check for containers: give the node in --endpoints.
    #[arg(long)]
    ready: bool,
    /// Wait up to this long until every member is healthy and ready, and fail otherwise. Run this between the restarts of
    /// two nodes. To go on without a member that is down, give the endpoints of all the others. With --ready, wait only for
    /// the node in --endpoints. The last check may overrun the wait by up to --timeout.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    wait: Option<Duration>,
    #[command(flatten)]
    api: ApiArgs,
}

/// Shows the cluster, or with `--ready` whether one node is ready.
pub(crate) fn run(args: &StatusArgs) -> Result<Exit, Failure> {
    if args.ready {
        return block_on(check_ready(&args.api, args.wait.unwrap_or_default()));
    }
    block_on(async {
        let (mut views, obstacle) = until_signal(examine(&client(&args.api.nodes)?, args)).await?;
        views.own_warning = args.api.nodes.access.cert().and_then(warnings::of_certificate);
        show(&args.api, &views, terminal::status, status_for_a_pipe).await?;
        if args.api.json {
            say_faults_of_endpoints(&views);
            views.warnings().iter().for_each(|warning| say(warning));
        }
        if let Some(why) = obstacle {
            return Err(Failure::new(Exit::Unavailable, format!("not every member is back, so stop no other: {why}")));
        }
        for id in args.wait.iter().flat_map(|_| wait::left_out(&views)) {
            say(&format!("going on without node {id}, which does not answer and is not among the endpoints"));
        }
        Ok(exit(&views))
    })
}

async fn examine(client: &Client, StatusArgs { wait, api, .. }: &StatusArgs) -> Result<wait::Verdict, CallError> {
    if let Some(wait) = wait {
        return wait::until_whole(client, api.nodes.timeout, *wait).await.map_err(|error| print_refusal(error, api));
    }
    let mut views = ask(client, api).await?;
    views.ask_other_members(client).await;
    Ok((views, None))
}

async fn ask(client: &Client, api: &ApiArgs) -> Result<Views, CallError> {
    Views::ask(client, api.nodes.timeout).await.map_err(|error| print_refusal(error, api))
}

/// Shows the members alone.
pub(super) fn list_members(api: &ApiArgs) -> Result<Exit, Failure> {
    block_on(async {
        let for_a_pipe = |views: &Views| description::members(&views.best.outcome, &views.new_roles);
        let views = until_signal(ask(&client(&api.nodes)?, api)).await?;
        show(api, &views, terminal::members, for_a_pipe).await?;
        views.endpoints.separate_clusters(&views.best.outcome).inspect(|text| say(text));
        Ok(exit(&views))
    })
}

async fn show(
    api: &ApiArgs,
    views: &Views,
    for_a_terminal: fn(Screen, &Views) -> String,
    for_a_pipe: fn(&Views) -> String,
) -> Result<(), Failure> {
    match Screen::of_stdout() {
        _ if api.json => print(&views.best.body).await,
        Some(screen) => print(for_a_terminal(screen, views).as_bytes()).await,
        None => print(for_a_pipe(views).as_bytes()).await,
    }
}

fn status_for_a_pipe(views: &Views) -> String {
    let description =
        description::description(&views.best.outcome, &views.new_roles, &views.unhealthy, &views.endpoints);
    let overloads: String = views.overloads().iter().flat_map(|line| ["\n\n", line]).collect();
    let warnings: String = views.warnings().iter().flat_map(|line| ["\n\n", line]).collect();
    format!("{description}{}{overloads}{warnings}{}", vitals::measurements(&views.best.outcome.vitals), views.others())
}

/// The JSON is one node's response, and that node doesn't know the endpoints. So their faults go to stderr.
fn say_faults_of_endpoints(views: &Views) {
    if let Some(text) = views.endpoints.separate_clusters(&views.best.outcome) {
        say(&text);
    } else if let Some(trouble) = views.endpoints.trouble() {
        say(&format!("{trouble}: {}", views.others().trim().replace('\n', "; ")));
    }
}

fn exit(views: &Views) -> Exit {
    if views.is_sound() { Exit::Done } else { Exit::Unavailable }
}

/// The members' addresses, for the output of another command. There are none unless stdout is a terminal, and a node
/// answers soon.
pub(super) async fn addresses_for_a_terminal(client: &Client) -> Addresses {
    if Screen::of_stdout().is_none() || client.endpoints().is_empty() {
        return Addresses::new();
    }
    let asking = client.endpoints().iter().map(|endpoint| Box::pin(client.cluster_at(endpoint, ANSWER_TIME_MAX)));
    select_ok(asking).await.map_or_default(|(reply, _)| addresses_in(&reply.outcome))
}

async fn check_ready(api: &ApiArgs, wait: Duration) -> Result<Exit, Failure> {
    let [endpoint] = &api.nodes.endpoints[..] else {
        return Err(Failure::usage(
            "--ready checks one node: add its address, as in --endpoints http://127.0.0.1:7401",
        ));
    };
    let client = client(&api.nodes)?;
    let asking = async {
        wait::until_ready(&client, endpoint, wait).await;
        client.unready_at(endpoint, api.nodes.timeout).await
    };
    let reply = until_signal(asking).await?;
    if api.json {
        print(&reply.body).await?;
    }
    match reply.outcome {
        Some(why) => Err(Failure::new(Exit::Unavailable, format!("not ready: {why}"))),
        None if api.json => Ok(Exit::Done),
        None => print(b"ready").await.map(|()| Exit::Done),
    }
}
