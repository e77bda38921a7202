//! Gauges of the file system that has the data directory.
//!
//! They are measured off the worker threads and not at a scrape, because a call to a hung disk may never return.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_field_names, reason = "the unit stands last")]
struct Space {
    used_bytes: u64,
    free_bytes: u64,
    capacity_bytes: u64,
}

/// The collector of the newest measurement. The gauges are absent if there is none, or if it failed.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskMetrics(watch::Sender<Option<Space>>);

impl DiskMetrics {
    /// The bytes in use, and the most that this user can bring them to. `df` computes its percentage from the same.
    pub(super) fn usage(&self) -> Option<(u64, u64)> {
        self.0.borrow().map(|space| (space.used_bytes, space.used_bytes + space.free_bytes))
    }

    /// Measures until it is dropped. Without a directory it returns at once.
    pub(crate) async fn measure(&self, data_dir: Option<PathBuf>) {
        let Some(data_dir) = data_dir else { return };
        loop {
            let data_dir = data_dir.clone();
            self.0.send_replace(spawn_blocking(move || space_at(&data_dir)).await.ok().flatten());
            sleep(MEASURE_INTERVAL).await;
        }
    }
}

impl Collector for DiskMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(space) = *self.0.borrow() else { return Ok(()) };
        for (name, text, bytes) in [
            (
                "disk_free",
                "Free space of the data directory's file system, for users other than root.",
                space.free_bytes,
            ),
            ("disk_capacity", "The size of the data directory's file system.", space.capacity_bytes),
        ] {
            encoder.encode_descriptor(name, text, Some(&Unit::Bytes), MetricType::Gauge)?.encode_gauge(&bytes)?;
        }
        Ok(())
    }
}

/// `None` also for a file system that reports no size, so that it doesn't look full.
fn space_at(path: &Path) -> Option<Space> {
    let stats = rustix::fs::statvfs(path).ok().filter(|stats| stats.f_blocks > 0)?;
    // A gauge is a signed number.
    let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize).min(i64::MAX.unsigned_abs() - 1);
    Some(Space {
        used_bytes: bytes(stats.f_blocks.saturating_sub(stats.f_bfree)),
        free_bytes: bytes(stats.f_bavail),
        capacity_bytes: bytes(stats.f_blocks),
    })
}
