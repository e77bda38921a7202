//! One try of a call: it sends a request to one node, alone or in a batch, and tells the router what the response
//! shows.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::platform::endpoint::Endpoint;
use crate::platform::log;
use crate::retry::failures::Failure;
use crate::retry::verdict::failure_in;
use crate::route::{HINT_CHECK, Router};
use crate::transport::batch_reply::{BatchReply, Kind};
use crate::transport::diagnosis::Protocol;
use crate::transport::exchange::{ANSWER_GRACE, Call, Connection, Exchange, Response, SendError, Sending, within};
use crate::transport::lanes::Lanes;

/// The bounds of [`Transport::poll_grace`].
const POLL_GRACE_MIN: Duration = Duration::from_secs(1);
const POLL_GRACE_MAX: Duration = Duration::from_secs(6);

/// The reason for [`SendError::Closed`] once a node has answered, when the address is probably right.
pub(crate) const CLOSED: &str = "it closed the connection without a response";

/// The connections of a client, and what it knows about its nodes.
#[derive(Clone, Copy)]
pub(crate) struct Transport<'a> {
    pub(crate) exchange: &'a Exchange,
    pub(crate) router: &'a Arc<Router>,
    pub(crate) lanes: &'a Arc<Lanes>,
}

/// A request, and how long it waits at the node.
pub(crate) struct Plan {
    pub(crate) call: Call,
    pub(crate) wait: Duration,
    /// The kind of operation, if the request may go in a batch.
    pub(crate) kind: Option<Kind>,
    pub(crate) queueing: Queueing,
}

/// Whether a request belongs to a wait for a lock. If so, it gets its `queued_ms` when it is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Queueing {
    No,
    Yes,
    /// It waits at the node, and its client has many other acquires open.
    InCrowd,
}

