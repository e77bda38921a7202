//! The hint to keep the files of a lock out of git. They change with each run, so if they are committed, `git pull` fails.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::children::Children;
use crate::options::Files;
use crate::output::say;

const GIT_TIME_MAX: Duration = Duration::from_secs(2);

/// The files of a lock that has never been used.
pub(super) struct NewFiles {
    /// The guard, or the directory of locks.
    first: PathBuf,
    /// Names beside `first`, each with the line that ignores it.
    lines: Vec<(String, String)>,
}

impl NewFiles {
    /// Call this before the first try for the lock.
    pub(super) fn of(files: &Files, name: &str) -> Option<Self> {
        let name_of = |path: &Path| Some(path.file_name()?.to_string_lossy().into_owned());
        let exactly = |name: String| (name.clone(), literal(&name));
        let new = match files {
            Files::InDirectory(path) => Self { first: path.clone(), lines: vec![exactly(name_of(path)? + "/")] },
            Files::AtPath => {
                let path = std::path::absolute(name).ok()?;
                let metadata = name_of(&lockstead_flock::metadata_path(&path))?;
                let hidden = format!(".{}.", metadata.strip_suffix(".meta.json")?);
                let guard = format!("{hidden}guard");
                // A file that exists already may be one of the project, such as its Makefile.
                let mut lines = Vec::from_iter(name_of(&path).filter(|_| !path.exists()).map(exactly));
                lines.extend([exactly(metadata), (guard.clone(), literal(&hidden) + "*")]);
                Self { first: path.with_file_name(guard), lines }
            }
        };
        (!new.first.exists()).then_some(new)
    }
}

/// Prints the lines that git lacks for those of the files that have been created in a work tree.
pub(super) async fn say_what_to_ignore(locks: &[NewFiles], children: &Children) {
    let mut missing = Vec::new();
    for NewFiles { first, lines } in locks {
        let Ok(first) = first.canonicalize() else { continue };
        let Some(directory) = first.parent().filter(|it| is_in_work_tree(it)) else { continue };
        for (name, line) in lines {
            if !missing.contains(&line.as_str()) && !is_ignored(directory, name, children).await {
                missing.push(line);
            }
        }
    }
    if !missing.is_empty() {
        let lines = missing.join("` `");
        say(&format!("this lock has new files in a git work tree. Add these lines to .gitignore: `{lines}`"));
    }
}

fn is_in_work_tree(directory: &Path) -> bool {
    directory.ancestors().take_while(|it| !it.ends_with(".git")).any(|it| it.join(".git").exists())
}

/// Without its index, git reads only the lists of ignored files, and starts no program of the repository.
async fn is_ignored(directory: &Path, name: &str, children: &Children) -> bool {
    let mut git = Command::new("git");
    git.args(["check-ignore", "--quiet", "--no-index", &format!("./{name}")]).current_dir(directory);
    // A hook has these, perhaps relative to another directory.
    git.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE");
    git.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let Ok((git, _)) = children.spawn(&mut git) else { return false };
    children.end_within(&git, GIT_TIME_MAX).await.is_some_and(|end| end.exit_status() == Some(0))
}

/// The pattern for exactly this name.
fn literal(name: &str) -> String {
    name.chars().flat_map(|letter| r"\*?[#! ".contains(letter).then_some('\\').into_iter().chain([letter])).collect()
}
