//! The acquires that clients make up.

use lockstead_core::jobs::{Due, Schedule};
use lockstead_core::name::{CronExpression, ZoneName};
use lockstead_core::{Acquire, Caller, Extent, Fence, KeyName, LockKey, Metadata, Mode, OwnerName, Share, WallTime};

use super::client::Client;
use super::notes::is_noted;
use super::{Kind, OWNER_PREFIX, lock, request_id, ttl};
use crate::dice::Dice;
use crate::judge::{Request, Serial, label_of};
use crate::trace::now;
use crate::world::EPOCH_MS;

pub(crate) const TTL_MS_MAX: u64 = 4_000;
pub(crate) const DELAY_MS_MAX: u64 = 800;
/// With so many labels of [`padded`], an entry is too large for a narrow link.
pub(crate) const LARGE_LABELS: usize = 8;
const WAIT_MS_MAX: u64 = 12_000;
const PERIOD_MS: u64 = 700;
pub(super) const JOBS: [&str; 2] = ["job/a", "job/b"];

/// A request that the judge knows, and the key that it is sent with.
#[derive(Clone)]
pub(crate) struct Wish {
    pub(crate) serial: Serial,
    pub(crate) acquire: Acquire,
    pub(super) by: Caller,
    pub(super) has_late_copy: bool,
    /// Its request id outlasts the call, so it is never cancelled.
    pub(crate) has_chosen_id: bool,
    /// A hold whose release may still arrive, so that the client must not count on it.
    pub(super) released: Option<Fence>,
}

impl Wish {
    /// Whether a later call gets the hold of an earlier one.
    pub(super) fn is_repeatable(&self) -> bool {
        self.acquire.owner.is_some() || self.has_chosen_id
    }

    /// Whether its client acquires more than once. The judge knows one result for each run, so a job's client doesn't.
    pub(super) fn may_come_back(&self) -> bool {
        self.is_repeatable() && self.acquire.due.is_none()
    }
}

/// Adds so many labels of 200 bytes.
pub(crate) fn padded(mut acquire: Acquire, labels: usize) -> Acquire {
    let own = acquire.metadata.labels().into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    let padding = (0..labels).map(|key| (format!("padding-{key}"), "x".repeat(200)));
    acquire.metadata = Metadata::parse(own.chain(padding).collect()).expect("a few short labels");
    acquire
}

/// An acquire of one exclusive lock without a wait. [`Client::register`] gives it its request id and its label.
pub(crate) fn plain_acquire(lock: LockKey, ttl_ms: u64) -> Acquire {
    Acquire {
        lock,
        ttl: ttl(ttl_ms),
        wait_ms: 0,
        queued_ms: 0,
        owner: None,
        request_id: None,
        delay_ms: 0,
        metadata: label_of(0),
        unless_done: false,
        mode: Mode::Exclusive,
        extent: Extent::default(),
        due: None,
        continued: false,
        new_use: false,
        sequence: None,
        holds: None,
    }
}

pub(crate) fn owner_of(serial: Serial) -> OwnerName {
    OwnerName::parse(&format!("{OWNER_PREFIX}{serial}")).expect("a short name")
}

/// A sequence number. The numbers rise with time, but not in the order of the requests.
pub(super) fn any_sequence(dice: &Dice) -> u64 {
    now() / 500 + dice.within(0..=4)
}

impl Client {
    /// Tells the judge of an acquire. `behind` are the waiters that a read has shown.
    pub(crate) fn register(
        &self,
        acquire: Acquire,
        (by, key): (Caller, Option<KeyName>),
        behind: Vec<(Serial, u64)>,
    ) -> Wish {
        let (terms, delay_ms, period) = (acquire.terms(), acquire.delay_ms, acquire.period());
        let all = terms.locks().cloned().collect();
        let (locks, pool) = if terms.is_pool { (vec![acquire.lock.clone()], all) } else { (all, Vec::new()) };
        let request = Request {
            locks,
            pool,
            share: terms.share,
            key,
            delay_ms,
            period,
            sequence: acquire.sequence,
            behind,
            ..Request::default()
        };
        let serial = self.world.judge.lock().register(request);
        let acquire = Acquire { request_id: Some(request_id(serial, 0)), metadata: label_of(serial), ..acquire };
        Wish { serial, acquire, by, has_late_copy: false, has_chosen_id: false, released: None }
    }

