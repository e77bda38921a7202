"""The measurements that each system gets at a round trip, and their results."""

from collections import defaultdict
from collections.abc import Iterable
from statistics import median
from typing import NamedTuple

SATURATING = 4096  # callers: a node works on that many operations of batches at once
BUSY = 16  # callers beside the acquires whose latency is measured
LOCKSTEAD_BUILDS = ("lockstead", "baseline")
BENCH_FORMS = ("single", "combined")  # These are measured with `lockstead bench`, and all others with ./callers.


class Pace(NamedTuple):
    rounds: int
    rate_seconds: int
    saturated_seconds: int
    latency_seconds: int
    arrivals_per_second: int


# On a slow link the round trip sets the figures, so they vary little. There, acquires arrive less often, because they
# would otherwise outnumber those of the busy callers.
FAST_LINK = Pace(rounds=3, rate_seconds=2, saturated_seconds=2, latency_seconds=2, arrivals_per_second=300)
SLOW_LINK = Pace(rounds=1, rate_seconds=1, saturated_seconds=3, latency_seconds=6, arrivals_per_second=100)
SLOW_LINK_MS = 10


class Load(NamedTuple):
    workload: str
    callers: int


CYCLES = [Load("acquire", callers) for callers in (1, 16, 64, 256)]
RENEWALS, RENEWALS_SATURATED, LATENCY = Load("renew", 64), Load("renew", SATURATING), Load("latency", BUSY)
# The saturating load is last, because it leaves thousands of locks behind.
LOADS = [*CYCLES, LATENCY, RENEWALS, RENEWALS_SATURATED]

# per_second, or p50_ms and p99_ms. Lockstead's saturated renewals also have nodes_cpu_us, and callers, which may be
# fewer than the load says.
Figures = dict[str, float]


class Result(NamedTuple):
    round_trip_ms: int
    system: str
    form: str
    load: Load
    figures: Figures


def forms(system: str, load: Load, round_trip_ms: int) -> tuple[str, ...]:
    """Returns the ways in which callers connect for a load. There are none if the system does not get that load."""
    if system == "zookeeper" and load.workload == "renew":
        return ()
    if system == "redis" and load in (LATENCY, RENEWALS_SATURATED):
        return ()
    if system in LOCKSTEAD_BUILDS:
        has_bench = not round_trip_ms and load not in (LATENCY, RENEWALS_SATURATED)
        return ("shared", *BENCH_FORMS) if has_bench else ("shared",)
    if load == RENEWALS_SATURATED:
        return ("shared",)
    return ("separate",) if load.callers == 1 else ("separate", "shared")


def best(results: Iterable[Result]) -> tuple[str, Figures] | None:
    """Returns the best form among results for one load, and its medians. A form that was given up does not count."""
    rounds: dict[str, list[Figures]] = defaultdict(list)
    for result in results:
        rounds[result.form].append(result.figures)
    medians = [
        (form, {name: median(figures[name] for figures in own) for name in own[0]})
        for form, own in rounds.items()
        if len(own) == max(map(len, rounds.values()))
    ]
    return max(medians, key=lambda pair: pair[1].get("per_second") or -pair[1]["p50_ms"], default=None)
