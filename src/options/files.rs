//! The place of a file lock: a directory that `--endpoints` names, or the exact path of `--file`.

use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

use super::backend::{Backend, BackendArgs};
use crate::output::Failure;

/// How the name of a lock leads to its file.
#[derive(Clone, Debug)]
pub(crate) enum Files {
    /// Each name has a file in this directory.
    InDirectory(PathBuf),
    /// The name is the path of the file.
    AtPath,
}

/// The option `--file`.
#[derive(Clone, Debug)]
pub(crate) struct FileArgs {
    is_given: bool,
    /// Whether `--endpoints` is on the command line. clap's own conflicts would count its variable too.
    has_endpoints: bool,
}

#[derive(Args)]
struct Flag {
    /// Take NAME as the path of a file. The lock is the same one that flock(1) takes on that file. The file's contents
    /// don't change. No cluster is contacted, even if `LOCKSTEAD_ENDPOINTS` is set.
    #[arg(long)]
    file: bool,
}

impl Files {
    /// The directory that has the files of this lock.
    pub(crate) fn directory_of<'a>(&'a self, name: &'a str) -> &'a Path {
        match self {
            Self::InDirectory(directory) => directory,
            Self::AtPath => Path::new(name).parent().filter(|parent| !parent.is_empty()).unwrap_or(Path::new(".")),
        }
    }
}

impl FileArgs {
    /// The backend that this option and `--endpoints` choose together.
    pub(crate) fn resolve(&self, backend: &BackendArgs) -> Result<Backend, Failure> {
        match (self.is_given, self.has_endpoints) {
            (false, _) => backend.resolve(),
            (true, false) => Ok(Backend::Files(Files::AtPath)),
            (true, true) => Err(Failure::usage("--file can't be used with --endpoints: the path alone names the lock")),
        }
    }
}

impl Args for FileArgs {
    fn augment_args(command: Command) -> Command {
        Flag::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Flag::augment_args_for_update(command)
    }
}

impl FromArgMatches for FileArgs {
    fn from_arg_matches(given: &ArgMatches) -> Result<Self, clap::Error> {
        let has_endpoints = given.value_source("endpoints") == Some(ValueSource::CommandLine);
        Ok(Self { is_given: Flag::from_arg_matches(given)?.file, has_endpoints })
    }

    fn update_from_arg_matches(&mut self, given: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(given).map(|file| *self = file)
    }
}
