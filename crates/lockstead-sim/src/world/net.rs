//! The network between machines: TCP connections over links that can be cut, slowed or narrowed in each direction.
//!
//! As in TCP, bytes arrive whole and in order, or the connection ends. A packet that meets a cut link is sent again,
//! after a pause that doubles each time. So old requests can arrive long after a partition has healed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use futures::future::BoxFuture;
use lockstead_raft::sim::{Listener, Network, Socket};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::dice::Dice;
use crate::trace::now;

/// The most bytes that a sender may have under way or unread. A write waits beyond that.
const WINDOW_BYTES: usize = 256 << 10;
const PACKET_BYTES_MAX: usize = 4 << 10;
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
    busy_until: u64,
}

struct State {
    dice: Dice,
    latency_ms: u64,
    links: BTreeMap<(usize, usize), Link>,
    ports: BTreeMap<usize, Port>,
    /// The two ends of a connection have the numbers 2n and 2n + 1.
    ends: Vec<End>,
    /// The ends that have packets under way.
    sending: BTreeSet<usize>,
}

#[derive(Default)]
struct Port {
    number: u16,
    backlog: VecDeque<usize>,
    waker: Option<Waker>,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "four events that come in any order")]
struct End {
    machine: usize,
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

/// A machine's access to the network: it dials, and it is the machine's peer port.
#[derive(Clone)]
pub(crate) struct Card {
    net: Net,
    machine: usize,
}

struct Stream {
    net: Net,
    end: usize,
}

impl Net {
    pub(crate) fn new(dice: Dice, latency_ms: u64) -> Self {
        let (links, ports, ends, sending) = Default::default();
        Self(Arc::new(Mutex::new(State { dice, latency_ms, links, ports, ends, sending })))
    }

    /// Opens a machine's peer port for a new process.
    pub(crate) fn listen(&self, machine: usize, number: u16) -> Card {
        self.state().ports.insert(machine, Port { number, ..Port::default() });
        Card { net: self.clone(), machine }
    }

    pub(crate) fn change_link(&self, from: usize, to: usize, change: impl FnOnce(&mut Link)) {
        change(self.state().links.entry((from, to)).or_default());
    }

    /// Closes all sockets of a machine. Its peers are told, as the kernel does for a process that has ended.
    pub(crate) fn close_all(&self, machine: usize) {
        let state = &mut *self.state();
        state.ports.remove(&machine);
        state.open_ends(machine).into_iter().for_each(|end| state.close(end));
    }

    /// Forgets all sockets of a machine, as a power cut does. Its peers learn of it only when they send something.
    pub(crate) fn forget_all(&self, machine: usize) {
        let state = &mut *self.state();
        state.ports.remove(&machine);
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

    /// Delivers the packets that are due.
    pub(crate) fn deliver(&self) {
        let (state, now) = (&mut *self.state(), now());
        for end in std::mem::take(&mut state.sending) {
            while let Some(packet) = state.next_due(end, now) {
                state.receive(end ^ 1, packet);
            }
            if !state.ends[end].sent.is_empty() {
                state.sending.insert(end);
            }
        }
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
        let due = leaves + delay_ms + self.dice.within(0..=delay_ms.div_ceil(4));
        self.ends[end].sent.push_back((due, packet));
        self.sending.insert(end);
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
            Packet::Connect(to) => match self.ports.get_mut(&end.machine).filter(|port| port.number == to) {
                Some(port) => {
                    end.is_closed = false;
                    port.backlog.push_back(number);
                    wake(&mut port.waker);
                    return self.send(number, Packet::Accept);
                }
                None => return self.send(number, Packet::Reset),
            },
            Packet::Data(_) | Packet::Accept if end.is_closed => return self.send(number, Packet::Reset),
            Packet::Accept => end.is_open = true,
            Packet::Data(bytes) => end.received.extend(bytes),
            Packet::Finish => end.has_ended = true,
            Packet::Reset => {
                end.is_reset = true;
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

impl Network for Card {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let (machine, port) = super::parse_address(address).ok_or(io::ErrorKind::NotFound)?;
            let end = {
                let mut state = self.net.state();
                if state.links.get(&(self.machine, machine)).is_some_and(|link| link.failed_dials > 0) {
                    return Err(io::Error::other("no new connections"));
                }
                let end = state.ends.len();
                state.ends.push(End { machine: self.machine, ..End::default() });
                state.ends.push(End { machine, is_closed: true, ..End::default() });
                state.send(end, Packet::Connect(port));
                end
            };
            let stream = Stream { net: self.net.clone(), end };
            let connected = poll_fn(|context| match &mut self.net.state().ends[end] {
                End { is_open: true, .. } => Poll::Ready(Ok(())),
                End { is_reset: true, .. } => Poll::Ready(Err(io::ErrorKind::ConnectionRefused)),
                end => wait(&mut end.reader, context),
            });
            connected.await?;
            Ok(Box::new(stream) as Box<dyn Socket>)
        })
    }
}

impl Listener for Card {
    fn address(&self) -> io::Result<SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn next(&mut self) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(poll_fn(|context| {
            let mut state = self.net.state();
            let Some(port) = state.ports.get_mut(&self.machine) else { return Poll::Pending };
            match port.backlog.pop_front() {
                Some(end) => Poll::Ready(Ok(Box::new(Stream { net: self.net.clone(), end }) as Box<dyn Socket>)),
                None => wait(&mut port.waker, context),
            }
        }))
    }
}

fn wait<T>(waker: &mut Option<Waker>, context: &Context<'_>) -> Poll<T> {
    *waker = Some(context.waker().clone());
    Poll::Pending
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut state = self.net.state();
        let end = &mut state.ends[self.end];
        let bytes = end.received.len().min(into.remaining());
        match end {
            _ if bytes > 0 => into.put_slice(&end.received.make_contiguous()[..bytes]),
            End { has_ended: true, .. } => {}
            End { is_reset: true, .. } => return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            _ => return wait(&mut end.reader, context),
        }
        end.received.drain(..bytes);
        let other = &mut state.ends[self.end ^ 1];
        other.unread_bytes -= bytes;
        wake(&mut other.writer);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.net.state();
        let end = &mut state.ends[self.end];
        if end.is_reset || end.is_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if end.unread_bytes == WINDOW_BYTES {
            return wait(&mut end.writer, context);
        }
        let taken = bytes.len().min(WINDOW_BYTES - end.unread_bytes).min(PACKET_BYTES_MAX);
        end.unread_bytes += taken;
        state.send(self.end, Packet::Data(bytes[..taken].to_vec()));
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.net.state().send(self.end, Packet::Finish);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.net.state().close(self.end);
    }
}
