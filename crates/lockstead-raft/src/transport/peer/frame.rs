//! Frames: a length (4 bytes, big-endian), a version byte, a bincode body.
//!
//! Invariant: a frame takes memory as its bytes arrive, whatever length it claims. Each connection has room of its own
//! for [`OWN_BYTES_MAX`], so small frames and heartbeats never depend on anybody else. What large frames need beyond
//! that comes out of the host's budget for all connections; if that is used up, the connection that needs more is closed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use lockstead_core::{Level, encoding};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, split};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::starts::PeerProcess;
use crate::host::Socket;

/// The most bytes of a frame, version byte included: a snapshot with all keys, job records and notes on locks fits.
pub(super) const FRAME_BYTES_MAX: usize = 40 << 20;
/// The most bytes of a frame before both ends know each other.
const HELLO_BYTES_MAX: usize = 64 << 10;
/// The version of all bodies.
const FRAME_VERSION: u8 = 1;
const LENGTH_BYTES: usize = 4;
/// A larger write buffer is not kept for the next frame.
const BUFFER_BYTES_KEPT: usize = 1 << 20;
/// Room for at least this is made before each read.
const READ_BYTES: usize = 8 << 10;
/// What each connection may hold in any case: an append of the largest batch fits.
const OWN_BYTES_MAX: usize = 128 << 10;
/// A connection whose frame has begun and of which nothing more comes for so long is closed: it takes up room.
const STALL_MAX: Duration = Duration::from_secs(5);

/// Appends a whole frame to a buffer, which is left as it was if the message does not fit into one.
pub(super) fn append_frame<T: Serialize>(buffer: &mut Vec<u8>, message: &T) -> io::Result<()> {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; LENGTH_BYTES]);
    buffer.push(FRAME_VERSION);
    encoding::encode_onto(buffer, message);
    let length = buffer.len() - start - LENGTH_BYTES;
    let header = u32::try_from(length).ok().filter(|_| length <= FRAME_BYTES_MAX);
    let Some(header) = header else {
        buffer.truncate(start);
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "a message that fits into no frame"));
    };
    buffer[start..start + LENGTH_BYTES].copy_from_slice(&header.to_be_bytes());
    Ok(())
}

/// Reads a frame's content, from the version byte on.
pub(super) fn decode<T: DeserializeOwned>(content: &[u8]) -> io::Result<T> {
    let Some((&version, body)) = content.split_first() else { return Err(malformed("an empty frame")) };
    if version != FRAME_VERSION {
        return Err(malformed(format!("frame version {version} instead of {FRAME_VERSION}")));
    }
    encoding::decode(body).map_err(malformed)
}

