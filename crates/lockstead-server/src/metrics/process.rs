//! The metrics of this process: its version, and the `process_*` metrics that Prometheus' own clients define.
//!
//! Only [`memory_bytes`] and [`open_descriptors`] need Linux. Where they can't be read, their metrics are absent.

use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, fs};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

const DESCRIPTORS: &str = "/proc/self/fd";

/// The collector of the metrics about this process.
#[derive(Debug)]
pub(super) struct ProcessMetrics {
    /// The time of the start, since 1970.
    started: Duration,
}

impl ProcessMetrics {
    pub(super) fn new() -> Self {
        Self { started: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default() }
    }
}

impl Collector for ProcessMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        // A gauge, because parsers of the older text format refuse the type `info`.
        let text = "1, with the version of this node.";
        let mut build = encoder.encode_descriptor("lockstead_build_info", text, None, MetricType::Gauge)?;
        build.encode_family(&[("version", env!("CARGO_PKG_VERSION"))])?.encode_gauge(&1_u64)?;

        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        encoder
            .encode_descriptor("process_cpu_seconds", "User and system CPU time.", None, MetricType::Counter)?
            .encode_counter::<[(&str, &str); 0], _, u64>(&cpu.as_secs_f64(), None)?;

        let status = fs::read("/proc/self/status").unwrap_or_default();
        let status = String::from_utf8_lossy(&status);
        for (name, text, value) in [
            ("process_resident_memory_bytes", "Resident memory.", memory_bytes(&status, "VmRSS:")),
            ("process_virtual_memory_bytes", "Virtual memory.", memory_bytes(&status, "VmSize:")),
            ("process_open_fds", "Open file descriptors.", open_descriptors()),
            ("process_max_fds", "The limit of open file descriptors.", getrlimit(Resource::Nofile).current),
            (
                "process_start_time_seconds",
                "When the node started, in seconds since 1970.",
                Some(self.started.as_secs()),
            ),
        ] {
            if let Some(value) = value {
                encoder.encode_descriptor(name, text, None, MetricType::Gauge)?.encode_gauge(&value)?;
            }
        }
        Ok(())
    }
}

/// The size in a line of `/proc/self/status`, such as `VmRSS:  2048 kB`.
fn memory_bytes(status: &str, field: &str) -> Option<u64> {
    let size = status.lines().find_map(|line| line.strip_prefix(field))?;
    size.strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1_024)
}

/// Since Linux 6.2 the size of the directory is the number of descriptors, which saves listing 10,000 of them.
fn open_descriptors() -> Option<u64> {
    match fs::metadata(DESCRIPTORS).ok()?.len() {
        // The listing has a descriptor of its own.
        0 => u64::try_from(fs::read_dir(DESCRIPTORS).ok()?.count().saturating_sub(1)).ok(),
        count => Some(count),
    }
}