impl Transport<'_> {
    /// Sends a request, and returns the response if it decides the call.
    pub(crate) async fn ask(
        self,
        endpoint: &Endpoint,
        plan: &Plan,
        sending: &Arc<Sending>,
    ) -> Result<Response, Failure> {
        let (cluster, asked) = (self.router.cluster(), Instant::now());
        let response = match self.send(endpoint, plan, sending).await {
            Ok(response) => response,
            Err(error) => return Err(Box::pin(self.explain(endpoint, error)).await),
        };
        self.learn(&response)?;
        if let Some(failure) = failure_in(&response, &plan.call, cluster) {
            return Err(failure);
        }
        if plan.wait.is_zero() {
            self.router.learn_round_trip(endpoint, asked.elapsed());
        }
        Ok(response)
    }

    /// Sends a request. It goes through a lane if other requests that could share a batch are in flight.
    async fn send(self, endpoint: &Endpoint, plan: &Plan, sending: &Arc<Sending>) -> Result<Response, SendError> {
        let alone = || Box::pin(self.exchange.send(endpoint, &plan.call, self.router.cluster(), sending));
        let counted = plan.kind.map(|kind| (kind, self.lanes.count(kind)));
        if let Some((kind, under_way)) = &counted
            && under_way.has_others
            && (!kind.is_renewal() || self.router.takes_renewal_batches(endpoint))
        {
            let joined = Instant::now();
            let slot = self.lanes.join((self.exchange, self.router), endpoint, (*kind, &plan.call.body), sending);
            match slot.reply().await {
                BatchReply::Response(response) => return Ok(response),
                BatchReply::Failed(error) => return Err(error),
                BatchReply::SendAlone => {}
                BatchReply::Turn(turn) => {
                    let time_left = sending.time_max.saturating_sub(joined.elapsed());
                    let time_max = time_left.max(sending.answer_grace).min(ANSWER_GRACE);
                    let timed_out = || sending.timed_out_after(sending.time_max.min(ANSWER_GRACE));
                    let response = within(time_max, alone()).await.ok_or_else(timed_out)??;
                    if !response.status.is_server_error() {
                        turn.send_replace(());
                    }
                    return Ok(response);
                }
            }
        }
        alone().await
    }

    /// Asks for the cluster id before a request is sent, and returns whether the response had one. A response without
    /// the id is no failure, because a proxy may forward only `/v1`.
    pub(crate) async fn greet(self, endpoint: &Endpoint, sending: &Sending) -> Result<bool, Failure> {
        match self.is_alive(endpoint, sending).await {
            Ok(response) => self.learn_cluster(&response).map(|()| response.cluster.is_some()),
            Err(SendError::Broken(_) | SendError::NotHttp) => Ok(false),
            Err(SendError::Misconfigured(why)) => Err(Failure::Misconfigured(why)),
            Err(SendError::NotSent(why) | SendError::NoAnswer(why)) => Err(Failure::NotSent(why)),
            Err(SendError::Closed) => Err(Failure::NotSent(self.why_closed())),
            Err(error @ SendError::HeldBack) => Err(Failure::NotSent(error.to_string())),
        }
    }

    /// How late the answer to a poll may be. Each wait that was `abandoned` before doubles this, because the link
    /// may only be slow.
    pub(crate) fn poll_grace(self, endpoint: &Endpoint, abandoned: u32) -> Duration {
        let usual = POLL_GRACE_MIN.max(self.router.round_trip(endpoint) * 3);
        usual.saturating_mul(2_u32.saturating_pow(abandoned)).min(POLL_GRACE_MAX)
    }

    /// Checks in the background whether the address that the nodes give for the leader leads to this cluster, if a
    /// check is due.
    pub(crate) fn check_hint(self) {
        let Some(hint) = self.router.hint_to_check() else { return };
        let (exchange, router, lanes) = (self.exchange.without_key(), Arc::clone(self.router), Arc::default());
        tokio::spawn(async move {
            let sending = Sending::new(Connection::Pooled, HINT_CHECK);
            match (Transport { exchange: &exchange, router: &router, lanes: &lanes }).is_alive(&hint, &sending).await {
                Ok(Response { status, cluster: Some(cluster), .. }) if status.is_success() => {
                    router.hint_belongs_to(&hint, &cluster);
                }
                _ => {
                    let message = format!("no node answers at the leader's address {hint}, so it is not used");
                    log::debug_later(move || tracing::debug!("{message}"));
                }
            }
        });
    }

    async fn is_alive(self, endpoint: &Endpoint, sending: &Sending) -> Result<Response, SendError> {
        let asked = Instant::now();
        let response = self.exchange.send(endpoint, &Call::get_any("/livez"), None, sending).await?;
        self.router.learn_round_trip(endpoint, asked.elapsed());
        Ok(response)
    }

    pub(crate) async fn explain(self, endpoint: &Endpoint, error: SendError) -> Failure {
        match error {
            SendError::NotSent(why) => Failure::NotSent(why),
            SendError::HeldBack => Failure::NoQuorum(error.to_string()),
            SendError::NoAnswer(why) | SendError::Broken(why) => Failure::Unknown(why),
            SendError::Misconfigured(why) => Failure::Misconfigured(why),
            SendError::Closed => Failure::Unknown(self.why_closed()),
            SendError::NotHttp => match Protocol::at(endpoint).await {
                Protocol::Tls => Failure::Misconfigured(Protocol::Tls.advice().to_owned()),
                other => Failure::NotANode(other.advice().to_owned()),
            },
        }
    }

    fn why_closed(self) -> String {
        if self.router.cluster().is_some() { CLOSED.to_owned() } else { SendError::Closed.to_string() }
    }

    /// Takes in the cluster and the leader that a response names.
    pub(crate) fn learn(self, response: &Response) -> Result<(), Failure> {
        self.learn_cluster(response)?;
        if let Some(leader) = &response.leader {
            self.router.learn_leader(leader);
        }
        Ok(())
    }

    fn learn_cluster(self, response: &Response) -> Result<(), Failure> {
        let Some(found) = &response.cluster else { return Ok(()) };
        let expected = self.router.learn_cluster(found);
        if expected == &**found {
            return Ok(());
        }
        Err(Failure::OtherCluster { expected: expected.to_owned(), found: found.to_string() })
    }
}
