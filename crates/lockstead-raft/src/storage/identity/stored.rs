//! The file `identity.json`: what it holds, and how it is read and written.

use std::io;
use std::path::{Path, PathBuf};

use lockstead_core::{ClusterId, Incarnation, Level, NodeId};
use serde::{Deserialize, Serialize};

use super::{FILE, HOME_PREFIX, LOG_DIR, SNAPSHOT_DIR, is_used};
use crate::error::{OpenError, newer as newer_version};
use crate::host::{Files, Host};

const VERSION_MAX: u32 = Level::NEWEST.0 as u32;

#[derive(Serialize, Deserialize)]
pub(super) struct Stored {
    /// The mark: a build that does not know this level refuses the directory.
    pub(super) version: Level,
    pub(super) cluster_id: Option<String>,
    pub(super) node_id: NodeId,
    pub(super) incarnation: String,
    pub(super) starts: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) home: Option<String>,
    #[serde(flatten)]
    pub(super) part: JoinState,
}

/// How far this node has come in its lineage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct JoinState {
    /// It founded its lineage, or was about to.
    pub(super) founder: bool,
    /// It joins as a voter and was not promoted yet.
    pub(super) joining: bool,
    /// Its log holds a membership, and so is never empty again.
    pub(super) has_log: bool,
    /// Checksum of the backup with which its lineage began, or is about to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) restored_from: Option<u32>,
}

impl Stored {
    pub(super) fn new(node_id: NodeId, incarnation: Incarnation) -> Self {
        let (incarnation, part) = (incarnation.to_string(), JoinState::default());
        Self { version: Level::ONE, cluster_id: None, node_id, incarnation, starts: 0, home: None, part }
    }

    /// What a file says; `None` if there is none.
    pub(super) fn find(files: &dyn Files, file: &Path) -> Result<Option<Self>, OpenError> {
        match files.read(file) {
            Ok(text) => Self::parse(file, &text).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(OpenError::at(file)(error)),
        }
    }

    pub(super) fn parse(file: &Path, text: &[u8]) -> Result<Self, OpenError> {
        let file = file.to_owned();
        match Self::version(text) {
            Ok(newer) if newer > VERSION_MAX => Err(OpenError::Newer { file, why: newer_version(newer, VERSION_MAX) }),
            Ok(1..=VERSION_MAX) => Self::checked(text).map_err(|why| OpenError::Damaged { file, why }),
            Ok(never) => Err(OpenError::Damaged { file, why: format!("it is of version {never}") }),
            Err(why) => Err(OpenError::Damaged { file, why }),
        }
    }

    /// Another version may have other fields but for this one.
    fn version(text: &[u8]) -> Result<u32, String> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        serde_json::from_slice(text).map(|Versioned { version }| version).map_err(|error| error.to_string())
    }

    fn checked(text: &[u8]) -> Result<Self, String> {
        let stored: Self = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        stored.incarnation()?;
        stored.cluster_id()?;
        Ok(stored)
    }

    pub(super) fn incarnation(&self) -> Result<Incarnation, String> {
        self.incarnation.parse().map_err(|error| format!("incarnation: {error}"))
    }

    pub(super) fn cluster_id(&self) -> Result<Option<ClusterId>, String> {
        let cluster = self.cluster_id.as_ref().map(|text| text.parse()).transpose();
        cluster.map_err(|error| format!("cluster_id: {error}"))
    }
}

pub(super) fn read(host: &Host, data_dir: &Path, node_id: NodeId) -> Result<Stored, OpenError> {
    match Stored::find(&*host.files, &data_dir.join(FILE))? {
        None => first(host, data_dir, node_id),
        Some(stored) if stored.node_id == node_id => Ok(stored),
        Some(other) => Err(OpenError::OtherNode { path: data_dir.to_owned(), found: other.node_id, asked: node_id }),
    }
}

/// A log without an identity is a damaged directory, not a new one.
fn first(host: &Host, data_dir: &Path, node_id: NodeId) -> Result<Stored, OpenError> {
    let io = |source| OpenError::Io { path: data_dir.to_owned(), source };
    let mut homes = vec![data_dir.to_owned()];
    let is_home = |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(HOME_PREFIX));
    homes.extend(host.files.list(data_dir).map_err(io)?.into_iter().filter(is_home));
    for dir in homes.iter().flat_map(|home| [home.join(LOG_DIR), home.join(SNAPSHOT_DIR)]) {
        if is_used(&*host.files, &dir).map_err(io)? {
            let why = format!("it is missing, but {} is not empty", dir.display());
            return Err(OpenError::Damaged { file: data_dir.join(FILE), why });
        }
    }
    Ok(Stored::new(node_id, Incarnation(host.entropy.u64())))
}

pub(super) fn write(files: &dyn Files, data_dir: &Path, stored: &Stored) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(stored)?;
    text.push(b'\n');
    files.write_whole(&data_dir.join(FILE), "json.tmp", &text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutations::check_mutations;

    #[test]
    fn no_text_that_passes_for_an_identity_can_stop_a_program() {
        let cluster_id = Some(ClusterId(7).to_string());
        let stored = Stored { cluster_id, home: Some("home-1".to_owned()), ..Stored::new(3, Incarnation(5)) };
        check_mutations(&[serde_json::to_vec_pretty(&stored).unwrap()], |text| {
            if let Ok(stored) = Stored::parse(Path::new(FILE), &text) {
                Stored::parse(Path::new(FILE), &serde_json::to_vec(&stored).unwrap()).unwrap();
            }
        });
    }
}
