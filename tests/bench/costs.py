"""Measures what the disk, the kernel and TLS cost a cluster.

Two clusters of three nodes, one of them with TLS, get `lockstead bench` at their leaders in turn.
"""

import argparse
from pathlib import Path
from statistics import median

from tests.bench.common import bench_rate, usage_of
from tests.support.cluster import Cluster, Node
from tests.support.metrics import metrics_of

CLIENTS, ROUNDS, ROUND_SECONDS, CONNECTIONS = 64, 5, 3, 2_000


def rate(program: Path, node: Node, clients: int) -> float:
    tls = ["--ca", node.certificates.ca, "--cert", node.certificates.admin] if node.certificates else []
    return bench_rate(program, node.url, *tls, clients=clients, seconds=ROUND_SECONDS)


def mean_ms(node: Node, histogram: str) -> float:
    series = metrics_of(node)
    return 1_000 * series[f"{histogram}_sum"] / series[f"{histogram}_count"]


def measure(program: Path, plain: Node, secure: Node) -> None:
    rate(program, plain, 1)
    sync_ms, commit_ms = (mean_ms(plain, f"lockstead_{what}_seconds") for what in ("log_sync", "commit"))
    print(f"one client: a sync takes {sync_ms:.2f} ms, and a commit {commit_ms:.2f} ms")

    before = usage_of(plain.process.pid)
    ratios = [rate(program, secure, CLIENTS) / rate(program, plain, CLIENTS) for _ in range(ROUNDS)]
    after = usage_of(plain.process.pid)
    user = after.user_seconds - before.user_seconds
    system = after.system_seconds - before.system_seconds
    print(f"{CLIENTS} clients: the kernel takes {system / (user + system):.0%} of the leader's CPU time")
    print(f"{CLIENTS} clients: TLS reaches {median(ratios):.2f} of the rate ({min(ratios):.2f} to {max(ratios):.2f})")

    before = usage_of(secure.process.pid)
    for _ in range(CONNECTIONS):
        secure.ask("/livez")
    connection_ms = 1_000 * (usage_of(secure.process.pid).cpu_seconds - before.cpu_seconds) / CONNECTIONS
    print(f"a new connection with mutual TLS and one request take {connection_ms:.2f} ms of the node's CPU time")


def run(options: argparse.Namespace, work: Path) -> None:
    with (
        Cluster(3, options.program, work / "plain") as plain,
        Cluster(3, options.program, work / "secure", speaks_tls=True) as secure,
    ):
        measure(options.program, plain.leader(), secure.leader())
