//! The network between machines: TCP connections over links that can be cut, slowed or narrowed in each direction.
//!
//! As in TCP, bytes arrive whole and in order, or the connection ends. A packet that meets a cut link is sent again,
//! after a pause that doubles each time. So old requests can arrive long after a partition has healed.

mod socket;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use tokio_util::sync::CancellationToken;

pub(crate) use self::socket::Card;
use crate::dice::Dice;
use crate::trace::now;

/// The HTTP server's port. Every odd port leads there, so that a program still finds a node that has moved.
pub(crate) const API_PORT: u16 = 7_401;
const STRAGGLER_MS_MAX: u64 = 5_000;
/// The largest packet that passes a narrow link.
const NARROW_BYTES: usize = 1_400;
const RESEND_FIRST_MS: u64 = 200;
const RESEND_LONGEST_MS: u64 = 3_200;

/// The network. Clones share it.
#[derive(Clone)]
pub(crate) struct Net(Arc<Mutex<State>>);

/// The way from one machine to another. Faults may overlap, so each adds its part and takes it away again.
#[derive(Default)]
pub(crate) struct Link {
    pub(crate) cuts: u64,
    pub(crate) delay_ms: u64,
    /// Firewalls that drop the packets of connections opened in this direction, but no responses to others.
    pub(crate) firewalls: u64,
    /// Faults that drop the first packet of new connections in this direction, as a full connection table does.
    pub(crate) dropped_dials: u64,
    /// Faults that fail new connections in this direction at once, as a lack of descriptors does.
    pub(crate) failed_dials: u64,
    /// Faults that hold back the responses which go in this direction. Connections open, and calls arrive.
    pub(crate) mutes: u64,
    /// Wrong MTUs. A large write never arrives, and neither does anything after it on its connection.
    pub(crate) narrows: u64,
    /// The time that each KiB takes. All connections share the link.
    pub(crate) kib_ms: u64,
    /// The chance that a packet takes up to seconds longer. Other connections pass it.
    pub(crate) straggler_percent: u64,
    busy_until: u64,
}

/// What becomes of a connection that a program has closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// The client's kernel sends no lost packet again, not even the close.
    Direct,
    /// All that was written still arrives, and then the close.
    Proxy,
    /// All that was written still arrives, but the close doesn't.
    ProxyThatKeepsOpen,
}

struct State {
    dice: Dice,
    latency_ms: u64,
    links: BTreeMap<(usize, usize), Link>,
    /// By machine and number.
    ports: BTreeMap<(usize, u16), Port>,
    /// The two ends of a connection have the numbers 2n and 2n + 1.
    ends: Vec<End>,
    /// The ends that have packets under way.
    sending: BTreeSet<usize>,
    /// The responses that have come for connections which programs had closed, each with its machine.
    unread: Vec<(usize, Vec<u8>)>,
}

#[derive(Default)]
struct Port {
    backlog: VecDeque<usize>,
    waker: Option<Waker>,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "four events that come in any order")]
struct End {
    machine: usize,
    /// Only a program's end has one.
    route: Option<Route>,
    /// Cancelled when the close or a reset of the other end arrives.
    left: CancellationToken,
    /// The packets under way from here, each with the earliest time of its arrival.
    sent: VecDeque<(u64, Packet)>,
    resend_ms: u64,
    /// The bytes that were written here, and not yet read at the other end.
    unread_bytes: usize,
    received: VecDeque<u8>,
    is_open: bool,
    has_ended: bool,
    is_reset: bool,
    /// No process has this end any more.
    is_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

enum Packet {
    /// To this port.
    Connect(u16),
    Accept,
    Data(Vec<u8>),
    Finish,
    Reset,
}

impl Net {
    pub(crate) fn new(dice: Dice, latency_ms: u64) -> Self {
        let (links, ports, ends, sending, unread) = Default::default();
        Self(Arc::new(Mutex::new(State { dice, latency_ms, links, ports, ends, sending, unread })))
    }

    /// Opens a machine's port for a new process.
    pub(crate) fn listen(&self, machine: usize, number: u16) -> Card {
        self.state().ports.insert((machine, number), Port::default());
        Card { net: self.clone(), machine, port: number, route: None }
    }

    /// The card of a program, which only dials.
    pub(crate) fn card(&self, machine: usize, route: Route) -> Card {
        Card { net: self.clone(), machine, port: 0, route: Some(route) }
    }

    pub(crate) fn change_link(&self, from: usize, to: usize, change: impl FnOnce(&mut Link)) {
        change(self.state().links.entry((from, to)).or_default());
    }

    /// Closes all sockets of a machine. Its peers are told, as the kernel does for a process that has ended.
    pub(crate) fn close_all(&self, machine: usize) {
        let state = &mut *self.state();
        state.ports.retain(|(owner, _), _| *owner != machine);
        state.open_ends(machine).into_iter().for_each(|end| state.close(end));
    }

    /// Forgets all sockets of a machine, as a power cut does. Its peers learn of it only when they send something.
    pub(crate) fn forget_all(&self, machine: usize) {
        let state = &mut *self.state();
        state.ports.retain(|(owner, _), _| *owner != machine);
        for end in state.open_ends(machine) {
            state.ends[end].is_closed = true;
            state.ends[end].sent.clear();
        }
    }

