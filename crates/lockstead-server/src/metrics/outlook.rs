//! The things that will break next: limits that are nearly reached, certificates and API keys that expire soon, an
//! upgrade that was not finished, and paused locks. The gauges and the warnings of `status` come from the same findings.

use std::collections::BTreeSet;
use std::ops::Range;

use lockstead_api::{ClusterAnswer, Warning};
use lockstead_core::units::in_words;
use lockstead_core::{Level, Limits, NodeId, Table};
use lockstead_raft::Tls;
use prometheus_client::metrics::gauge::Gauge;

use super::disk::DiskMetrics;
use super::memory;
use crate::node::Node;

/// The threshold of deploy/prometheus/alerts.yml.
const NEAR_PERCENT: u64 = 80;
/// Something expires soon in the last fifth of its lifetime, but no earlier than this. Tools that renew certificates
/// by themselves have done so by then.
const SOON_MS_MAX: u64 = 30 * 86_400_000;
/// The most API keys that get a warning of their own.
const KEYS_NAMED_MAX: usize = 10;

/// The sources of an [`Outlook`], apart from the node.
#[derive(Clone)]
pub(crate) struct Sources {
    pub(super) limits: Limits,
    pub(super) tls: Option<Tls>,
    pub(super) disk: DiskMetrics,
    pub(super) connections: Gauge,
    pub(super) connections_max: u64,
}

