//! A simulated process: its machine, and its own values of the client's statics.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::connect::Socket;

/// The machine that a client runs on.
pub trait Machine: Send + Sync {
    /// `CLOCK_BOOTTIME`, `CLOCK_MONOTONIC` and `CLOCK_MONOTONIC_RAW`.
    fn read_clocks(&self) -> [Duration; 3];

    /// Random bits.
    fn random(&self) -> u64;

    /// Connects to `host:port`.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>>;
}

/// A process. Its clients and guards must be used and dropped within [`Process::enter`].
pub struct Process {
    machine: Arc<dyn Machine>,
    /// The value of each [`PerProcess`], by its address.
    statics: RefCell<BTreeMap<usize, &'static dyn Any>>,
}

/// A static that has a value for each process.
pub(crate) struct PerProcess<T>(fn() -> T);

thread_local! {
    static CURRENT: RefCell<Option<Rc<Process>>> = const { RefCell::new(None) };
}

impl Process {
    /// A process that has no client yet.
    pub fn new(machine: Arc<dyn Machine>) -> Rc<Self> {
        Rc::new(Self { machine, statics: RefCell::default() })
    }

    /// Runs `work` as a part of this process.
    pub fn enter<T>(self: &Rc<Self>, work: impl FnOnce() -> T) -> T {
        let outer = CURRENT.replace(Some(self.clone()));
        let result = work();
        CURRENT.set(outer);
        result
    }
}

impl<T> PerProcess<T> {
    pub(crate) const fn new(make: fn() -> T) -> Self {
        Self(make)
    }
}

impl<T: 'static> Deref for PerProcess<T> {
    type Target = T;

    fn deref(&self) -> &T {
        let address = std::ptr::from_ref(self).addr();
        // The client borrows a static for ever, so the value is leaked. It is small once the guards are gone.
        let value = *current().statics.borrow_mut().entry(address).or_insert_with(|| Box::leak(Box::new(self.0())));
        value.downcast_ref().expect("a static has one type")
    }
}

fn current() -> Rc<Process> {
    CURRENT.with_borrow(Clone::clone).expect("a client runs only within `Process::enter`")
}

pub(super) fn machine() -> Arc<dyn Machine> {
    current().machine.clone()
}

/// A simulated process has no labels. The real ones would differ from run to run.
pub(crate) fn this_program() -> BTreeMap<String, String> {
    BTreeMap::new()
}

pub(crate) fn enclosing_fences() -> Vec<u64> {
    Vec::new()
}
