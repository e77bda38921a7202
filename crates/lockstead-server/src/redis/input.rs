//! The commands that a client has sent, and that have no reply yet.

use std::io;
use std::time::Duration;

use futures::FutureExt as _;
use lockstead_core::swap::STEPS_MAX;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::{Instant, timeout_at};

use super::command::Command;
use super::resp;

/// A connection keeps buffers of this size between commands.
pub(super) const BUFFER_BYTES: usize = 4_096;
/// A connection reads ahead until it has this many commands, or this many bytes of them.
const COMMANDS_MAX: usize = STEPS_MAX;
const AHEAD_BYTES_MAX: usize = 128 * 1_024;

#[derive(Default)]
pub(super) struct Input {
    bytes: Vec<u8>,
    pub(super) commands: Vec<Command>,
}

/// How long a client may take to send a command.
#[derive(Clone, Copy)]
pub(super) struct Patience {
    /// For the whole command. `None` if the client may stay idle.
    pub(super) in_all: Option<Duration>,
    /// From the command's first byte on.
    pub(super) once_begun: Duration,
}

impl Input {
    /// Reads until there is a command, and then adds those that have arrived behind it. It is safe to cancel.
    ///
    /// The inner error says why the next input is no command. It comes once all commands before it were taken.
    pub(super) async fn read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        patience: Patience,
    ) -> io::Result<Result<(), &'static str>> {
        let mut deadline = patience.in_all.map(|length| Instant::now() + length);
        loop {
            match self.parse() {
                Err(why) if self.commands.is_empty() => return Ok(Err(why)),
                Ok(true) => {}
                Ok(false) | Err(_) => return Ok(Ok(())),
            }
            if self.bytes.is_empty() {
                self.bytes.shrink_to(BUFFER_BYTES);
            }
            self.bytes.reserve(BUFFER_BYTES);
            if !self.commands.is_empty() {
                match stream.read_buf(&mut self.bytes).now_or_never().transpose()? {
                    None | Some(0) => return Ok(Ok(())),
                    Some(_) => continue,
                }
            }
            if !self.bytes.is_empty() {
                deadline.get_or_insert(Instant::now() + patience.once_begun);
            }
            let reading = stream.read_buf(&mut self.bytes);
            let read = if let Some(deadline) = deadline { timeout_at(deadline, reading).await? } else { reading.await };
            if read? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Moves whole commands from the bytes to the commands. Returns whether there is room for more.
    fn parse(&mut self) -> Result<bool, &'static str> {
        let (mut used, mut ahead_bytes) = (0, self.commands.iter().map(Command::bytes).sum::<usize>());
        let result = loop {
            if self.commands.len() >= COMMANDS_MAX || ahead_bytes >= AHEAD_BYTES_MAX {
                break Ok(false);
            }
            match resp::parse(&self.bytes[used..]) {
                Ok(Some((parts, bytes))) => {
                    let command = Command::new(parts);
                    (used, ahead_bytes) = (used + bytes, ahead_bytes + command.bytes());
                    self.commands.push(command);
                }
                incomplete => break incomplete.map(|_| true),
            }
        };
        self.bytes.drain(..used);
        result
    }
}