pub(super) fn malformed(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// Writes frames that are encoded already.
pub(super) struct FrameWriter(WriteHalf<Box<dyn Socket>>);

impl FrameWriter {
    /// Hands all of it to the socket. If the future is dropped, the connection is of no use any more.
    pub(super) async fn write(&mut self, frames: &[u8]) -> io::Result<()> {
        self.0.write_all(frames).await?;
        // TLS may keep some of it.
        self.0.flush().await
    }
}

/// The reading half of a connection.
pub(super) struct FrameReader {
    socket: ReadHalf<Box<dyn Socket>>,
    frame_bytes_max: usize,
    /// What was read and is not decoded yet.
    arrived: BytesMut,
    budget: Arc<Semaphore>,
    /// What `arrived` takes of the budget.
    shared: Option<OwnedSemaphorePermit>,
}

impl FrameReader {
    fn new(socket: ReadHalf<Box<dyn Socket>>, budget: Arc<Semaphore>) -> Self {
        Self { socket, frame_bytes_max: HELLO_BYTES_MAX, arrived: BytesMut::new(), budget, shared: None }
    }

    /// The next message. Dropping the future loses nothing.
    ///
    /// # Errors
    /// `UnexpectedEof` if the other end closed; the connection is of no use after any error.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        loop {
            if let Some(content) = self.take_frame()? {
                return decode(&content);
            }
            self.read_more().await?;
        }
    }

    async fn read_more(&mut self) -> io::Result<()> {
        let has_begun = !self.arrived.is_empty();
        let room = self.make_room()?;
        let mut arrived = (&mut self.arrived).limit(room);
        let reading = self.socket.read_buf(&mut arrived);
        let read = if has_begun { timeout(STALL_MAX, reading).await?? } else { reading.await? };
        if read == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// The bytes of the next frame, once its length has arrived.
    fn frame_bytes(&self) -> Option<usize> {
        self.arrived.first_chunk().map(|length| LENGTH_BYTES + u32::from_be_bytes(*length) as usize)
    }

    /// The content of the next frame, if all of it has arrived.
    fn take_frame(&mut self) -> io::Result<Option<BytesMut>> {
        let Some(bytes) = self.frame_bytes() else { return Ok(None) };
        if bytes - LENGTH_BYTES > self.frame_bytes_max {
            let why = format!("a frame of {} bytes; allowed: {}", bytes - LENGTH_BYTES, self.frame_bytes_max);
            return Err(malformed(why));
        }
        if self.arrived.len() < bytes {
            return Ok(None);
        }
        let mut frame = self.arrived.split_to(bytes);
        frame.advance(LENGTH_BYTES);
        if self.shared.take().is_some() {
            // Else the memory of the large frame would stay with the connection.
            self.arrived = BytesMut::from(&self.arrived[..]);
        }
        Ok(Some(frame))
    }

    /// Makes room for the next read, as much again as has arrived, and tells how much it is.
    fn make_room(&mut self) -> io::Result<usize> {
        let (arrived, frame) = (self.arrived.len(), self.frame_bytes().unwrap_or(0));
        let room = frame.saturating_sub(arrived).min(arrived).max(READ_BYTES);
        let beyond_own = (arrived + room).min(frame).saturating_sub(OWN_BYTES_MAX);
        let more = beyond_own.saturating_sub(self.shared.as_ref().map_or(0, OwnedSemaphorePermit::num_permits));
        if more > 0 {
            let more = u32::try_from(more).ok().and_then(|more| self.budget.clone().try_acquire_many_owned(more).ok());
            let more = more.ok_or_else(|| io::Error::other("too many large frames at a time"))?;
            match &mut self.shared {
                Some(shared) => shared.merge(more),
                None => self.shared = Some(more),
            }
        }
        self.arrived.reserve(room);
        Ok(room)
    }
}

fn clear(buffer: &mut Vec<u8>) {
    buffer.clear();
    if buffer.capacity() > BUFFER_BYTES_KEPT {
        *buffer = Vec::new();
    }
}

/// A connection that is used by one task.
pub(super) struct Connection {
    reader: FrameReader,
    writer: FrameWriter,
    /// The frames to write, of which `written` bytes are with the socket already.
    buffer: Vec<u8>,
    written: usize,
    peer: Option<PeerProcess>,
    /// The highest level of the member that was dialed.
    pub(super) level: Level,
}

impl Connection {
    /// A connection that takes only small frames, until [`Self::trust`].
    pub(super) fn on(socket: Box<dyn Socket>, budget: Arc<Semaphore>) -> Self {
        let (reader, writer) = split(socket);
        Self {
            reader: FrameReader::new(reader, budget),
            writer: FrameWriter(writer),
            buffer: Vec::new(),
            written: 0,
            peer: None,
            level: Level::ONE,
        }
    }

    /// The other end is known: take frames of full size.
    pub(super) fn trust(&mut self) {
        self.reader.frame_bytes_max = FRAME_BYTES_MAX;
    }

    /// The other end is this process.
    pub(super) fn met(&mut self, peer: PeerProcess) {
        self.peer = Some(peer);
    }

    /// The process at the other end, if it was checked.
    pub(super) fn peer(&self) -> Option<&PeerProcess> {
        self.peer.as_ref()
    }

    /// Writes a message. If the future is dropped, the connection is of no use any more.
    pub(super) async fn send<T: Serialize>(&mut self, message: &T) -> io::Result<()> {
        self.sending(message).0.await
    }

    /// As [`Self::send`], for several messages in one write.
    pub(super) async fn send_all<T: Serialize>(&mut self, mut messages: impl Iterator<Item = T>) -> io::Result<()> {
        self.buffer.clear();
        messages.try_for_each(|message| append_frame(&mut self.buffer, &message))?;
        self.writer.write(&self.buffer).await?;
        clear(&mut self.buffer);
        Ok(())
    }

