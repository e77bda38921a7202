//! The files of a lock that a waiter has seen. It keeps them open, because a cleaner such as `git clean` may remove
//! them while their holder still works.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;

use rustix::process::{Resource, getrlimit};

use crate::flocked::{is_locked_at_all, is_locked_exclusively};
use crate::home::Home;
use crate::spot::Spot;

/// Beyond this many files that are removed and still locked, a waiter forgets the oldest.
const FILES_MAX: usize = 8;

/// The present guard and lock file, and earlier ones that are still locked.
#[derive(Debug, Default)]
pub(crate) struct SeenFiles(Vec<File>);

impl SeenFiles {
    pub(crate) fn update(&mut self, home: &Home, spot: &Spot) {
        let names = [&spot.guard_name, &spot.file_name];
        let is_at = |name, file: &File| home.is_name_of(name, file) == Ok(true);
        for name in names {
            if !self.0.iter().any(|file| is_at(name, file))
                && let Ok(new) = home.open_to_read(name)
                && is_spare(&new)
            {
                self.0.retain(|file| {
                    names.iter().any(|name| is_at(name, file)) || is_locked(file) || is_held_after_removal(file)
                });
                self.0.push(new.into());
            }
        }
        self.0.drain(..self.0.len().saturating_sub(FILES_MAX));
    }

    pub(crate) fn is_any_held(&self) -> bool {
        self.locked().is_some() || self.is_any_held_after_removal()
    }

    pub(crate) fn is_any_held_after_removal(&self) -> bool {
        self.0.iter().any(is_held_after_removal)
    }

    /// One of them that somebody has locked exclusively. A guard comes before its file, because a look at the file can
    /// refuse a `flock -n`.
    pub(crate) fn locked(&self) -> Option<&File> {
        self.0.iter().find(|file| is_locked(file))
    }
}

/// Whether the process can afford to keep this descriptor, which it has just got. Numbers are given out from 0 upwards.
pub(crate) fn is_spare(file: &impl AsRawFd) -> bool {
    getrlimit(Resource::Nofile).current.is_none_or(|limit| u64::from(file.as_raw_fd().unsigned_abs()) < limit / 2)
}

/// A shared lock counts too, as that of a holder without a fence. Asking for that would disturb a file that is in place.
fn is_held_after_removal(file: &File) -> bool {
    file.metadata().is_ok_and(|found| found.nlink() == 0) && is_locked_at_all(file)
}

fn is_locked(file: &File) -> bool {
    is_locked_exclusively(file) == Ok(true)
}
