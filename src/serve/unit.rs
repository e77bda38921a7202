//! The systemd unit `lockstead.service` with its drop-ins, as far as `serve --check` needs it.
//!
//! The files are read directly, so that this also works before a `daemon-reload`, and while an image is built.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::system::read_file;

/// The folders of units, the one with the highest precedence first.
const FOLDERS: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];
/// The folder in which systemd makes a `StateDirectory=`.
const STATE_ROOT: &str = "/var/lib";
const QUOTES: [char; 2] = ['"', '\''];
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
        // A quoted word may be a path with spaces, or a whole command for a shell.
        let starts_it =
            unit.words("ExecStart").into_iter().flat_map(|word| word.split(' ').chain([word])).any(is_config);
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

    /// The data directory that the unit gives the node. `None` if it gives none, or one that only systemd can work out.
    pub(super) fn data_dir(&self) -> Option<PathBuf> {
        let words = self.words("ExecStart");
        let separate = words.windows(2).find(|pair| pair[0] == "--data-dir").map(|pair| pair[1]);
        let joined = || words.iter().find_map(|word| word.strip_prefix("--data-dir="));
        let variable = || self.variable("LOCKSTEAD_DATA_DIR");
        let mut dir = separate.or_else(joined).or_else(variable)?.trim_matches(QUOTES).replace("%S", STATE_ROOT);
        if let [name] = self.words("StateDirectory")[..] {
            let state = format!("{STATE_ROOT}/{name}");
            dir = dir.replace("${STATE_DIRECTORY}", &state).replace("$STATE_DIRECTORY", &state);
        }
        (dir.starts_with('/') && !dir.contains(['$', '%', '\\'])).then(|| dir.into())
    }

    /// The last value that the unit gives an environment variable.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.words("Environment").into_iter().rev().find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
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
            let mut quote = None;
            let ends_word = |char: char| {
                if QUOTES.contains(&char) && quote.is_none_or(|open| open == char) {
                    quote = quote.xor(Some(char));
                }
                quote.is_none() && char.is_whitespace()
            };
            words.extend(value.split(ends_word).filter(|word| !word.is_empty()).map(|word| word.trim_matches(QUOTES)));
        }
        words
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_directory_follows_the_drop_ins() {
        let check = |drop_in: &str, expected: Option<&str>| {
            let unit = Unit(format!("{}\n{drop_in}", include_str!("../../deploy/lockstead.service")));
            assert_eq!(unit.data_dir(), expected.map(PathBuf::from), "{drop_in}");
        };
        let starts = |options: &str| format!("ExecStart=\nExecStart=lockstead serve {options}\n");
        check("", Some("/var/lib/lockstead"));
        check("StateDirectory=\nStateDirectory=locks", Some("/var/lib/locks"));
        check(&starts("--data-dir \"/srv/my locks\""), Some("/srv/my locks"));
        check(&starts("--data-dir=%S/locks"), Some("/var/lib/locks"));
        check(&(starts("") + "Environment=LOCKSTEAD_DATA_DIR=/srv"), Some("/srv"));
        check(&starts("--data-dir ${DISK}"), None);
        check(&starts(""), None);
    }
}
