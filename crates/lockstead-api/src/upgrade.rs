//! Cluster levels, as operators see them.

use lockstead_core::{Level, NodeId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The level of a cluster, and the levels that its members support.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct UpgradeAnswer {
    /// The level of the cluster: which formats its nodes write.
    pub level: u8,
    /// The highest level that the answering node supports.
    pub level_max: u8,
    /// All members, learners included.
    pub members: Vec<UpgradeMember>,
}

impl UpgradeAnswer {
    /// The answer of a node of this build.
    #[must_use]
    pub fn new(level: Level, members: Vec<UpgradeMember>) -> Self {
        Self { level: level.0, level_max: Level::NEWEST.0, members }
    }
}

/// A member, as it answered just now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct UpgradeMember {
    /// The member's ID.
    pub id: NodeId,
    /// The version that the member runs; null if it doesn't answer.
    pub version: Option<String>,
    /// The highest level that the member supports; null if it doesn't answer.
    pub level_max: Option<u8>,
}

impl UpgradeMember {
    /// A member that announced this version, or did not answer.
    #[must_use]
    pub fn new(id: NodeId, version: Option<String>) -> Self {
        let level_max = version.as_deref().map(|version| Level::announced_in(version).0);
        Self { id, version, level_max }
    }

    /// Why this member keeps the cluster from reaching `level`, and what to do. `None` if it doesn't.
    #[must_use]
    pub fn obstacle_to(&self, level: u8) -> Option<String> {
        let id = self.id;
        let problem = match self.version.as_ref().zip(self.level_max) {
            Some((_, level_max)) if level_max >= level => return None,
            Some((version, _)) => format!("runs version {version}, which is too old for level {level}: upgrade it"),
            None => "does not answer: start it".to_owned(),
        };
        Some(format!("node {id} {problem}, or run `lockstead member remove {id}`"))
    }
}

/// A finished upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FinishUpgradeAnswer {
    /// The level of the cluster now.
    pub level: u8,
    /// False if the answering node was already at `level` before the request.
    pub changed: bool,
}

impl FinishUpgradeAnswer {
    /// The cluster went from one level to another, or stayed.
    #[must_use]
    pub fn new(before: Level, now: Level) -> Self {
        Self { level: now.0, changed: before != now }
    }
}
