//! The systemd unit `lockstead.service` with its drop-ins, as far as `serve --check` needs it.
//!
//! The files are read directly, so that this also works before a `daemon-reload`, and while an image is built.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::system::read_file;

/// The folders of units, the one with the highest precedence first.
const FOLDERS: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];
const FILE_BYTES_MAX: u64 = 1_024 * 1_024;

/// The text of the unit, followed by that of its drop-ins. Continued lines are joined.
pub(super) struct Unit(String);

impl Unit {
    /// The unit, if it is installed and starts a node with this configuration file.
    pub(super) fn of_config(config: &Path) -> Option<Self> {
        let config = config.canonicalize().ok()?;
        let unit = Self::read()?;
        let is_config =
            |word: &str| fs::canonicalize(word.trim_start_matches("--config=")).is_ok_and(|it| it == config);
        let starts_it = unit.words("ExecStart").into_iter().any(is_config);
        starts_it.then_some(unit)
    }

    fn read() -> Option<Self> {
        let main =
            FOLDERS.iter().map(|folder| Path::new(folder).join("lockstead.service")).find(|file| file.exists())?;
        // Drop-ins apply in the order of their names. One hides those of the same name in the folders after its own.
        let mut drop_ins = BTreeMap::new();
        for folder in FOLDERS {
            for entry in fs::read_dir(Path::new(folder).join("lockstead.service.d")).into_iter().flatten().flatten() {
                if entry.path().extension().is_some_and(|extension| extension == "conf") {
                    drop_ins.entry(entry.file_name()).or_insert_with(|| entry.path());
                }
            }
        }
        let mut text = String::new();
        for file in [main].into_iter().chain(drop_ins.into_values()) {
            text += &String::from_utf8_lossy(&read_file(&file, FILE_BYTES_MAX).ok()?);
            text.push('\n');
        }
        Some(Self(text.replace("\\\n", " ")))
    }

    /// The name or the number of the node's user.
    pub(super) fn user(&self) -> &str {
        self.words("User").pop().unwrap_or("root")
    }

    /// The groups that the unit adds to those of its user.
    pub(super) fn groups(&self) -> Vec<&str> {
        self.words("Group").pop().into_iter().chain(self.words("SupplementaryGroups")).collect()
    }

    /// Whether the unit lets the group `lockstead` read this file or folder before each start. `group` is the name of
    /// its present group. The names are taken from the unit's `find`, because they differ between releases.
    pub(super) fn opens(&self, path: &Path, group: &str) -> bool {
        let words = self.words("ExecStartPre");
        let finds = |test: &str, value: &str| words.windows(2).any(|pair| pair == [test, value]);
        let is_in_reach = path.strip_prefix("/etc/lockstead").is_ok_and(|below| below.iter().count() <= 2);
        is_in_reach && finds("-name", &path.file_name().unwrap_or_default().to_string_lossy()) && finds("-group", group)
    }

    /// The words of all assignments to `key`. An empty assignment cancels the earlier ones.
    fn words(&self, key: &str) -> Vec<&str> {
        let mut words = Vec::new();
        for (_, value) in self.0.lines().filter_map(|line| line.split_once('=')).filter(|(name, _)| name.trim() == key)
        {
            if value.trim().is_empty() {
                words.clear();
            }
            words.extend(value.split_whitespace().map(|word| word.trim_matches(['"', '\''])));
        }
        words
    }
}
