//! Backups, and the choice of the node that gives one.
//!
//! The client first asks all endpoints for their views, which show separate clusters and who has applied most. Then it
//! asks one node after another for a backup, until one confirms that it has all that was committed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use hyper::StatusCode;
use lockstead_api::{BACKUP_PATH, ClusterAnswer};
use lockstead_core::Level;
use lockstead_core::units::in_words;
use tokio::time::{Instant, sleep};

use crate::calls::client::Client;
use crate::platform::endpoint::Endpoint;
use crate::protocol::error::CallError;
use crate::protocol::outcome::Reply;
use crate::protocol::request::unsigned_ms;
use crate::retry::backoff::Backoff;
use crate::retry::failures::{Failure, Failures};
use crate::retry::json::{of_a_read, plan, refusal};
use crate::retry::verdict::failure_in;
use crate::transport::exchange::{ANSWER_GRACE, Call, Connection, Response, Sending};

/// How long a node may take to send its view. It answers without asking other nodes.
const VIEW_TIME_MAX: Duration = Duration::from_secs(3);
/// How often the only endpoint is asked, if it may be a load balancer that leads to another node each time.
const BALANCER_TRIES: usize = 3;

/// An endpoint, and the view of the node that answered there.
type Source<'a> = (&'a Endpoint, ClusterAnswer);

/// A backup as a node has sent it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backup {
    /// The node that has sent it.
    pub endpoint: Endpoint,
    /// The bytes of a backup file.
    pub bytes: Bytes,
    /// How old its state may be. That is zero only if it has all that was committed, and `None` if its node can't tell.
    pub age: Option<Duration>,
}

impl Client {
    /// Downloads a backup.
    ///
    /// It has all that was committed before the call, if a node can confirm that. Otherwise it comes from the node that
    /// has applied most, and a warning is logged.
    ///
    /// # Errors
    /// [`CallError`], never an unknown outcome. [`CallError::OtherCluster`] if the endpoints belong to separate clusters.
    pub async fn backup(&self) -> Result<Backup, CallError> {
        // Without a level, a newer node would send a format that this version can't read.
        let call = Call::get_any(format!("{BACKUP_PATH}?level={}", Level::NEWEST.0));
        let backup = self.take_backup(&call).await.map_err(of_a_read)?;
        let Backup { endpoint, age, .. } = &backup;
        if *age != Some(Duration::ZERO) {
            let lack = age.map_or_else(
                || "may be of any age: that node has had no leader since its start".to_owned(),
                |age| format!("may lack the changes of the last {}", in_words(whole_seconds_ms(age))),
            );
            tracing::warn!(
                "no node could confirm that it is up to date. The backup is the state of {endpoint}, which {lack}. \
                 Check `lockstead status`"
            );
        }
        Ok(backup)
    }

    async fn take_backup(&self, call: &Call) -> Result<Backup, CallError> {
        let (began, mut backoff, mut failures) = (Instant::now(), Backoff::new(), Failures::default());
        let mut sources = self.backup_sources().await?;
        if sources.is_empty() {
            // The usual tries wait for a node that starts, and explain a wrong address or key.
            let decided = self.nodes.tries_of_a_long_call().until_decided(|_| plan(call)).await?;
            let first = Backup::new(&decided.endpoint, decided.response)?;
            // Others may be up by now, too.
            sources = self.backup_sources().await?;
            return Ok(self.freshest_backup(&sources, call, began, &mut failures).await?.unwrap_or(first));
        }
        loop {
            if let Some(taken) = self.freshest_backup(&sources, call, began, &mut failures).await? {
                return Ok(taken);
            }
            sleep(backoff.next_pause()).await;
            if began.elapsed() >= self.config.timeout {
                return Err(failures.error(&self.nodes.router));
            }
            sources = self.backup_sources().await?;
        }
    }

