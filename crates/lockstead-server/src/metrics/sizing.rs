//! The memory that a node needs at its limits, and the warning if its control group allows less.
//!
//! Every node keeps every lock, so all run out of memory together, and again at each start. A 429 is far better.
//!
//! The constants cover the peaks that `python3 -m tests.bench memory` measures, restarts included, to within a few percent.
//! They are the formula of docs/cluster-reference.md#memory.

use std::env;

use lockstead_core::Limits;
use tokio::runtime::Handle;

use super::memory;
use crate::config::CONNECTIONS_MAX_DEFAULT;

const MIB: u64 = 1 << 20;
/// The caches and buffers, which a busy node fills however few locks it holds, and the freed memory that the allocator keeps.
/// The history is not among them. Measure it on an idle machine, because the peaks on a busy one can be far lower.
const BASE_BYTES: u64 = 256 * MIB;
/// What the allocator keeps for each worker thread.
const BYTES_PER_WORKER: u64 = 24 * MIB;
/// A lock's place in the table and in its indexes.
const BYTES_PER_LOCK: u64 = 1_000;
/// The memory for each byte that counts towards `--bytes-max`. It is above 1, because one thread replays the log
/// at a start, and the allocator doesn't lend that thread's memory to the threads that replace those locks.
const BYTES_PER_BYTE: u64 = 3;
/// The size of a lock with the labels that clients send by default. Such locks reach both suggested limits together.
const USUAL_LOCK_BYTES: u64 = 250;
/// A connection with TLS takes 25 KiB in `python3 -m tests.bench fleet`, and more while it has a request. The second term is
/// its part of the leader's waiters: three eighths of the connections may wait, at each of five nodes, with 6 KiB each.
const BYTES_PER_CONNECTION: u64 = (32 + 12) << 10;
/// The constants hold only if glibc returns large buffers when they are freed. The image and the unit set this variable.
const ALLOCATOR_VARIABLE: &str = "MALLOC_MMAP_THRESHOLD_";

/// Says so if a node that reaches these limits may not fit the memory limit of this process, and what to do about it.
/// It counts the worker threads of the runtime on which it is called.
///
/// It also counts the connections above the default of
/// [`ServerConfig::connections_max`](crate::ServerConfig::connections_max). Those below it don't count, because few nodes
/// come near the default.
#[must_use]
pub fn memory_warning(limits: &Limits, history_bytes: u64, connections_max: usize) -> Option<String> {
    let size = Size { locks: limits.locks_max, bytes: limits.bytes_max };
    let workers = Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers() as u64);
    let further_connections = connections_max.saturating_sub(CONNECTIONS_MAX_DEFAULT) as u64;
    let connection_bytes = further_connections.saturating_mul(BYTES_PER_CONNECTION);
    let warning = warning(memory::limit()?, size, history_bytes.saturating_add(connection_bytes), workers)?;
    let connections = match connection_bytes.div_ceil(MIB) {
        0 => String::new(),
        mib => format!(" These figures include {mib} MiB for the connections that a higher --connections-max allows."),
    };
    let allocator = match env::var_os(ALLOCATOR_VARIABLE) {
        Some(_) => String::new(),
        None => format!(" Also set {ALLOCATOR_VARIABLE}=131072, or a busy node can take even more."),
    };
    Some(format!("{warning}{connections}{allocator} See \"Out of memory\" in the runbooks"))
}

/// Values of `--locks-max` and `--bytes-max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Size {
    locks: u64,
    bytes: u64,
}

impl Size {
    fn memory_bytes(self) -> u64 {
        self.locks.saturating_mul(BYTES_PER_LOCK).saturating_add(self.bytes.saturating_mul(BYTES_PER_BYTE))
    }

    /// Round values that fit into `room_bytes`, and are no higher than these. What one limit leaves goes to the other.
    fn lowered_to(self, room_bytes: u64) -> Option<Self> {
        let usual_locks = room_bytes / (BYTES_PER_LOCK + BYTES_PER_BYTE * USUAL_LOCK_BYTES);
        let locks_beside_bytes = room_bytes.saturating_sub(Self { locks: 0, ..self }.memory_bytes()) / BYTES_PER_LOCK;
        let locks = self.locks.min(round_down(usual_locks.max(locks_beside_bytes), 1_000)?);
        let bytes_beside_locks = (room_bytes - locks * BYTES_PER_LOCK) / BYTES_PER_BYTE;
        let bytes =
            if self.bytes <= bytes_beside_locks { self.bytes } else { round_down(bytes_beside_locks, 100_000)? };
        Some(Self { locks, bytes })
    }
}

