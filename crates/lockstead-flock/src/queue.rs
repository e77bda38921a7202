//! The queue of a lock: a directory beside the lock file, with one *ticket* for each waiter.
//!
//! A ticket is a file whose name is its number. Its waiter holds a `flock` on it, so the kernel tells at once that a
//! waiter has died, in whatever pid namespace. The waiter also keeps rewriting a counter in it, the *heartbeat*, so that
//! others notice when it is stopped.
//!
//! Invariants:
//! 1. The queue only tells a waiter when to try. It never grants a lock and never refuses one.
//! 2. No fault of the queue is an error. What can't be read as a live ticket is no waiter.
//! 3. A new number is above that of every live ticket, whatever the wall clock says.
//! 4. A waiter keeps its number, and puts its ticket back if that was removed. So anybody may remove any ticket.
//! 5. No process compares its clock with that of another. Each measures for itself how long a heartbeat has stood still.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use rustix::io::Errno;

use crate::flocked::{Flocked, is_locked_exclusively};
use crate::home::Home;
use crate::{clock, names};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// The most time between two polls that counts as silence. It is a little more than a waiter may sleep.
const POLL_GAP_MAX: Duration = Duration::from_millis(300);
/// After this long without a heartbeat, the waiters in front of the silent one are watched too.
const SILENCE_DOUBTED: Duration = Duration::from_millis(500);
/// After this long without a heartbeat, a waiter is passed over.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The most entries of the directory that one scan reads. Waiters beyond them may be served out of order.
const ENTRIES_MAX: usize = 16_384;
/// The last waiter to leave removes the directory, and two newcomers may choose the same number.
const JOIN_TRIES_MAX: usize = 8;
const NUMBER_DIGITS: usize = 20;

/// One waiter's view of a queue, and its place in it.
#[derive(Debug)]
pub(crate) struct Queue {
    name: OsString,
    /// `None` before the first scan.
    number: Option<u64>,
    ticket: Option<Ticket>,
    /// The tickets with lower numbers that the last scan found, without those that have gone since.
    ahead: BTreeMap<u64, Watched>,
    watched_at: Instant,
    heartbeat: u64,
}

/// This waiter's ticket. Dropping it leaves the queue.
#[derive(Debug)]
struct Ticket {
    home: Home,
    queue_name: OsString,
    name: OsString,
    file: Flocked,
    written_at: Option<Instant>,
}

/// Another waiter's ticket.
#[derive(Debug, Default)]
struct Watched {
    heartbeat: Option<u64>,
    has_changed: bool,
    silence: Duration,
}

impl Queue {
    pub(crate) fn of(file_name: &OsStr) -> Self {
        let name = names::queue(file_name);
        Self { name, number: None, ticket: None, ahead: BTreeMap::new(), watched_at: clock::now(), heartbeat: 0 }
    }

    /// Reads the directory, and returns whether somebody waits ahead. The first scan fixes this waiter's number.
    pub(crate) fn scan(&mut self, home: &Home) -> bool {
        let found = home.child(&self.name).and_then(|queue| queue.names(ENTRIES_MAX)).unwrap_or_default();
        for number in found.iter().filter_map(|name| number_of(name)) {
            if self.number.is_none_or(|own| number < own) {
                self.ahead.entry(number).or_default();
            }
        }
        let is_behind = self.is_behind(home);
        let above_all = self.ahead.last_key_value().map_or(0, |(highest, _)| highest.saturating_add(1));
        // The wall clock keeps the order if a cleaner has just emptied the directory.
        self.number.get_or_insert(above_all.max(clock::wall_us()));
        is_behind
    }

    /// Whether a waiter that the last scan found is still ahead. Removes the tickets of dead and silent ones.
    ///
    /// This usually reads only the nearest ticket, so the cost of a poll does not grow with the queue.
    pub(crate) fn is_behind(&mut self, home: &Home) -> bool {
        let now = clock::now();
        // If this process was paused, the whole machine may have been, and the others have had no time for a heartbeat.
        let elapsed = (now - std::mem::replace(&mut self.watched_at, now)).min(POLL_GAP_MAX);
        let Some(queue) = self.ahead.first_key_value().and_then(|_| home.child(&self.name).ok()) else {
            self.ahead.clear();
            return false;
        };
        let (mut gone, mut is_behind, mut is_nearest) = (Vec::new(), false, true);
        for (number, watched) in self.ahead.iter_mut().rev() {
            let name = name_of(*number);
            let Some(heartbeat) = read_heartbeat(&queue, &name) else {
                gone.push(*number);
                continue;
            };
            watched.note(heartbeat, elapsed);
            if watched.silence >= SILENCE_MAX {
                // This spares later waiters the same delay.
                let _passed_over_anyway = queue.remove(&name);
                continue;
            }
            is_behind = true;
            if watched.silence < SILENCE_DOUBTED && (is_nearest || watched.has_changed) {
                break;
            }
            is_nearest = false;
        }
        for number in &gone {
            self.ahead.remove(number);
        }
        if !gone.is_empty() && !is_behind {
            home.remove_child_if_empty(&self.name);
        }
        is_behind
    }