    /// As [`Self::send`], and lends the reader for the time that the writing takes.
    pub(super) fn sending<'a, T: Serialize>(
        &'a mut self,
        message: &T,
    ) -> (impl Future<Output = io::Result<()>> + use<'a, T>, &'a mut FrameReader) {
        let Self { reader, writer, buffer, .. } = self;
        buffer.clear();
        let encoded = append_frame(buffer, message);
        let sent = async move {
            encoded?;
            writer.write(buffer).await?;
            clear(buffer);
            Ok(())
        };
        (sent, reader)
    }

    /// Buffers a message, which [`Self::receive_and_send`] writes. All of it must be written before [`Self::send`].
    pub(super) fn enqueue<T: Serialize>(&mut self, message: &T) -> io::Result<()> {
        self.buffer.drain(..std::mem::take(&mut self.written));
        append_frame(&mut self.buffer, message)
    }

    /// Receives the next message, and meanwhile writes the buffered ones. Dropping the future loses nothing.
    pub(super) async fn receive_and_send<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let Self { reader, writer: FrameWriter(socket), buffer, written, .. } = self;
        let sent = async {
            while *written < buffer.len() {
                match socket.write(&buffer[*written..]).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    bytes => *written += bytes,
                }
            }
            clear(buffer);
            *written = 0;
            socket.flush().await
        };
        tokio::select! {
            biased;
            Err(error) = sent => Err(error),
            received = reader.receive() => received,
        }
    }

    /// Receives a message, or returns `None` if its bytes have kept arriving for `time_max` and more are to come.
    pub(super) async fn receive_part<T: DeserializeOwned>(&mut self, time_max: Duration) -> io::Result<Option<T>> {
        let mut began = None;
        loop {
            if let Some(content) = self.reader.take_frame()? {
                return decode(&content).map(Some);
            }
            if !self.reader.arrived.is_empty() && began.get_or_insert_with(Instant::now).elapsed() >= time_max {
                return Ok(None);
            }
            self.reader.read_more().await?;
        }
    }

    /// See [`FrameReader::receive`].
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        self.reader.receive().await
    }

    pub(super) fn into_halves(self) -> (FrameReader, FrameWriter) {
        (self.reader, self.writer)
    }
}

#[cfg(test)]
mod tests {
    use lockstead_core::keys::{KEYS_MAX, KeyHash, KeySecret, SCOPES_BYTES_MAX, SCOPES_MAX, SECRETS_MAX};
    use lockstead_core::notes::{PAUSE_BYTES_MAX, PAUSES_MAX, SEQUENCE_BYTES_MAX, SEQUENCES_MAX};
    use lockstead_core::{Key, KeyName, Keys, Scope, WallTime};

    use super::*;
    use crate::transport::peer::fakes::socket_pair;

    #[test]
    fn a_frame_is_length_version_body() {
        let mut buffer = vec![9];
        append_frame(&mut buffer, &(1_u64, "ab")).unwrap();
        assert_eq!(buffer, [9, 0, 0, 0, 5, 1, 1, 2, b'a', b'b']);
        assert_eq!(decode::<(u64, String)>(&buffer[5..]).unwrap(), (1, "ab".to_owned()));
    }

    #[test]
    fn what_is_not_exactly_one_message_of_this_version_is_refused() {
        let check = |content: &[u8], expected: &str| {
            let error = decode::<u64>(content).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        };
        check(&[], "an empty frame");
        check(&[0, 5], "frame version 0");
        check(&[2, 5], "frame version 2");
        check(&[1, 5, 0], "1 bytes too many");
        check(&[1], "UnexpectedEnd");
        assert_eq!(decode::<u64>(&[1, 5]).unwrap(), 5);
    }

    #[test]
    fn a_message_too_large_leaves_the_buffer_as_it_was() {
        let mut buffer = vec![7];
        append_frame(&mut buffer, &"x".repeat(FRAME_BYTES_MAX)).unwrap_err();
        assert_eq!(buffer, [7]);
    }