/// `None` if nothing is left.
fn round_down(number: u64, step: u64) -> Option<u64> {
    (number >= step).then_some(number - number % step)
}

/// `other_bytes` is the memory that other options allow, such as that of the history.
fn warning(limit_bytes: u64, size: Size, other_bytes: u64, workers: u64) -> Option<String> {
    let base_bytes = (BASE_BYTES + workers * BYTES_PER_WORKER).saturating_add(other_bytes);
    let needed_bytes = base_bytes.saturating_add(size.memory_bytes());
    if needed_bytes <= limit_bytes {
        return None;
    }
    let advice = match size.lowered_to(limit_bytes.saturating_sub(base_bytes)) {
        Some(Size { locks, bytes }) => {
            format!("Raise the memory limit, or give all nodes --locks-max={locks} --bytes-max={bytes}")
        }
        None => format!(
            "No values of these options fit, because a busy node can need {} MiB without its locks. Raise the memory limit",
            base_bytes.div_ceil(MIB)
        ),
    };
    Some(format!(
        "the memory limit is {} MiB, but the locks that --locks-max and --bytes-max allow can take a node to {} MiB. \
         {advice}.",
        limit_bytes / MIB,
        needed_bytes.div_ceil(MIB),
    ))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const DEFAULTS: Size = Size { locks: 1_000_000, bytes: 1 << 30 };
    const HISTORY_BYTES: u64 = 16 * MIB;

    fn check(limit_mib: u64, size: Size, expected: &str) {
        let said = warning(limit_mib * MIB, size, HISTORY_BYTES, 1).unwrap_or_else(|| "nothing".to_owned());
        assert!(said.contains(expected), "{said}");
    }

    #[test]
    fn the_warning_names_the_need_and_values_that_fit() {
        check(512, DEFAULTS, "the memory limit is 512 MiB, but");
        check(512, DEFAULTS, "can take a node to 4322 MiB");
        check(512, DEFAULTS, "--locks-max=129000 --bytes-max=32400000.");
        check(4_321, DEFAULTS, "--locks-max=1000000 --bytes-max=1073500000.");
        check(4_322, DEFAULTS, "nothing");
    }

    #[test]
    fn a_limit_that_is_low_already_stays_and_leaves_more_to_the_other() {
        check(512, Size { locks: 500, ..DEFAULTS }, "--locks-max=500 --bytes-max=75300000.");
        check(512, Size { bytes: 4_096, ..DEFAULTS }, "--locks-max=226000 --bytes-max=4096.");
    }

    #[test]
    fn no_values_fit_if_the_base_the_history_or_the_workers_take_all() {
        check(297, DEFAULTS, "No values of these options fit");
        check(128, Size { locks: 1, bytes: 4_096 }, "can need 296 MiB without its locks");
        assert!(warning(512 * MIB, DEFAULTS, 400 * MIB, 1).unwrap().contains("can need 680 MiB without its locks"));
        assert!(warning(320 * MIB, DEFAULTS, HISTORY_BYTES, 4).unwrap().contains("can need 368 MiB without its locks"));
    }

    #[test]
    fn a_limit_that_a_busy_node_has_reached_gets_a_warning() {
        for (workers, locks, label_bytes, peak_mib) in
            [(1, 2_000, 4_000, 306), (4, 40_000, 4_000, 809), (1, 200_000, 50, 484)]
        {
            let size = Size { locks, bytes: locks * label_bytes };
            assert!(warning(peak_mib * MIB, size, HISTORY_BYTES, workers).is_some(), "{size:?}");
        }
    }

    /// Numbers of every order of magnitude.
    fn up_to_bits(bits: u32) -> impl Strategy<Value = u64> {
        (0..=bits).prop_flat_map(|bits| 1..=1_u64 << bits)
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 5_000, ..ProptestConfig::default() })]

        #[test]
        fn suggested_values_fit_and_raise_no_limit(locks in up_to_bits(27), bytes in up_to_bits(40), room in up_to_bits(42)) {
            match (Size { locks, bytes }).lowered_to(room) {
                Some(lower) => {
                    prop_assert!(lower.memory_bytes() <= room);
                    prop_assert!((1..=locks).contains(&lower.locks));
                    prop_assert!((bytes.min(4_096)..=bytes).contains(&lower.bytes));
                }
                None => prop_assert!(room < 2 * MIB),
            }
        }
    }
}
