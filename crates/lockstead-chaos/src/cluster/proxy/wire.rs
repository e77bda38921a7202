//! One direction of a long link: every piece arrives half a round trip after it was sent.

use std::io::{self, Read};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;
use std::time::Instant;

use super::Shared;
use crate::clock::{now, pause_until};

/// With so many pieces on their way, the sender has to wait.
const IN_FLIGHT_MAX: usize = 256;

/// What was read, and when.
type Piece = (io::Result<Vec<u8>>, Instant);

pub(super) struct Wire {
    opened: Instant,
    /// It takes a thread, so it is only there once the link has had a round trip.
    in_flight: Option<Receiver<Piece>>,
}

impl Wire {
    pub(super) fn new() -> Self {
        Self { opened: now(), in_flight: None }
    }

    /// Reads the next piece once it has arrived. The stream and the buffer must be the same each time.
    pub(super) fn read(&mut self, from: &mut TcpStream, buffer: &mut [u8], shared: &Shared) -> io::Result<usize> {
        let (read, sent) = match &self.in_flight {
            None => (from.read(buffer), now()),
            Some(in_flight) => {
                let (piece, sent) = in_flight.recv().map_err(io::Error::other)?;
                (piece.and_then(|piece| piece.as_slice().read(buffer)), sent)
            }
        };
        let round_trip = shared.state().round_trip;
        if !round_trip.is_zero() {
            shared.state().deeds.slowed += 1;
            if self.in_flight.is_none() {
                self.in_flight = Some(read_ahead(from.try_clone()?, buffer.len()));
            }
            // Nothing is sent before TCP's handshake is over.
            pause_until(sent.max(self.opened + round_trip) + round_trip / 2);
        }
        read
    }
}

fn read_ahead(mut from: TcpStream, piece_bytes_max: usize) -> Receiver<Piece> {
    let (sender, in_flight) = sync_channel(IN_FLIGHT_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; piece_bytes_max];
        loop {
            let read = from.read(&mut buffer);
            let is_last = !matches!(read, Ok(1..));
            if sender.send((read.map(|bytes| buffer[..bytes].to_vec()), now())).is_err() || is_last {
                return;
            }
        }
    });
    in_flight
}
