//! The age of each issuer's signing keys.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;

use crate::issuers::Issuers;

impl Collector for Issuers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let text = "Time since this node last loaded an issuer's signing keys, or +Inf if it never has.";
        let mut family = encoder.encode_descriptor("issuer_keys_age", text, Some(&Unit::Seconds), MetricType::Gauge)?;
        for (issuer, age) in self.ages() {
            let seconds = age.map_or(f64::INFINITY, |age| age.as_secs_f64());
            family.encode_family(&[("issuer", issuer)])?.encode_gauge(&seconds)?;
        }
        Ok(())
    }
}
