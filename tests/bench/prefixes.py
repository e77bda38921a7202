"""Measures what --lock-metrics costs with 64 prefixes: throughput, and renewals while the leader is scraped.

Throughput: clusters with and without the option stay up, and take turns under `lockstead bench`. A ratio is the median
of the rounds' ratios. Scrapes: one Go process keeps many locks alive, and each counts under a prefix. A separate caller
times its own renewals, in turn with and without a scrape each second. Then many random names are locked once.

The exit code is 1 if a lock is lost, or a name adds a series. It needs Linux and Go 1.27.
"""

import argparse
import secrets
import statistics
import time
from contextlib import ExitStack
from pathlib import Path

from tests.bench.common import ENVIRONMENT, RunError, bench_rate, executable, positive, usage_of
from tests.bench.peers.crowd import Target, build, crowd, next_line, results
from tests.bench.waits import BATCH, renewals, repeating
from tests.support.cluster import Cluster, Node
from tests.support.metrics import metrics_of

# The last one has the locks of `lockstead bench`. The others begin alike, which makes the search slower.
BENCH_PREFIXES = [f"lockstead-bench/team-{number}/" for number in range(63)] + ["lockstead-bench/"]
# The Go process names its locks in base32.
LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
RANDOM_PREFIXES = [*LETTERS, *(f"A{letter}" for letter in LETTERS)]
LOADS = {"16 clients": (16,), "256 callers of one client": (256, "--combined")}
TURN_SECONDS = 1
SCRAPE_ROUNDS = 4


def with_prefixes(prefixes: list[str]) -> list[str]:
    return ["--lock-metrics", ",".join(prefixes)]


def turn(program: Path, cluster: Cluster, clients: int, *words: str) -> tuple[float, float]:
    """Returns the locks per second, and the leader's CPU time for each."""
    leader = cluster.leader()
    cpu_before = usage_of(leader.process.pid).cpu_seconds
    rate = bench_rate(program, leader.url, *words, clients=clients, seconds=TURN_SECONDS)
    return rate, (usage_of(leader.process.pid).cpu_seconds - cpu_before) / (rate * TURN_SECONDS)


def compare_throughput(options: argparse.Namespace, work: Path) -> None:
    builds = {"control": (options.control, [])} if options.control else {}
    builds |= {"no prefixes": (options.program, []), "64 prefixes": (options.program, with_prefixes(BENCH_PREFIXES))}
    with ExitStack() as stack:
        clusters = {
            name: stack.enter_context(Cluster(3, program, work / name, options=words))
            for name, (program, words) in builds.items()
        }
        names = list(clusters)
        for title, load in LOADS.items():
            rounds = []
            # The first round only warms up, and each begins with another cluster.
            for number in range(1 + options.rounds):
                order = names[number % len(names) :] + names[: number % len(names)]
                rounds.append({name: turn(options.program, clusters[name], *load) for name in order})
            for name in names:
                rate = statistics.median(each[name][0] for each in rounds[1:])
                speed, cpu = (
                    statistics.median(each[name][figure] / each[names[0]][figure] for each in rounds[1:])
                    for figure in (0, 1)
                )
                print(f"{title}, {name}: {rate:,.0f} per second, ratio {speed:.3f}, leader's CPU {cpu:.3f}", flush=True)


def series_of(node: Node) -> dict[str, float]:
    return {name: value for name, value in metrics_of(node).items() if name.startswith("lockstead_prefix_")}


def under_letters(series: dict[str, float], metric: str) -> int:
    return int(sum(series[f'lockstead_prefix_{metric}{{prefix="{letter}"}}'] for letter in LETTERS))


def scrape_many_locks(options: argparse.Namespace, cluster: Cluster, work: Path) -> None:
    at = Target("lockstead", ",".join(node.address for node in cluster.nodes), ENVIRONMENT)
    with crowd(build(work, None), at, "guards", f"--count={options.locks}", "--ttl=0s") as client:
        next_line(client)
        leader = cluster.leader()
        times = []

        def scrape() -> None:
            begun = time.monotonic()
            series_of(leader)
            times.append(time.monotonic() - begun)
            time.sleep(max(1 - times[-1], 0))

        for _ in range(SCRAPE_ROUNDS):
            renewals(cluster, leader, "without scrapes")
            with repeating([scrape]):
                renewals(cluster, leader, "with a scrape each second")
        held = under_letters(series_of(leader), "held")
        lost = int(results(client)[0]["lost"])
    print(f"a scrape took {statistics.median(times):.2f} s, and at most {max(times):.2f} s")
    print(f"of {options.locks:,} locks, the guards lost {lost:,}, and the gauges show {held:,}", flush=True)
    if lost or held != options.locks:
        raise RunError("locks were lost")


def lock_random_names(options: argparse.Namespace, cluster: Cluster) -> None:
    leader = cluster.leader()
    before = series_of(leader)
    for _ in range(0, options.names, BATCH):
        names = (secrets.choice(LETTERS) + secrets.token_hex(8) for _ in range(BATCH))
        cluster.ask("/v1/locks/batch", {"operations": [{"acquire": {"name": name, "ttl_ms": 100}} for name in names]})
    after = series_of(leader)
    grants = under_letters(after, "wait_seconds_count") - under_letters(before, "wait_seconds_count")
    print(f"{len(before):,} series before {grants:,} grants of random names, and {len(after):,} after them")
    if before.keys() != after.keys():
        raise RunError("the series have changed")


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--control", type=executable, metavar="FILE", help="another build, to which the ratios then refer")
    add("--rounds", type=positive, default=40, metavar="N", help="of the throughput [default: %(default)s]")
    add("--locks", type=positive, default=300_000, metavar="N", help="held during the scrapes [default: %(default)s]")
    add("--names", type=positive, default=1_000_000, metavar="N", help="random ones [default: %(default)s]")


def run(options: argparse.Namespace, work: Path) -> None:
    compare_throughput(options, work)
    with Cluster(3, options.program, work / "scraped", options=with_prefixes(RANDOM_PREFIXES)) as cluster:
        scrape_many_locks(options, cluster, work)
        lock_random_names(options, cluster)
