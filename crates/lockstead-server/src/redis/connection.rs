//! One connection of a Redis client.
//!
//! Invariant: a command is dropped once its client has left. Otherwise a command that waited in a paused node could
//! shorten a hold that its client has since renewed through another node.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::draft::Ttls;
use super::failure::Failure;
use super::resp::{self, Parts, Reply};
use super::scripts::Scripts;
use super::session::{self, Session};
use crate::config::ServerConfig;
use crate::gate::Gate;
use crate::metrics::Metrics;
use crate::net::{Client, ConnectionHandle, close_socket, open_socket};
use crate::node::Node;

/// Redis clients keep idle connections for ever. After this time, TCP keepalive checks whether their hosts still exist.
const KEEPALIVE: Duration = Duration::from_mins(5);
/// A connection keeps buffers of this size between commands.
const BUFFER_BYTES: usize = 4_096;

/// The Redis server of a node: the state that all its connections share.
pub(crate) struct Redis<N> {
    node: N,
    config: ServerConfig,
    gate: Arc<Gate<N>>,
    metrics: Arc<Metrics>,
    scripts: Scripts,
}

impl<N: Node> Redis<N> {
    pub(crate) fn start(node: N, config: ServerConfig, gate: Arc<Gate<N>>, metrics: Arc<Metrics>) -> io::Result<Self> {
        Ok(Self { node, config, gate, metrics, scripts: Scripts::start()? })
    }

    /// Serves a connection to its end.
    pub(crate) async fn run(&self, mut stream: TcpStream, handle: ConnectionHandle) {
        let _gone = set_socket_keepalive(&stream, true).and_then(|()| set_tcp_keepidle(&stream, KEEPALIVE));
        {
            let (reader, writer) = stream.split();
            if let Some((stream, client)) = open_socket(reader, writer.as_ref(), &self.config, &handle).await {
                let ended = self.serve(stream, client, &handle).await;
                tracing::debug!(?ended, "a Redis connection ended");
            }
        }
        close_socket(stream, &handle).await;
    }

    async fn serve(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        client: Client<'_>,
        handle: &ConnectionHandle,
    ) -> io::Result<()> {
        let config = &self.config;
        let ttls = Ttls { max_ms: config.ttl_ms_max, default_ms: config.redis_default_ttl_ms };
        let mut session = Session::new(&self.node, &self.gate, &self.scripts, ttls, client.sender);
        let (mut input, mut output) = (Vec::with_capacity(BUFFER_BYTES), Vec::new());
        let mut grace_over = pin!(async {
            handle.close.cancelled().await;
            sleep(config.drain_grace).await;
        });
        loop {
            let reading = self.read(&mut stream, &mut input, session.is_admitted());
            let Some(read) = handle.close.run_until_cancelled(reading).await else { return Ok(()) };
            let (reply, is_last) = match read? {
                Ok(parts) => {
                    handle.activity.enter_busy();
                    let command = String::from_utf8_lossy(&parts[0]).to_ascii_lowercase();
                    let replying = pin!(session.reply(&command, &parts[1..]));
                    let reply = tokio::select! {
                        biased;
                        reply = client.while_connected(replying) => reply?,
                        () = &mut grace_over => Reply::Error(Failure::OutcomeUnknown),
                    };
                    self.count(&command, &reply);
                    (reply, command == "quit")
                }
                Err(why) => {
                    handle.activity.note_unread_input();
                    (Reply::Error(Failure::General(format!("Protocol error: {why}"))), true)
                }
            };
            handle.activity.enter_idle();
            reply.write(session.version, &mut output);
            let writing = async { stream.write_all(&output).await.and(stream.flush().await) };
            tokio::select! {
                biased;
                written = timeout(config.idle_timeout, writing) => written??,
                // The client is not reading, and the connection has to close: its slot is needed, or the node is
                // stopping.
                () = handle.close.cancelled() => return Ok(()),
            }
            if is_last {
                return stream.shutdown().await;
            }
            output.clear();
            output.shrink_to(BUFFER_BYTES);
            input.shrink_to(BUFFER_BYTES);
        }
    }

    /// Reads the next command, or says why the input is none. Only an admitted client may stay idle without a timeout.
    async fn read(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
        input: &mut Vec<u8>,
        is_admitted: bool,
    ) -> io::Result<Result<Parts, &'static str>> {
        let mut deadline = (!is_admitted).then(|| Instant::now() + self.config.header_timeout);
        loop {
            match resp::parse(input) {
                Ok(Some((parts, bytes))) => {
                    input.drain(..bytes);
                    return Ok(Ok(parts));
                }
                Ok(None) if !input.is_empty() => {
                    deadline.get_or_insert(Instant::now() + self.config.body_timeout);
                }
                Ok(None) => {}
                Err(why) => return Ok(Err(why)),
            }
            let reading = stream.read_buf(input);
            let bytes =
                if let Some(deadline) = deadline { timeout_at(deadline, reading).await? } else { reading.await };
            if bytes? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    fn count(&self, command: &str, reply: &Reply) {
        let result = match reply {
            Reply::Error(failure) if failure.means_unavailable() => "unavailable",
            Reply::Error(_) => "error",
            _ => "ok",
        };
        self.metrics.requests.count_redis(if session::is_known(command) { command } else { "unknown" }, result);
    }
}