    /// The endpoints at which a member of the cluster answers. Those that have applied most come first.
    async fn backup_sources(&self) -> Result<Vec<Source<'_>>, CallError> {
        let time_max = self.config.timeout.min(VIEW_TIME_MAX);
        let views = join_all(self.endpoints().iter().map(|endpoint| self.cluster_at(endpoint, time_max))).await;
        let (mut sources, mut others) = (Vec::new(), BTreeMap::new());
        for (endpoint, view) in self.endpoints().iter().zip(views) {
            let Ok(Reply { outcome: view, .. }) = view else { continue };
            let Some(found) = view.cluster_id.clone() else { continue };
            let expected = self.nodes.router.learn_cluster(&found).to_owned();
            if found != expected {
                return Err(CallError::OtherCluster { endpoint: endpoint.to_string(), expected, found });
            }
            others.extend(view.other_clusters.clone());
            sources.push((endpoint, view));
        }
        // Behind a load balancer only the nodes can see that.
        if let Some((address, other)) = others.first_key_value() {
            tracing::warn!(
                "there are separate clusters: {address:?} in the nodes' --join belongs to cluster {other:?}, which is \
                 not in this backup. Check `lockstead status`"
            );
        }
        sources.sort_by_key(|(_, view)| Reverse((view.applied, view.leader.is_some())));
        if let ([_], [(endpoint, view)]) = (self.endpoints(), &sources[..])
            && may_be_balancer(endpoint, view)
        {
            return Ok(vec![(*endpoint, view.clone()); BALANCER_TRIES]);
        }
        Ok(sources)
    }

    /// The first backup that is confirmed, or else the freshest. `None` if no source gives one.
    async fn freshest_backup(
        &self,
        sources: &[Source<'_>],
        call: &Call,
        began: Instant,
        failures: &mut Failures,
    ) -> Result<Option<Backup>, CallError> {
        let mut best: Option<Backup> = None;
        for (at, (endpoint, view)) in sources.iter().enumerate() {
            let time_left = self.config.timeout.saturating_sub(began.elapsed());
            if at > 0 && time_left.is_zero() {
                break;
            }
            // This node has applied no more than the best one, and without a leader it can confirm nothing.
            if view.leader.is_none() && best.as_ref().is_some_and(|best| best.endpoint != **endpoint) {
                continue;
            }
            let taken = match self.ask_anew(endpoint, call, time_left.max(ANSWER_GRACE)).await {
                Ok(response) => Backup::new(endpoint, response)?,
                Err(failure) => {
                    failures.note(&self.nodes.router, endpoint, failure);
                    continue;
                }
            };
            if taken.age == Some(Duration::ZERO) {
                return Ok(Some(taken));
            }
            if best.as_ref().is_none_or(|best| best.endpoint == taken.endpoint && taken.is_younger_than(best)) {
                best = Some(taken);
            }
        }
        Ok(best)
    }

    /// One try on a new connection, which a load balancer may lead to another node than the last. After a [`Failure`]
    /// another node may do better.
    async fn ask_anew(&self, endpoint: &Endpoint, call: &Call, time_max: Duration) -> Result<Response, Failure> {
        let (cluster, sending) = (self.nodes.router.cluster(), Sending::new(Connection::New, time_max));
        let response = self.nodes.exchange.send(endpoint, call, cluster, &sending).await;
        let response = response.map_err(|error| Failure::NotSent(error.to_string()))?;
        // The cluster's id comes from a view, so a proxy may still drop its header.
        failure_in(&response, call, None).map_or(Ok(response), Err)
    }
}

impl Backup {
    fn new(endpoint: &Endpoint, response: Response) -> Result<Self, CallError> {
        if response.status != StatusCode::OK {
            return Err(refusal(endpoint, &response));
        }
        let age = response.age.and_then(|age| age.to_str().ok()?.parse().ok()).map(Duration::from_millis);
        Ok(Self { endpoint: endpoint.clone(), bytes: response.body, age })
    }

    fn is_younger_than(&self, other: &Self) -> bool {
        self.age.unwrap_or(Duration::MAX) < other.age.unwrap_or(Duration::MAX)
    }
}

/// Whether the next request to this endpoint may reach another member.
fn may_be_balancer(endpoint: &Endpoint, view: &ClusterAnswer) -> bool {
    view.members.len() > 1 && !view.members.iter().any(|member| member.api.eq_ignore_ascii_case(endpoint.authority()))
}

/// Rounds up, because an age is an upper bound.
fn whole_seconds_ms(age: Duration) -> u64 {
    unsigned_ms(age).div_ceil(1_000).saturating_mul(1_000)
}