/// The findings at one moment. Those about the cluster are missing while the node catches up.
#[derive(Default)]
pub(crate) struct Outlook {
    /// The name of each limit, and the share of it that is in use.
    pub(super) used: Vec<(&'static str, f64)>,
    /// How many of each kind expire soon.
    pub(super) expiring: Vec<(&'static str, usize)>,
    pub(super) is_upgrade_unfinished: Option<bool>,
    pub(super) pauses: u64,
    pub(crate) warnings: Vec<Warning>,
}

impl Sources {
    pub(crate) fn outlook(&self, node: &impl Node, view: &ClusterAnswer) -> Outlook {
        let mut outlook = Outlook::default();
        let now_ms = node.cluster_time().0;
        if let Some(tls) = &self.tls {
            outlook.certificates(view.node_id, tls, now_ms);
        }
        let connections = Some((self.connections.get().unsigned_abs(), self.connections_max));
        for (name, usage) in [("memory", memory::usage()), ("disk", self.disk.usage()), ("connections", connections)] {
            if let Some(usage) = usage {
                outlook.limit(Some(view.node_id), name, usage, "");
            }
        }
        let _catching_up = node.read_now(|table| {
            for (name, used, max) in table.usage(&self.limits) {
                outlook.limit(None, name, (used, max), "");
            }
            if self.tls.is_some() {
                outlook.keys(table, now_ms);
            }
            outlook.upgrade(view, table.level());
            outlook.pauses(table.notes().pauses());
        });
        outlook
    }
}

impl Outlook {
    /// Adds the waiting room, which has a gauge of its own.
    pub(crate) fn with_waiting_room(mut self, node: NodeId, percent: u64) -> Self {
        if percent >= NEAR_PERCENT {
            self.warn(
                "limit",
                Some(node),
                format!("its waiting room is {percent} % full. See \"Overload\" in the runbooks"),
            );
        }
        self
    }

    #[expect(clippy::cast_precision_loss, reason = "a ratio needs few digits")]
    fn limit(&mut self, node: Option<NodeId>, name: &'static str, (used, max): (u64, u64), whose: &str) {
        self.used.push((name, used as f64 / max.max(1) as f64));
        let percent = percent(used, max);
        if percent < NEAR_PERCENT {
            return;
        }
        let is_size = matches!(name, "memory" | "disk" | "bytes" | "job_bytes");
        let amount = if is_size && max >= 10 << 20 {
            format!("{} of {} MiB", used >> 20, max >> 20)
        } else {
            format!("{used} of {max}")
        };
        let message =
            format!("the limit `{name}`{whose} is {percent} % used ({amount}). See \"Limits\" in the runbooks");
        self.warn("limit", node, message);
    }

    fn certificates(&mut self, node: NodeId, tls: &Tls, now_ms: u64) {
        for (of, lifetime) in tls.lifetimes() {
            let expiry = near_expiry(lifetime.start.saturating_mul(1_000)..lifetime.end.saturating_mul(1_000), now_ms);
            self.expiring.push((of, usize::from(expiry.is_some())));
            let Some(expiry) = expiry else { continue };
            let which = match of {
                "ca" => "the certificate of its CA",
                "public" => "its certificate in public.pem",
                _ => "its certificate",
            };
            self.warn(
                "certificate",
                Some(node),
                format!("{which} {expiry}. See \"Certificates that expire\" in the runbooks"),
            );
        }
        if tls.has_refused_files() {
            let message = "it can't use its new certificates, and keeps the old ones until a restart. Its log says why";
            self.warn("certificate", Some(node), message.to_owned());
        }
    }

    fn keys(&mut self, table: &Table, now_ms: u64) {
        let in_force =
            || table.keys().iter().filter(|key| !key.is_revoked() && key.expires_at.is_none_or(|at| at.0 > now_ms));
        let limited = in_force().filter_map(|key| Some((key.locks_max?, table.usage_of(&key.name), &key.name)));
        if let Some((max, used, name)) = limited.max_by_key(|(max, used, _)| percent(*used, *max)) {
            self.limit(None, "key_locks", (used, max), &format!(" of the API key {}", name.as_str()));
        }
        let ending = in_force().filter_map(|key| Some((key.changed_at.0..key.expires_at?.0, &key.name)));
        let mut expiring: Vec<_> = ending.filter(|(lifetime, _)| ends_soon(lifetime, now_ms)).collect();
        expiring.sort_by_key(|(lifetime, _)| lifetime.end);
        self.expiring.push(("key", expiring.len()));
        for (lifetime, name) in expiring.iter().take(KEYS_NAMED_MAX) {
            let left = in_words(lifetime.end - now_ms);
            let advice = "Give its programs a new key: a rotation doesn't extend it";
            self.warn("key", None, format!("the API key {} expires in {left}. {advice}", name.as_str()));
        }
        if expiring.len() > KEYS_NAMED_MAX {
            self.warn("key", None, format!("{} API keys expire soon. See `lockstead key list`", expiring.len()));
        }
    }

    fn upgrade(&mut self, view: &ClusterAnswer, level: Level) {
        self.is_upgrade_unfinished = Some(false);
        let versions: BTreeSet<_> = view.members.iter().map(|member| member.version.as_str()).collect();
        let cause = match versions.first().map(|version| Level::announced_in(version)) {
            _ if versions.len() > 1 => "the nodes run different versions. See `lockstead upgrade status`".to_owned(),
            Some(newest) if newest > level => format!(
                "the cluster is at level {}, and its nodes know level {}. See `lockstead upgrade status`",
                level.0, newest.0
            ),
            _ => return,
        };
        self.is_upgrade_unfinished = Some(true);
        self.warn("upgrade", None, format!("an upgrade is not finished: {cause}"));
    }

    fn pauses(&mut self, count: u64) {
        self.pauses = count;
        if count > 0 {
            let locks_are = if count == 1 { "lock is" } else { "locks are" };
            self.warn("pause", None, format!("{count} {locks_are} paused. See `lockstead list`"));
        }
    }

    fn warn(&mut self, about: &'static str, node: Option<NodeId>, message: String) {
        self.warnings.push(Warning::new(about, node, message));
    }
}

fn percent(used: u64, max: u64) -> u64 {
    used.saturating_mul(100) / max.max(1)
}

fn ends_soon(lifetime_ms: &Range<u64>, now_ms: u64) -> bool {
    let soon_ms = SOON_MS_MAX.min(lifetime_ms.end.saturating_sub(lifetime_ms.start) / 5);
    lifetime_ms.end.saturating_sub(now_ms) <= soon_ms
}

/// Says when something expires, if that is soon or in the past.
#[must_use]
pub fn near_expiry(lifetime_ms: Range<u64>, now_ms: u64) -> Option<String> {
    ends_soon(&lifetime_ms, now_ms).then(|| match lifetime_ms.end.checked_sub(now_ms) {
        Some(left_ms) => format!("expires in {}", in_words(left_ms)),
        None => "has expired".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn soon_depends_on_the_lifetime() {
        let check = |lifetime_days: u64, day: u64| near_expiry(0..lifetime_days * 86_400_000, day * 86_400_000);
        assert_eq!(check(1_825, 1_794), None);
        assert_eq!(check(1_825, 1_795).unwrap(), "expires in 30 d");
        assert_eq!(check(90, 61), None, "cert-manager renews now");
        assert_eq!(check(5, 0), None);
        assert_eq!(check(5, 4).unwrap(), "expires in 1 d");
        assert_eq!(check(5, 6).unwrap(), "has expired");
    }
}
