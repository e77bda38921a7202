//! The request of `ssh -O stop`, after which a control master takes no new sessions. Its running sessions go on.
//!
//! A master forwards the agent that it was started with, to every session. So once that agent is stopped, a later job
//! has to start a new master, or it has no keys on the server. OpenSSH's PROTOCOL.mux has the messages.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::output::say;
use crate::system::processes::Process;

const HELLO: u32 = 0x0000_0001;
const VERSION: u32 = 4;
const STOP_LISTENING: u32 = 0x1000_0009;
const OK: u32 = 0x8000_0001;
/// A master with `ControlMaster ask` waits for its user, and the lock is still held.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// Tells a master to take no new sessions, and warns if it may still take them.
pub(super) async fn stop_listening(master: &Process) {
    let Some(socket) = socket_in(&master.title()) else { return };
    let socket = master.directory().join(socket);
    // A master without sessions may exit before it has sent its answer. It removes its socket in either case.
    let is_confirmed = matches!(timeout(ANSWER_TIME_MAX, ask_to_stop(&socket)).await, Ok(Ok(OK)));
    if !is_confirmed && socket.exists() {
        say(&format!(
            "warning: the control master {master} would forward the job's stopped ssh-agent: end it with `ssh -O stop`"
        ));
    }
}

async fn ask_to_stop(socket: &Path) -> io::Result<u32> {
    let mut stream = UnixStream::connect(socket).await?;
    exchange(&mut stream, HELLO, VERSION).await?;
    let request_id = 0;
    exchange(&mut stream, STOP_LISTENING, request_id).await
}

/// Sends a message with one field, and returns the type of the next message. Each begins with its length.
async fn exchange(stream: &mut UnixStream, kind: u32, field: u32) -> io::Result<u32> {
    stream.write_all([8, kind, field].map(u32::to_be_bytes).as_flattened()).await?;
    let length = stream.read_u32().await?;
    let mut message = stream.take(length.into());
    let kind = message.read_u32().await?;
    copy(&mut message, &mut sink()).await?;
    Ok(kind)
}

/// The path in the title `ssh: PATH [mux]`. As vis(3) does, ssh doubles a backslash there, and writes the bytes outside of
/// ASCII in octal.
fn socket_in(title: &str) -> Option<PathBuf> {
    let mut rest = title.trim_end().strip_prefix("ssh: ")?.strip_suffix(" [mux]")?;
    let mut path = Vec::new();
    while let Some((plain, escape)) = rest.split_once('\\') {
        path.extend(plain.as_bytes());
        if let Some(byte) = escape.get(..3).and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
            path.push(byte);
            rest = &escape[3..];
        } else {
            path.push(b'\\');
            rest = escape.strip_prefix('\\').unwrap_or(escape);
        }
    }
    path.extend(rest.as_bytes());
    Some(OsString::from_vec(path).into())
}
