"""Measures the CPU time and the wake-ups of nodes that hold no lock and get no request.

Each cluster has three nodes, and runs alone. The figures are medians of the rounds, for the mean of the nodes.
"""

import argparse
import time
from collections import defaultdict
from pathlib import Path
from statistics import median
from tempfile import mkdtemp

from tests.bench.common import positive
from tests.bench.peers.report import number, table
from tests.support.cluster import Cluster

# A node that has just started asks the other nodes more often.
SETTLING_SECONDS = 8
SECONDS = 6


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--baseline", type=Path, metavar="PROGRAM", help="an older Lockstead, which takes turns too")
    parser.add_argument("--rounds", type=positive, default=3, help="[default: %(default)s]")
    parser.add_argument("--tls", action="store_true", help="the nodes speak TLS")


def scheduled(cluster: Cluster) -> dict[Path, tuple[int, int]]:
    """Returns for each thread how many nanoseconds it has run, and how often. Only in tests does a node have the thread
    that watches its parent, so that thread is left out."""
    found = {}
    for node in cluster.nodes:
        for thread in Path(f"/proc/{node.process.pid}/task").iterdir():
            try:
                if (thread / "comm").read_text().strip() != "parent":
                    nanoseconds, _, runs = (thread / "schedstat").read_text().split()
                    found[thread] = int(nanoseconds), int(runs)
            except FileNotFoundError, ProcessLookupError:
                continue
    return found


def measure(cluster: Cluster) -> tuple[float, float]:
    """Returns a node's milliseconds of CPU time, and its wake-ups, per second."""
    time.sleep(SETTLING_SECONDS)
    before = defaultdict(lambda: (0, 0), scheduled(cluster))
    time.sleep(SECONDS)
    after = scheduled(cluster)
    nanoseconds = sum(after[thread][0] - before[thread][0] for thread in after)
    runs = sum(after[thread][1] - before[thread][1] for thread in after)
    node_seconds = SECONDS * len(cluster.nodes)
    return nanoseconds / 1e6 / node_seconds, runs / node_seconds


def run(options: argparse.Namespace, work: Path) -> None:
    programs = {"Baseline": options.baseline.absolute()} if options.baseline else {}
    programs["Lockstead"] = options.program
    rounds = defaultdict(list)
    for title, program in [*programs.items()] * options.rounds:
        with Cluster(3, program, Path(mkdtemp(dir=work), "nodes"), speaks_tls=options.tls) as cluster:
            rounds[title].append(measure(cluster))
    rows = {title: [number(median(column)) for column in zip(*own, strict=True)] for title, own in rounds.items()}
    print(table("an idle node, per second", ["ms of CPU time", "wake-ups"], rows))
