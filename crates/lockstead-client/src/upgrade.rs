//! Calls about the level of a cluster.

use bytes::Bytes;
use hyper::StatusCode;
use lockstead_api::{BACKUP_PATH, FinishUpgradeAnswer, UPGRADE_FINISH_PATH, UPGRADE_PATH, UpgradeAnswer};

use crate::client::{Client, of_a_read, plan, post, read, refused};
use crate::error::CallError;
use crate::exchange::Call;
use crate::outcome::Reply;

impl Client {
    /// The level of the cluster, and the version that each member runs now.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome. A node of version 0.1.0 refuses with `not_found`.
    pub async fn upgrade_status(&self) -> Result<Reply<UpgradeAnswer>, CallError> {
        self.ask(UPGRADE_PATH, &[]).await
    }

    /// Raises the cluster to the highest level of the node that answers. This can't be undone; repeating it is harmless.
    ///
    /// # Errors
    /// [`CallError`]. A refusal with `node_unreachable` names the members that are down or too old.
    pub async fn finish_upgrade(&self) -> Result<Reply<FinishUpgradeAnswer>, CallError> {
        let call = post::<FinishUpgradeAnswer>(UPGRADE_FINISH_PATH, &serde_json::Map::new());
        let decided = self.tries_of_a_long_call().until_decided(|_| plan(&call)).await?;
        match decided.response.status {
            StatusCode::OK => Ok(Reply { outcome: read(&decided)?, body: decided.response.body }),
            _ => Err(refused(&decided)),
        }
    }

    /// The bytes of a backup file, from the first node that can give one. The backup keeps the level of its cluster, up
    /// to `level_max`: give the highest level that the program which will restore it can read.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome.
    pub async fn backup_up_to(&self, level_max: u8) -> Result<Bytes, CallError> {
        let call = Call::get_any(format!("{BACKUP_PATH}?level={level_max}"));
        let decided = self.tries_of_a_long_call().until_decided(|_| plan(&call)).await.map_err(of_a_read)?;
        match decided.response.status {
            StatusCode::OK => Ok(decided.response.body),
            // A node of version 0.1.0 takes no query here, and its cluster is at level 1.
            StatusCode::BAD_REQUEST => self.backup_at_default_level().await,
            _ => Err(refused(&decided)),
        }
    }

    /// Asks for a backup without naming a level. A node takes that for level 1.
    pub(crate) async fn backup_at_default_level(&self) -> Result<Bytes, CallError> {
        let call = Call::get_any(BACKUP_PATH);
        let decided = self.tries_of_a_long_call().until_decided(|_| plan(&call)).await.map_err(of_a_read)?;
        match decided.response.status {
            StatusCode::OK => Ok(decided.response.body),
            _ => Err(refused(&decided)),
        }
    }
}
