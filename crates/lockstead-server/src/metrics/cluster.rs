//! Gauges of the data that `/readyz` and `/v1/admin/cluster` show.
//!
//! Each scrape reads them from the node, which never blocks and writes no log entry. So the series of a removed member
//! disappear.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use lockstead_api::{ClusterAnswer, MemberBody, MemberRole, MemberVitals, UnhealthyMember};
use lockstead_raft::{NotReady, Tls};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeLabelValue};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;

use super::outlook::{Outlook, Sources};
use crate::node::{Node, not_ready_reason};

/// The collector of the gauges about a node and its cluster.
pub(super) struct ClusterMetrics<N> {
    pub(super) node: N,
    pub(super) sources: Sources,
}

impl<N> fmt::Debug for ClusterMetrics<N> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ClusterMetrics")
    }
}

impl<N: Node> Collector for ClusterMetrics<N> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // Read the readiness first, so that one scrape doesn't show a node as leading and as unready for lack of a
        // leader.
        let (readiness, view) = (self.node.readiness(), self.node.view());
        let mut gauges = Gauges(encoder);
        gauges.readiness(&readiness)?;
        gauges.node(&view)?;
        if let Ok(fence) = self.node.read_now(|table| table.last_fence().0) {
            gauges.gauge("last_fence", "The highest fencing token granted.", fence)?;
        }
        let others: BTreeSet<_> = self.node.other_clusters().into_values().map(|id| id.0).collect();
        gauges.gauge("other_clusters", "Separate clusters that answer at the addresses in --join.", others.len())?;
        gauges.addresses(&view.members)?;
        gauges.health(&view.members, &self.node.unhealthy())?;
        gauges.vitals(&self.node.vitals(&view))?;
        gauges.outlook(self.sources.outlook(&self.node, &view))?;
        if let Some(tls) = &self.sources.tls {
            gauges.certificates(tls)?;
        }
        // Only the leader knows how far the others are.
        if view.leader == Some(view.node_id) { gauges.members(&view.members) } else { Ok(()) }
    }
}

struct Gauges<'a>(DescriptorEncoder<'a>);

