//! The nodes of a cluster, as all calls of one client reach them.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;

use crate::platform::endpoint::Endpoint;
use crate::protocol::error::CallError;
use crate::protocol::outcome::Reply;
use crate::retry::json::{get, of_a_read, percent_encoded, plan, reply_of};
use crate::retry::retry_loop::{Copies, RetryLoop};
use crate::retry::send::Transport;
use crate::route::Router;
use crate::transport::credentials::Credentials;
use crate::transport::exchange::Exchange;
use crate::transport::lanes::Lanes;

/// The connections to the nodes, and what is known about them. A clone shares both.
#[derive(Clone, Debug)]
pub(crate) struct Nodes {
    pub(crate) exchange: Exchange,
    pub(crate) router: Arc<Router>,
    pub(crate) lanes: Arc<Lanes>,
    /// How long after its wait a call gives up.
    timeout: Duration,
}

impl Nodes {
    pub(crate) fn new(endpoints: Vec<Endpoint>, credentials: &Credentials, timeout: Duration) -> Self {
        let exchange = Exchange::new(&endpoints, credentials);
        let router = Arc::new(Router::new(endpoints, credentials.leaders));
        Self { exchange, router, lanes: Arc::default(), timeout }
    }

    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Reads from a route.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Reply<T>, CallError> {
        let mut path = format!("{path}?");
        for (name, value) in query {
            write!(path, "{name}={}&", percent_encoded(value)).unwrap_or_default();
        }
        let call = get::<T>(path);
        reply_of(self.retry_loop().until_decided(|_| plan(&call)).await.map_err(of_a_read)?)
    }

    pub(crate) fn retry_loop(&self) -> RetryLoop<'_> {
        self.retry_loop_for(Copies::Many, Some(Duration::ZERO))
    }

    pub(crate) fn tries_of_a_long_call(&self) -> RetryLoop<'_> {
        self.retry_loop_for(Copies::OnePerNode, Some(Duration::ZERO))
    }

    /// The tries of a call that waits at the node; `None` for ever.
    pub(crate) fn retry_loop_for(&self, copies: Copies, wait: Option<Duration>) -> RetryLoop<'_> {
        RetryLoop::new(self.transport(), copies, wait, self.timeout)
    }

    pub(crate) fn transport(&self) -> Transport<'_> {
        Transport { exchange: &self.exchange, router: &self.router, lanes: &self.lanes }
    }
}
