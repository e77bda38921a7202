//! The metrics of the locks under each prefix of `--lock-metrics`. Their labels come only from that option, so no caller can
//! add a series or reveal a name.

use std::fmt::{self, Write as _};
use std::sync::{Mutex, MutexGuard, PoisonError};

use lockstead_core::insight::{Census, Counted, Prefixes};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use super::seconds;

#[derive(Debug)]
pub(crate) struct PrefixMetrics {
    pub(crate) prefixes: Prefixes,
    /// One for each prefix.
    series: Vec<Series>,
    /// The latest census of each prefix, with the term in which this node took them as leader.
    gauges: Mutex<Option<(u64, Vec<Census>)>>,
}

#[derive(Debug)]
struct Series {
    label: String,
    wait_seconds: Histogram,
    hold_seconds: Histogram,
    refusals: Counter,
    expiries: Counter,
    breaks: Counter,
}

impl PrefixMetrics {
    pub(super) fn new(prefixes: Prefixes) -> Self {
        let series_of = |prefix: &String| Series {
            // Prometheus takes an empty label for none.
            label: if prefix.is_empty() { "*".to_owned() } else { label_value(prefix) },
            wait_seconds: coarse_histogram(),
            hold_seconds: coarse_histogram(),
            refusals: Counter::default(),
            expiries: Counter::default(),
            breaks: Counter::default(),
        };
        Self { series: prefixes.texts().iter().map(series_of).collect(), prefixes, gauges: Mutex::default() }
    }

    /// Counts the whole waits for new holds.
    pub(super) fn count_grants(&self, grants: &[Counted]) {
        for grant in grants {
            self.series_of(grant).for_each(|series| series.wait_seconds.observe(seconds(grant.figures.waited_ms)));
        }
    }

    /// Counts the refusals and the ended holds among the figures for `top`.
    pub(crate) fn count(&self, counted: &[Counted]) {
        for counted in counted {
            let figures = counted.figures;
            for series in self.series_of(counted) {
                series.refusals.inc_by(figures.refusals);
                if figures.holds > 0 {
                    series.hold_seconds.observe(seconds(figures.held_ms));
                    series.expiries.inc_by(figures.expiries);
                    series.breaks.inc_by(counted.was_broken.into());
                }
            }
        }
    }

    pub(crate) fn set_gauges(&self, term: u64, censuses: Vec<Census>) {
        *self.gauges() = Some((term, censuses));
    }

    /// Drops the gauges unless they are of `term`, in which this node leads now.
    pub(crate) fn keep_gauges_of(&self, term: Option<u64>) {
        self.gauges().take_if(|(taken_in, _)| Some(*taken_in) != term);
    }

    fn series_of(&self, counted: &Counted) -> impl Iterator<Item = &Series> {
        self.prefixes.of(counted.terms()).map(|place| &self.series[place])
    }

    fn gauges(&self) -> MutexGuard<'_, Option<(u64, Vec<Census>)>> {
        self.gauges.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Encodes one metric. `values` has one for each prefix.
    fn family(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        (name, help): (&str, &str),
        values: impl Iterator<Item: EncodeMetric>,
    ) -> fmt::Result {
        let mut values = values.peekable();
        let Some(kind) = values.peek().map(EncodeMetric::metric_type) else { return Ok(()) };
        let mut family = encoder.encode_descriptor(name, help, None, kind)?;
        for (series, value) in self.series.iter().zip(values) {
            value.encode(family.encode_family(&[("prefix", series.label.as_str())])?)?;
        }
        Ok(())
    }
}

impl Collector for PrefixMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (encoder, series) = (&mut encoder, || self.series.iter());
        let about =
            ("prefix_wait_seconds", "Time that the holder of each new hold had waited, unless it was a standby.");
        self.family(encoder, about, series().map(|it| it.wait_seconds.clone()))?;
        let about = ("prefix_hold_seconds", "Time from a grant to the end of its hold.");
        self.family(encoder, about, series().map(|it| it.hold_seconds.clone()))?;
        let about = ("prefix_refusals", "Acquires that were refused because a lock was held or paused.");
        self.family(encoder, about, series().map(|it| it.refusals.clone()))?;

        let help = "Holds that expired or were broken.";
        let mut losses = encoder.encode_descriptor("prefix_losses", help, None, MetricType::Counter)?;
        for series in series() {
            for (why, counter) in [("expired", &series.expiries), ("broken", &series.breaks)] {
                counter.encode(losses.encode_family(&[("prefix", series.label.as_str()), ("why", why)])?)?;
            }
        }

        let censuses = self.gauges().clone().map_or_default(|(_, censuses)| censuses);
        let count = |of: fn(&Census) -> u64| censuses.iter().map(move |it| ConstGauge::new(of(it)));
        let time = |of: fn(&Census) -> u64| censuses.iter().map(move |it| ConstGauge::new(seconds(of(it))));
        self.family(encoder, ("prefix_held", "Holds that are in use."), count(|it| it.held))?;
        self.family(encoder, ("prefix_waiting", "Waiters, except standbys."), count(|it| it.waiting))?;
        let about = ("prefix_longest_hold_seconds", "Age of the oldest hold, except those of elected leaders.");
        self.family(encoder, about, time(|it| it.longest_hold_ms))?;
        let about = ("prefix_longest_wait_seconds", "The longest current wait, except those of standbys.");
        self.family(encoder, about, time(|it| it.longest_wait_ms))
    }
}

/// A histogram of waits or of holds, in seconds. Each prefix has two, so they have few buckets: too few for quantiles.
fn coarse_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 4.0, 14))
}

/// The value of a label. The text format can escape a newline but no other control character, so those are spelt out.
#[doc(hidden)]
#[must_use]
pub fn label_value(text: &str) -> String {
    let mut value = String::new();
    for letter in text.chars() {
        if letter.is_control() && letter != '\n' {
            let _infallible = write!(value, "\u{fffd}{:02x}", u32::from(letter));
        } else {
            value.push(letter);
        }
    }
    value
}
