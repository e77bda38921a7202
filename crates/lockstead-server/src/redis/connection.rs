//! One connection of a Redis client.
//!
//! Invariants:
//! 1. A command is dropped once its client has left. Otherwise a command that waited in a paused node could shorten a
//!    hold that its client has since renewed through another node.
//! 2. A node that has lost its leader keeps no connection. A Redis client knows one address, and moves to another node
//!    behind it only when its connection closes.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::budgets::Budgets;
use super::command::Command;
use super::failure::Failure;
use super::input::{BUFFER_BYTES, Input, Patience};
use super::key::Ttls;
use super::refusal_log::RefusalLog;
use super::resp::Reply;
use super::script_sharing;
use super::scripts::Scripts;
use super::session::Session;
use crate::config::ServerConfig;
use crate::gate::Gate;
use crate::metrics::Metrics;
use crate::net::{Client, ConnectionHandle, Sender, close_socket, open_socket};
use crate::node::Node;
use crate::unsent::{SHORT_BYTES_MAX, Unsent};

/// Redis clients keep idle connections for ever. After this time, TCP keepalive checks whether their hosts still exist.
const KEEPALIVE: Duration = Duration::from_mins(5);
/// How often a node checks whether it has lost its leader.
const LEADER_CHECK: Duration = Duration::from_millis(250);

/// The Redis server of a node: the state that all its connections share.
pub(crate) struct Redis<N> {
    node: N,
    config: ServerConfig,
    gate: Arc<Gate<N>>,
    metrics: Arc<Metrics>,
    scripts: Arc<Scripts>,
    budgets: Budgets,
    refusals: RefusalLog,
    unsent: Unsent,
    /// Wakes the idle connections while the node has lost its leader.
    leader_lost: Notify,
}

/// The reason why a connection wakes up.
enum Arrived {
    /// Commands, or the reason why the input is none.
    Input(Result<(), &'static str>),
    Messages(Vec<Reply>),
}

impl<N: Node> Redis<N> {
    pub(crate) fn start(node: N, config: ServerConfig, gate: Arc<Gate<N>>, metrics: Arc<Metrics>) -> io::Result<Self> {
        let (scripts, budgets, refusals) = (Arc::new(Scripts::start()?), Budgets::new(), RefusalLog::new());
        script_sharing::offer(&node, Arc::clone(&scripts));
        Ok(Self {
            node,
            config,
            gate,
            metrics,
            scripts,
            budgets,
            refusals,
            unsent: Unsent::default(),
            leader_lost: Notify::new(),
        })
    }

    /// Closes the idle connections whenever the node has lost its leader, until the future is dropped.
    pub(crate) async fn shed_clients_without_leader(&self) {
        let mut was_lost = false;
        loop {
            sleep(LEADER_CHECK).await;
            let is_lost = self.node.has_lost_leader();
            if is_lost {
                self.leader_lost.notify_waiters();
            }
            match (std::mem::replace(&mut was_lost, is_lost), is_lost) {
                (false, true) => tracing::warn!("turning Redis clients away until this node reaches a leader"),
                (true, false) => tracing::info!("serving Redis clients, because this node reaches a leader"),
                _ => {}
            }
        }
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
        client: Client<&TcpStream>,
        handle: &ConnectionHandle,
    ) -> io::Result<()> {
        let config = &self.config;
        let ttls = Ttls { max_ms: config.ttl_ms_max, default_ms: config.redis_default_ttl_ms };
        let mut session = Session::new(&self.node, &self.gate, &self.scripts, &self.budgets, ttls, client.sender);
        let (mut input, mut output) = (Input::default(), Vec::new());
        loop {
            let in_all = (!session.is_admitted()).then_some(config.header_timeout);
            let reading = input.read(&mut stream, Patience { in_all, once_begun: config.body_timeout });
            let arrived = tokio::select! {
                biased;
                () = handle.close.cancelled() => return Ok(()),
                read = reading => Arrived::Input(read?),
                () = self.leader_lost.notified() => return stream.shutdown().await,
                messages = session.messages() => match messages {
                    Some(messages) => Arrived::Messages(messages),
                    None => return stream.shutdown().await,
                },
            };
            let (replies, is_last) = match arrived {
                Arrived::Messages(messages) => (messages, false),
                Arrived::Input(Ok(())) => self.run_commands(&mut session, &mut input, client, handle).await?,
                Arrived::Input(Err(why)) => {
                    (vec![Reply::Error(Failure::General(format!("Protocol error: {why}")))], true)
                }
            };
            // A subscriber waits for a lock, so its connection must not be closed for a new one.
            if session.is_subscribed() && !is_last {
                handle.activity.enter_busy();
            } else {
                handle.activity.enter_idle();
            }
            for reply in replies {
                reply.write(session.version, &mut output);
            }
            tokio::select! {
                biased;
                written = timeout(config.idle_timeout, self.write(&mut stream, &mut output)) => written??,
                // The client is not reading, and the connection has to close: its slot is needed, or the node is
                // stopping.
                () = handle.close.cancelled() => return Ok(()),
            }
            if is_last {
                handle.activity.note_unread_input();
                return stream.shutdown().await;
            }
            output.clear();
            output.shrink_to(BUFFER_BYTES);
        }
    }

    /// Sends the output. A long one is taken out of the buffer, and may be dropped if its client is slow.
    async fn write(&self, stream: &mut (impl AsyncWrite + Unpin), output: &mut Vec<u8>) -> io::Result<()> {
        if output.len() <= SHORT_BYTES_MAX {
            stream.write_all(output).await?;
        } else {
            for chunk in self.unsent.keep(std::mem::take(output).into()) {
                stream.write_all(&chunk?).await?;
            }
        }
        stream.flush().await
    }

    /// Runs the first commands of the input. Returns their replies, and whether the connection ends with them.
    async fn run_commands(
        &self,
        session: &mut Session<'_, N>,
        input: &mut Input,
        client: Client<&TcpStream>,
        handle: &ConnectionHandle,
    ) -> io::Result<(Vec<Reply>, bool)> {
        handle.activity.enter_busy();
        let grace_over = async {
            handle.close.cancelled().await;
            sleep(self.config.drain_grace).await;
        };
        let (replies, is_last) = if self.node.has_lost_leader() {
            (vec![Reply::Error(Failure::NoLeader); input.commands.len()], true)
        } else {
            let replying = pin!(session.replies(&input.commands));
            tokio::select! {
                biased;
                replies = client.while_connected(replying) => (replies?, input.commands[0].name == "quit"),
                () = grace_over => (vec![Reply::Error(Failure::OutcomeUnknown)], true),
            }
        };
        if session.has_renewed() {
            handle.activity.note_renewal();
        }
        for (command, reply) in input.commands.drain(..replies.len()).zip(&replies) {
            self.report(&command, reply, client.sender);
        }
        Ok((replies, is_last))
    }

    fn report(&self, command: &Command, reply: &Reply, sender: Sender) {
        let result = match reply {
            Reply::Error(failure) if failure.means_unavailable() => "unavailable",
            Reply::Error(failure) => {
                self.refusals.note(&command.name, failure, sender);
                "error"
            }
            _ => "ok",
        };
        self.metrics.requests.count_redis(if command.is_known() { &command.name } else { "unknown" }, result);
    }
}
