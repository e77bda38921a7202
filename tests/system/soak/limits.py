"""The series of a soak that must stay flat, and the tolerance of each."""

from tests.system.soak.growth import Tolerance

# The leader counts contention for the last hour of its term, in two tallies of up to 96 KiB for each minute (core's
# `insight/contention.rs`). That is the only cache which no option shrinks and no warm-up can fill.
TALLIES_MIB_PER_MINUTE, TALLIES_MINUTES = 2 * 96 / 1_024, 60


def tolerances(minutes: float) -> dict[str, Tolerance]:
    """By the name of the column, for a run of this length. Node 3 never lives long enough to show a leak."""
    tallies_mib = TALLIES_MIB_PER_MINUTE * min(minutes / 4, TALLIES_MINUTES)
    return {
        # The allocator keeps and returns a few MiB as it likes.
        "memory_mib_1": Tolerance(3 + tallies_mib),
        "memory_mib_2": Tolerance(3),
        # The store grows and shrinks by segments of 8 MiB, over a range of two.
        **{f"disk_mib_{node}": Tolerance(9) for node in (1, 2, 3)},
        **{f"descriptors_{node}": Tolerance(3) for node in (1, 2)},
        "held_locks_1": Tolerance(100),
        "jobs_1": Tolerance(3),
        # Timings differ by a third from hour to hour, and a few milliseconds are one slow sync.
        "p99_ms": Tolerance(5, share=0.4),
    }