    /// An acquire with any options but an owner.
    pub(super) fn any_acquire(&self) -> Acquire {
        let dice = &self.dice;
        let plain = plain_acquire(self.any_lock(), dice.magnitude(100..=TTL_MS_MAX));
        let mut acquire = Acquire {
            wait_ms: if dice.percent(25) { 0 } else { dice.magnitude(50..=WAIT_MS_MAX) },
            delay_ms: if self.sometimes(Kind::Delay, 30) { dice.within(1..=DELAY_MS_MAX) } else { 0 },
            ..plain
        };
        let mut is_ordinary = false;
        if self.sometimes(Kind::Job, 20) {
            (acquire.lock, acquire.due) = (lock(dice.pick(&JOBS)), Some(Box::new(self.due("* * * * *"))));
        } else {
            let (share, is_pool) = (self.any_share(), self.sometimes(Kind::Pool, 30));
            let mut locks = self.some_locks(if is_pool || self.sometimes(Kind::Set, 25) { 3 } else { 1 });
            is_ordinary = !is_pool;
            if is_ordinary {
                locks.sort();
            }
            (acquire.lock, acquire.mode) = (locks.remove(0), share.mode());
            acquire.extent = if is_pool { Extent::of_pool(share, locks) } else { Extent::new(share, locks) };
        }
        acquire.unless_done = is_ordinary && self.sometimes(Kind::Done, 25);
        let is_noted = acquire.terms().locks().all(is_noted) && acquire.terms().share == Share::EXCLUSIVE;
        acquire.sequence = (is_ordinary && is_noted && dice.percent(80)).then(|| any_sequence(dice));
        acquire
    }

    pub(super) async fn wish(&self) -> Wish {
        let dice = &self.dice;
        let acquire = self.any_acquire();
        let may_repeat = !acquire.terms().is_pool && acquire.sequence.is_none();
        let may_have_owner = may_repeat && acquire.due.is_none();
        let behind = if dice.percent(40) { self.waiters_of(&acquire.lock).await } else { Vec::new() };
        let mut wish = self.register(acquire, self.any_key(), behind);
        let has_owner = may_have_owner && self.sometimes(Kind::Owner, 25);
        wish.acquire.owner = has_owner.then(|| owner_of(wish.serial));
        wish.acquire.request_id.take_if(|_| dice.percent(if has_owner { 70 } else { 10 }));
        wish.has_chosen_id = may_repeat && wish.acquire.request_id.is_some() && self.sometimes(Kind::ChosenId, 15);
        wish.acquire.new_use = wish.is_repeatable() && self.knows_uses();
        wish
    }

    /// Whether a caller sends `new_use`. Earlier clients and plain HTTP don't.
    pub(super) fn knows_uses(&self) -> bool {
        self.dice.percent(70)
    }

    /// The wish of a second caller that has the same owner.
    pub(super) fn twin_of(&self, wish: &Wish) -> Wish {
        let acquire = Acquire {
            ttl: ttl(self.dice.magnitude(100..=TTL_MS_MAX)),
            request_id: self.dice.percent(30).then(|| request_id(wish.serial, 1)),
            ..wish.acquire.clone()
        };
        Wish { acquire, ..wish.clone() }
    }

    fn any_share(&self) -> Share {
        if self.sometimes(Kind::Shared, 30) {
            Share::SHARED
        } else if self.sometimes(Kind::Semaphore, 40) {
            Share::semaphore(self.dice.pick(&[1, 1, 2]), self.dice.pick(&[2, 3, 3, 4])).expect("within the limit")
        } else {
            Share::EXCLUSIVE
        }
    }

    /// A run of a job, by a wall clock that is up to two periods behind.
    pub(super) fn due(&self, expression: &str) -> Due {
        let expression = CronExpression::parse(expression).expect("a short text");
        let schedule = Schedule { expression, zone: ZoneName::parse("UTC").expect("a short text") };
        let at = EPOCH_MS + now() - self.dice.magnitude(1..=2 * PERIOD_MS);
        Due { schedule, at: WallTime(at), period: WallTime(at - at % PERIOD_MS), agreeing_zones: Vec::new() }
    }
}