    /// Resets all connections of a machine at both ends. The packets under way are lost.
    pub(crate) fn reset_all(&self, machine: usize) {
        let state = &mut *self.state();
        for end in state.open_ends(machine).into_iter().flat_map(|end| [end, end ^ 1]) {
            state.ends[end].sent.clear();
            state.receive(end, Packet::Reset);
        }
    }

    /// Delivers the packets that are due. Returns the responses that no program will read, each with its machine.
    pub(crate) fn deliver(&self) -> Vec<(usize, Vec<u8>)> {
        let (state, now) = (&mut *self.state(), now());
        for end in std::mem::take(&mut state.sending) {
            while let Some(packet) = state.next_due(end, now) {
                state.receive(end ^ 1, packet);
            }
            if !state.ends[end].sent.is_empty() {
                state.sending.insert(end);
            }
        }
        std::mem::take(&mut state.unread)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn open_ends(&self, machine: usize) -> Vec<usize> {
        (0..self.ends.len()).filter(|end| self.ends[*end].machine == machine && !self.ends[*end].is_closed).collect()
    }

    fn link(&self, end: usize) -> Option<&Link> {
        self.links.get(&(self.ends[end].machine, self.ends[end ^ 1].machine))
    }

    fn send(&mut self, end: usize, packet: Packet) {
        let delay_ms = self.latency_ms + self.link(end).map_or(0, |link| link.delay_ms);
        let (from, to) = (self.ends[end].machine, self.ends[end ^ 1].machine);
        let mut leaves = now();
        if let (Some(link), Packet::Data(bytes)) = (self.links.get_mut(&(from, to)), &packet)
            && link.kib_ms > 0
        {
            link.busy_until = link.busy_until.max(leaves) + bytes.len() as u64 * link.kib_ms / 1_024;
            leaves = link.busy_until;
        }
        let extra_ms = match (&packet, self.ends[end].route) {
            (Packet::Finish, Some(Route::ProxyThatKeepsOpen)) => return,
            // hyper's pool closes connections in the order of a hash map, so that must not throw the dice.
            (Packet::Finish, Some(_)) => 0,
            _ if self.is_straggler(end) => self.dice.magnitude(20..=STRAGGLER_MS_MAX),
            _ => self.dice.within(0..=delay_ms.div_ceil(4)),
        };
        self.ends[end].sent.push_back((leaves + delay_ms + extra_ms, packet));
        self.sending.insert(end);
    }

    fn is_straggler(&self, end: usize) -> bool {
        self.link(end).is_some_and(|link| link.straggler_percent > 0 && self.dice.percent(link.straggler_percent))
    }

    fn next_due(&mut self, end: usize, now: u64) -> Option<Packet> {
        let (due, packet) = self.ends[end].sent.front()?;
        if *due > now {
            return None;
        }
        let is_large = matches!(packet, Packet::Data(bytes) if bytes.len() > NARROW_BYTES);
        let is_dial = matches!(packet, Packet::Connect(_));
        let is_dialer = end.is_multiple_of(2);
        let is_response = !is_dialer && matches!(packet, Packet::Data(_));
        let is_cut = self.link(end).is_some_and(|link| {
            link.cuts > 0
                || (link.firewalls > 0 && is_dialer)
                || (link.dropped_dials > 0 && is_dial)
                || (link.mutes > 0 && is_response)
                || (link.narrows > 0 && is_large)
        });
        let end = &mut self.ends[end];
        if is_cut && end.is_closed && end.route == Some(Route::Direct) {
            end.sent.clear();
            return None;
        }
        if is_cut {
            end.resend_ms = (end.resend_ms * 2).clamp(RESEND_FIRST_MS, RESEND_LONGEST_MS);
            end.sent.front_mut()?.0 = now + end.resend_ms;
            return None;
        }
        end.resend_ms = 0;
        end.sent.pop_front().map(|(_, packet)| packet)
    }

    fn receive(&mut self, number: usize, packet: Packet) {
        let end = &mut self.ends[number];
        match packet {
            Packet::Connect(to) => match self.ports.get_mut(&(end.machine, if to % 2 == 1 { API_PORT } else { to })) {
                Some(port) => {
                    end.is_closed = false;
                    port.backlog.push_back(number);
                    wake(&mut port.waker);
                    return self.send(number, Packet::Accept);
                }
                None => return self.send(number, Packet::Reset),
            },
            Packet::Data(bytes) if end.is_closed && end.route.is_some() => {
                self.unread.push((end.machine, bytes));
                return self.send(number, Packet::Reset);
            }
            Packet::Data(_) | Packet::Accept if end.is_closed => return self.send(number, Packet::Reset),
            Packet::Accept => end.is_open = true,
            Packet::Data(bytes) => end.received.extend(bytes),
            Packet::Finish => {
                end.has_ended = true;
                end.left.cancel();
            }
            Packet::Reset => {
                end.is_reset = true;
                end.left.cancel();
                wake(&mut end.writer);
            }
        }
        wake(&mut end.reader);
    }

    fn close(&mut self, number: usize) {
        let end = &mut self.ends[number];
        (end.reader, end.writer, end.received) = Default::default();
        if !std::mem::replace(&mut end.is_closed, true) {
            self.send(number, Packet::Finish);
        }
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