impl Gauges<'_> {
    fn readiness(&mut self, readiness: &Result<(), NotReady>) -> fmt::Result {
        self.gauge("ready", "1 if this node is ready, as /readyz says.", u64::from(readiness.is_ok()))?;
        let why = readiness.as_ref().err().map(|not_ready| (not_ready_reason(not_ready), 1_u64));
        self.family("not_ready", "1, with the reason why this node is not ready.", "reason", why)
    }

    fn node(&mut self, view: &ClusterAnswer) -> fmt::Result {
        let text = "1 if this node leads, and a quorum has answered it lately.";
        self.gauge("leading", text, u64::from(view.leader == Some(view.node_id)))?;
        self.gauge("term", "The term of this node.", view.term)?;
        let text = "How many more voters may fail. Those that are not healthy count as failed.";
        self.gauge("failures_tolerated", text, view.failures_tolerated)?;
        let voters = view.members.iter().filter(|member| member.role != MemberRole::Learner).count();
        self.gauge("voters", "Members that vote, as this node knows.", voters)?;
        self.gauge("last_log_index", "Index of the last log entry.", view.last_log)?;
        self.gauge("committed_index", "Index of the last log entry known to be committed.", view.committed)?;
        self.gauge("applied_index", "Index of the last log entry applied.", view.applied)?;
        self.gauge("cooldowns", "Locks that have expired or were broken, and are not free yet.", view.cooldowns)?;
        let text = "How long the first request that waits for a lock on this leader has waited.";
        self.seconds("longest_wait", text, view.longest_wait_ms.unwrap_or(0))?;
        self.seconds("hold_off", "For how long nothing is granted, after a restore or recovery.", view.hold_off_ms)
    }

    fn outlook(&mut self, outlook: Outlook) -> fmt::Result {
        self.family("limit_used_ratio", "The share of a limit that is in use.", "limit", outlook.used)?;
        self.family(
            "expires_soon",
            "Certificates and API keys that expire soon for their lifetime.",
            "of",
            outlook.expiring,
        )?;
        let Some(is_unfinished) = outlook.is_upgrade_unfinished else { return Ok(()) };
        self.gauge("locks_paused", "Locks that are paused.", outlook.pauses)?;
        let text = "1 while the members run different versions, or know a higher level than the cluster has.";
        self.gauge("upgrade_unfinished", text, u64::from(is_unfinished))
    }

    fn certificates(&mut self, tls: &Tls) -> fmt::Result {
        let text = "1 if the files in the TLS directory can't be used, so that older ones stay in use.";
        self.gauge("certificates_refused", text, u64::from(tls.has_refused_files()))?;
        let expiry = tls.expiry();
        let text = "When the certificate expires, in seconds since 1970.";
        let series = [("node", expiry.node_unix_s), ("ca", expiry.ca_unix_s)];
        let series = series.into_iter().chain(expiry.public_unix_s.map(|unix_s| ("public", unix_s)));
        self.family("certificate_expiry_timestamp_seconds", text, "of", series)
    }

    fn members(&mut self, members: &[MemberBody]) -> fmt::Result {
        let reachable = members.iter().filter_map(|member| Some((member.id, u64::from(member.reachable?))));
        let text = "1 if the member has answered this leader lately.";
        self.family("member_reachable", text, "member", reachable)?;
        let lag = members.iter().filter_map(|member| Some((member.id, member.lag?)));
        self.family("member_lag_entries", "Log entries of this leader that the member lacks.", "member", lag)
    }

    fn addresses(&mut self, members: &[MemberBody]) -> fmt::Result {
        if members.is_empty() {
            return Ok(());
        }
        let text = "1, with the address at which clients reach the member.";
        let mut family = self.0.encode_descriptor("peer_info", text, None, MetricType::Gauge)?;
        members.iter().try_for_each(|member| {
            family
                .encode_family(&[("peer", member.id.to_string()), ("address", member.api.clone())])?
                .encode_gauge(&1_u64)
        })
    }

    fn health(&mut self, members: &[MemberBody], unhealthy: &[UnhealthyMember]) -> fmt::Result {
        if members.is_empty() {
            return Ok(());
        }
        let text = "1 if the member is healthy. Else 0, with the reason.";
        let mut family = self.0.encode_descriptor("peer_healthy", text, None, MetricType::Gauge)?;
        members.iter().try_for_each(|member| {
            let reason = unhealthy.iter().find(|other| other.id == member.id).map(|found| found.reason.clone());
            let is_healthy = u64::from(reason.is_none());
            let labels = [("peer", member.id.to_string()), ("reason", reason.unwrap_or_default())];
            family.encode_family(&labels)?.encode_gauge(&is_healthy)
        })
    }

    fn vitals(&mut self, peers: &[MemberVitals]) -> fmt::Result {
        let seconds = |us| Duration::from_micros(us).as_secs_f64();
        let round_trips = peers.iter().filter_map(|peer| Some((peer.id, seconds(peer.round_trip_us?))));
        self.family("peer_round_trip_seconds", "The usual round trip to the member.", "peer", round_trips)?;
        let syncs = peers.iter().filter_map(|peer| Some((peer.id, seconds(peer.sync_us?))));
        self.family("peer_sync_seconds", "The usual time of a sync of the member's log.", "peer", syncs)?;
        let skews = peers.iter().filter_map(|peer| {
            let skew_ms = peer.clock_skew_ms?;
            let length = Duration::from_millis(skew_ms.unsigned_abs()).as_secs_f64();
            Some((peer.id, if skew_ms < 0 { -length } else { length }))
        });
        let text = "How far the member's wall clock is ahead of the voters' median.";
        self.family("peer_clock_skew_seconds", text, "peer", skews)
    }

    fn seconds(&mut self, name: &str, help: &str, length_ms: u64) -> fmt::Result {
        let mut gauge = self.0.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Gauge)?;
        gauge.encode_gauge(&Duration::from_millis(length_ms).as_secs_f64())
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue + Copy) -> fmt::Result {
        self.0.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
    }

    /// Writes one series for each pair of label value and gauge value. Without any pair, it leaves the family out.
    fn family<L: EncodeLabelValue, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        series: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut series = series.into_iter().peekable();
        if series.peek().is_none() {
            return Ok(());
        }
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        series.try_for_each(|(of, value)| family.encode_family(&[(label, of)])?.encode_gauge(&value))
    }
}