    #[test]
    fn as_many_keys_and_jobs_as_there_may_be_fit_into_a_frame() {
        let (most, hash) = (WallTime(u64::MAX), KeyHash([7; 32]));
        let key = |number: usize| Key {
            name: KeyName::parse(&format!("{number:064}")).unwrap(),
            revision: u64::MAX,
            secrets: vec![KeySecret { hash, until: Some(most) }; SECRETS_MAX],
            scopes: vec![
                Scope::parse(&format!("read:{}", "x".repeat(SCOPES_BYTES_MAX / SCOPES_MAX - 5))).unwrap();
                SCOPES_MAX
            ],
            changed_at: most,
            expires_at: Some(most),
            locks_max: Some(u64::MAX),
        };
        let mut frame = Vec::new();
        append_frame(&mut frame, &Keys::from((0..KEYS_MAX).map(key).collect::<Vec<_>>())).unwrap();
        let with_jobs = frame.len() as u64 + lockstead_core::jobs::JOBS_BYTES_MAX + (1 << 20);
        let notes = PAUSES_MAX * PAUSE_BYTES_MAX + SEQUENCES_MAX * SEQUENCE_BYTES_MAX;
        let reserves = lockstead_core::Limits::reserve(lockstead_core::jobs::JOBS_BYTES_MAX + notes);
        assert!(with_jobs + notes + reserves <= FRAME_BYTES_MAX as u64);
    }

    #[tokio::test]
    async fn a_frame_over_the_limit_ends_the_connection() {
        let (near, far) = socket_pair().await;
        let (mut near, mut far) = (Connection::new(near), Connection::new(far));
        let text = "x".repeat(HELLO_BYTES_MAX);
        far.trust();
        near.send(&text).await.unwrap();
        assert_eq!(far.receive::<String>().await.unwrap(), text);
        far.send(&text).await.unwrap();
        assert_eq!(near.receive::<String>().await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        near.trust();
        near.writer.write(&u32::try_from(FRAME_BYTES_MAX + 1).unwrap().to_be_bytes()).await.unwrap();
        assert_eq!(far.receive::<String>().await.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    /// A frame of the largest size of which the last byte is missing.
    async fn send_unfinished(connection: &mut Connection, bytes: usize) -> io::Result<()> {
        connection.writer.write(&u32::try_from(bytes).unwrap().to_be_bytes()).await?;
        connection.writer.write(&vec![1; bytes - 1]).await
    }

    #[tokio::test]
    async fn unfinished_frames_share_their_room_and_small_ones_need_none_of_it() {
        let room = Arc::new(Semaphore::new(20 << 20));
        let connect = async || {
            let (near, far) = socket_pair().await;
            let (near, mut far) = (Connection::new(near), Connection::new(far));
            far.trust();
            far.reader.budget = room.clone();
            (near, far)
        };
        let (mut first, mut large) = connect().await;
        let text = "x".repeat(10 << 20);
        let (sent, received) = tokio::join!(first.send(&text), large.receive::<String>());
        assert!(sent.is_ok() && received.unwrap() == text);
        assert_eq!(room.available_permits(), 20 << 20, "a frame that was read takes no room");
        assert!(large.reader.arrived.capacity() <= OWN_BYTES_MAX);
        // The first takes most of the room, and keeps it while it waits.
        let stalled = async { tokio::join!(send_unfinished(&mut first, 18 << 20), large.receive::<String>()).1 };
        let others = async {
            while room.available_permits() > (2 << 20) + OWN_BYTES_MAX {
                tokio::task::yield_now().await;
            }
            let (mut second, mut refused) = connect().await;
            let sending = tokio::spawn(async move { send_unfinished(&mut second, FRAME_BYTES_MAX).await });
            let error = refused.receive::<String>().await.unwrap_err();
            assert!(error.to_string().contains("too many large frames"), "{error}");
            drop(refused);
            sending.await.unwrap().unwrap_err();
            let (mut third, mut small) = connect().await;
            let text = "x".repeat(lockstead_core::record::BATCH_BYTES_MAX);
            third.send(&text).await.unwrap();
            assert_eq!(small.receive::<String>().await.unwrap(), text);
        };
        tokio::select! {
            ended = stalled => panic!("{ended:?}"),
            () = others => {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_that_stands_still_ends_its_connection_and_an_idle_one_does_not() {
        let (near, far) = socket_pair().await;
        let (mut near, mut far) = (Connection::new(near), Connection::new(far));
        assert!(timeout(STALL_MAX * 100, far.receive::<u64>()).await.is_err(), "it waits");
        near.writer.write(&[0, 0]).await.unwrap();
        assert_eq!(far.receive::<u64>().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
