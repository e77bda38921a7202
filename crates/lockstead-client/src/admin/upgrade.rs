//! Calls about the level of a cluster.

use lockstead_api::{FinishUpgradeAnswer, UPGRADE_FINISH_PATH, UPGRADE_PATH, UpgradeAnswer};

use crate::calls::client::Client;
use crate::protocol::error::CallError;
use crate::protocol::outcome::Reply;
use crate::retry::json::{plan, post, reply_of};

impl Client {
    /// The level of the cluster, and the version that each member runs now.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn upgrade_status(&self) -> Result<Reply<UpgradeAnswer>, CallError> {
        self.nodes.ask(UPGRADE_PATH, &[]).await
    }

    /// Raises the cluster to the highest level of the node that answers. This can't be undone; repeating it is harmless.
    ///
    /// # Errors
    /// [`CallError`]. A refusal with `node_unreachable` names the members that are down or too old.
    pub async fn finish_upgrade(&self) -> Result<Reply<FinishUpgradeAnswer>, CallError> {
        let call = post::<FinishUpgradeAnswer>(UPGRADE_FINISH_PATH, &serde_json::Map::new());
        reply_of(self.nodes.tries_of_a_long_call().until_decided(|_| plan(&call)).await?)
    }
}
