//! The detection of a client that has closed its connection, without reading its input.
//!
//! `until_left` waits for the runtime to see the close. `has_left` asks the kernel.

#[cfg(target_os = "linux")]
pub(super) use linux::{has_left, until_left};
#[cfg(not(target_os = "linux"))]
pub(super) use posix::{has_left, until_left};

#[cfg(target_os = "linux")]
mod linux {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    use tokio::io::Interest;
    use tokio::net::TcpStream;

    pub(crate) async fn until_left(socket: &TcpStream) {
        // Wait for priority readiness, which a close sets. Read readiness would also fire on unread input.
        let _closed_or_failed = socket.ready(Interest::PRIORITY).await;
    }

    pub(crate) fn has_left(socket: &TcpStream) -> bool {
        let mut ends = [PollFd::new(socket, PollFlags::RDHUP)];
        poll(&mut ends, Some(&Timespec::default())).is_ok_and(|ended| ended > 0)
    }
}

#[cfg(any(not(target_os = "linux"), test))]
mod posix {
    use std::time::Duration;

    use rustix::io::Errno;
    use rustix::net::{RecvFlags, recv};
    use tokio::io::Interest;
    use tokio::net::TcpStream;
    use tokio::time::sleep;

    /// A socket with unread input is always readable, so it is checked at this interval.
    const POLL: Duration = Duration::from_millis(20);

    pub(crate) async fn until_left(socket: &TcpStream) {
        while matches!(socket.peek(&mut [0]).await, Ok(1..))
            && socket.ready(Interest::READABLE).await.is_ok_and(|ready| !ready.is_read_closed())
        {
            sleep(POLL).await;
        }
    }

    /// This misses a close behind unread input, which only [`until_left`] sees.
    pub(crate) fn has_left(socket: &TcpStream) -> bool {
        !matches!(recv(socket, &mut [0_u8], RecvFlags::PEEK), Ok((1.., _)) | Err(Errno::AGAIN | Errno::INTR))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::timeout;

    use super::posix::{has_left, until_left};

    #[tokio::test]
    async fn the_posix_form_sees_a_close_and_leaves_the_input_unread() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for input in ["", "unread"] {
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (mut socket, _) = listener.accept().await.unwrap();
            client.write_all(input.as_bytes()).await.unwrap();
            {
                let mut leaving = pin!(until_left(&socket));
                assert!(timeout(Duration::from_millis(50), &mut leaving).await.is_err() && !has_left(&socket));
                drop(client);
                timeout(Duration::from_secs(30), leaving).await.unwrap();
            }
            let mut read = String::new();
            socket.read_to_string(&mut read).await.unwrap();
            assert_eq!(read, input);
            assert!(has_left(&socket));
        }
    }
}
