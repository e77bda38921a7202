//! `lockstead whoami`: the cluster, the caller's API key, and what that key allows.

use clap::Args;
use lockstead_client::api::CallerAnswer;

use crate::options::{ApiArgs, client};
use crate::output::{Exit, Failure, escaped, table};
use crate::runtime::{ask, block_on, print, print_text};

#[derive(Args, Clone, Debug)]
pub(crate) struct WhoamiArgs {
    #[command(flatten)]
    api: ApiArgs,
}

/// Shows whom the cluster takes the caller for.
pub(crate) fn run(WhoamiArgs { api }: &WhoamiArgs) -> Result<Exit, Failure> {
    block_on(async {
        let reply = ask(api, client(&api.nodes)?.whoami()).await?;
        if api.json {
            print(&reply.body).await?;
        } else {
            let endpoints: Vec<_> = api.nodes.endpoints.iter().map(ToString::to_string).collect();
            print_text(&description(&reply.outcome, &endpoints.join(", "))).await?;
        }
        Ok(Exit::Done)
    })
}

fn description(caller: &CallerAnswer, endpoints: &str) -> String {
    let name = caller.cluster_name.as_deref().map(|name| ("cluster", name));
    let key = caller.key.as_deref().unwrap_or("none: this cluster runs without TLS, so it doesn't check keys");
    let scopes = caller.allow.iter().map(|scope| ("allows", scope.as_str()));
    let rows = name.into_iter().chain([("endpoints", endpoints), ("key", key)]).chain(scopes);
    table(&rows.map(|(name, value)| [name.to_owned(), escaped(value)]).collect::<Vec<_>>())
}