    /// The ticket of the nearest waiter ahead that is not passed over.
    pub(crate) fn ticket_ahead(&self, home: &Home) -> Option<io::Result<File>> {
        let (number, _) = self.ahead.iter().rfind(|(_, watched)| watched.silence < SILENCE_MAX)?;
        let ticket = home.child(&self.name).and_then(|queue| queue.open_to_read(&name_of(*number)));
        Some(ticket.map(File::from).map_err(io::Error::from))
    }

    /// Joins the queue or stays in it.
    pub(crate) fn stay(&mut self, home: &Home) -> io::Result<()> {
        let is_in_place = |ticket: &Ticket| {
            home.child(&self.name).and_then(|queue| queue.leads_to(&ticket.name, &ticket.file)) == Ok(true)
        };
        let ticket = match self.ticket.take().filter(is_in_place) {
            Some(ticket) => ticket,
            None => self.join(home)?,
        };
        let ticket = self.ticket.insert(ticket);
        if ticket.written_at.is_none_or(|at| at.elapsed() >= HEARTBEAT_INTERVAL) {
            self.heartbeat += 1;
            ticket.file.file().write_all_at(&self.heartbeat.to_le_bytes(), 0)?;
            ticket.written_at = Some(clock::now());
        }
        Ok(())
    }

    pub(crate) fn leave(&mut self) {
        self.ticket = None;
    }

    fn join(&mut self, home: &Home) -> io::Result<Ticket> {
        let number = self.number.get_or_insert_with(clock::wall_us);
        for _ in 0..JOIN_TRIES_MAX {
            let (name, home) = (name_of(*number), home.try_clone()?);
            match home.make_child(&self.name).and_then(|queue| queue.create(&name)).and_then(Flocked::try_new) {
                Ok(Some(file)) => {
                    return Ok(Ticket { home, queue_name: self.name.clone(), name, file, written_at: None });
                }
                Ok(None) | Err(Errno::EXIST) => *number = number.saturating_add(1),
                Err(Errno::NOENT) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Err(io::Error::other("its files are removed or taken again and again"))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        // A forked child has no place to give up. A ticket that stays behind is unlocked, so the next waiter removes it.
        if self.file.is_of_this_process()
            && let Ok(queue) = self.home.child(&self.queue_name)
            && queue.leads_to(&self.name, &self.file) == Ok(true)
            && queue.remove(&self.name).is_ok()
        {
            self.home.remove_child_if_empty(&self.queue_name);
        }
    }
}

impl Watched {
    fn note(&mut self, heartbeat: u64, elapsed: Duration) {
        match self.heartbeat.replace(heartbeat) {
            Some(last) if last == heartbeat => self.silence += elapsed,
            Some(_) => (self.silence, self.has_changed) = (Duration::ZERO, true),
            None => {}
        }
    }
}

/// The heartbeat in a ticket; `None` if no waiter has it. The ticket of a dead waiter is removed.
fn read_heartbeat(queue: &Home, name: &OsStr) -> Option<u64> {
    let file = File::from(queue.open_to_read(name).ok()?);
    if !is_locked_exclusively(&file).ok()? {
        let _ignored_anyway = queue.remove(name);
        return None;
    }
    let mut heartbeat = [0; 8];
    file.read_at(&mut heartbeat, 0).ok()?;
    Some(u64::from_le_bytes(heartbeat))
}

fn name_of(number: u64) -> OsString {
    format!("{number:0NUMBER_DIGITS$}").into()
}

fn number_of(name: &OsStr) -> Option<u64> {
    name.to_str()?.parse().ok().filter(|number| name_of(*number) == name)
}
