//! The memory of long responses that their clients have yet to read.
//!
//! Any connection may leave its response unread until the idle timeout, and there are thousands of connections. So long
//! responses are kept here, and a connection gets them a chunk at a time. Other connections must be able to drop them,
//! because a connection whose client doesn't read is not polled.
//!
//! Invariant: the responses take at most [`BYTES_MAX`] together, unless there is only one.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::body::Bytes;
use tokio::time::Instant;

/// A response of up to this size stays with its connection.
pub(crate) const SHORT_BYTES_MAX: usize = 64 << 10;
const BYTES_MAX: usize = 32 << 20;
const CHUNK_BYTES: usize = 16 << 10;
/// The least time between two warnings about dropped responses.
const WARN_INTERVAL: Duration = Duration::from_mins(1);

/// The long responses of one server. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Unsent(Arc<Mutex<Responses>>);

#[derive(Default)]
struct Responses {
    /// A response gets a new number with each chunk. So the first is the one whose client has not read for longest.
    by_number: BTreeMap<u64, Bytes>,
    last_number: u64,
    bytes: usize,
    warned_at: Option<Instant>,
}

/// The chunks of a long response. They end with an error if the response was dropped.
pub(crate) struct Chunks {
    unsent: Unsent,
    number: u64,
    bytes_left: usize,
}

impl Unsent {
    /// Keeps a response until it is sent. To make room, it drops those whose clients have not read for longest.
    pub(crate) fn keep(&self, response: Bytes) -> Chunks {
        let (mut responses, bytes_left) = (self.responses(), response.len());
        while responses.bytes + bytes_left > BYTES_MAX
            && let Some(&oldest) = responses.by_number.keys().next()
        {
            responses.remove(oldest);
            if responses.warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARN_INTERVAL) {
                responses.warned_at = Some(Instant::now());
                let mebibytes = BYTES_MAX >> 20;
                tracing::warn!(
                    "dropping the responses of slow clients, because {mebibytes} MiB are waiting to be read"
                );
            }
        }
        Chunks { unsent: self.clone(), number: responses.add(response), bytes_left }
    }

    fn responses(&self) -> MutexGuard<'_, Responses> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Responses {
    fn add(&mut self, response: Bytes) -> u64 {
        (self.last_number, self.bytes) = (self.last_number + 1, self.bytes + response.len());
        self.by_number.insert(self.last_number, response);
        self.last_number
    }

    fn remove(&mut self, number: u64) -> Option<Bytes> {
        self.by_number.remove(&number).inspect(|response| self.bytes -= response.len())
    }
}

impl Chunks {
    pub(crate) fn bytes_left(&self) -> usize {
        self.bytes_left
    }
}

impl Iterator for Chunks {
    type Item = io::Result<Bytes>;

    fn next(&mut self) -> Option<io::Result<Bytes>> {
        if self.bytes_left == 0 {
            return None;
        }
        let mut responses = self.unsent.responses();
        let Some(response) = responses.remove(self.number) else {
            return Some(Err(io::Error::other("the response was dropped, because its client was slow to read it")));
        };
        // The chunk is a copy, because a slice would keep the whole response in memory.
        let chunk =
            Bytes::copy_from_slice(&response[response.len() - self.bytes_left..][..self.bytes_left.min(CHUNK_BYTES)]);
        self.bytes_left -= chunk.len();
        if self.bytes_left > 0 {
            self.number = responses.add(response);
        }
        Some(Ok(chunk))
    }
}

impl Drop for Chunks {
    fn drop(&mut self) {
        self.unsent.responses().remove(self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(bytes: usize) -> Bytes {
        (0..=250).cycle().take(bytes).collect()
    }

    fn rest_of(chunks: Chunks) -> Option<Bytes> {
        Some(chunks.collect::<io::Result<Vec<_>>>().ok()?.concat().into())
    }

    #[test]
    fn the_response_whose_client_has_not_read_for_longest_makes_room() {
        let (unsent, third) = (Unsent::default(), response(BYTES_MAX / 3));
        let [mut read, stalled, later] = [(); 3].map(|()| unsent.keep(third.clone()));
        read.next();
        let new = unsent.keep(third.clone());
        assert!(rest_of(stalled).is_none());
        assert_eq!(rest_of(read), Some(third.slice(CHUNK_BYTES..)));
        assert_eq!([later, new].map(rest_of), [Some(third.clone()), Some(third)]);
    }

    #[test]
    fn a_response_above_the_limit_is_sent_and_one_whose_client_has_left_takes_no_room() {
        let (unsent, large) = (Unsent::default(), response(BYTES_MAX + 1));
        assert_eq!(rest_of(unsent.keep(large.clone())), Some(large.clone()));
        drop(unsent.keep(large));
        assert_eq!(unsent.responses().bytes, 0);
    }
}
