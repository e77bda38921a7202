//! Messages to the service manager, by the protocol of `sd_notify(3)`.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use super::platform::abstract_socket;

/// How long a message may wait for room in the manager's queue.
const SEND_TIME_MAX: Duration = Duration::from_secs(2);

/// The service manager that started this process, and wants to hear from it.
pub(crate) struct ServiceManager(OsString);

impl ServiceManager {
    /// The variable stays set: a node that starts over needs it again, and it starts no other program.
    pub(crate) fn from_env() -> Option<Self> {
        std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()).map(Self)
    }

    /// Sends one message of `NAME=VALUE` lines.
    pub(crate) fn send(&self, lines: &str) -> io::Result<()> {
        let address = match self.0.as_bytes().strip_prefix(b"@") {
            Some(name) => abstract_socket(name),
            None => SocketAddr::from_pathname(&self.0),
        }?;
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(SEND_TIME_MAX))?;
        socket.send_to_addr(lines.as_bytes(), &address).map(drop)
    }
}
