#!/usr/bin/env python3
"""Measures what the disk, the kernel and TLS cost a cluster.

    tests/benchmarks/costs.py target/release/lockstead

This is a benchmark, not a test. Two clusters of three nodes, one of them with TLS, get `lockstead bench` at their leaders
in turn.
"""

import argparse
import http.client
import json
import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median

from tests.support.cluster import Cluster, Node

CLIENTS, ROUNDS, ROUND_SECONDS, CONNECTIONS = 64, 5, 3, 2_000


def rate(program: Path, node: Node, clients: int) -> float:
    command = [program, "bench", f"--clients={clients}", f"--seconds={ROUND_SECONDS}", "--json"]
    if node.certificates:
        command += ["--ca", node.certificates.ca, "--cert", node.certificates.admin]
    measured = json.loads(subprocess.check_output([*command, "--endpoints", node.url]))
    if measured["failed"]:
        sys.exit(f"{measured['failed']} cycles failed")
    return measured["per_second"]


def cpu_seconds(node: Node) -> list[float]:
    """User time and system time. See proc_pid_stat(5)."""
    fields = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
    return [int(ticks) / os.sysconf("SC_CLK_TCK") for ticks in fields[11:13]]


def mean_ms(node: Node, histogram: str) -> float:
    with closing(http.client.HTTPConnection(node.address, timeout=10)) as connection:
        connection.request("GET", "/metrics")
        series = dict(line.rsplit(" ", 1) for line in connection.getresponse().read().decode().splitlines())
    return 1_000 * float(series[f"{histogram}_sum"]) / float(series[f"{histogram}_count"])


def measure(program: Path, plain: Node, secure: Node) -> None:
    rate(program, plain, 1)
    sync_ms, commit_ms = (mean_ms(plain, f"lockstead_{what}_seconds") for what in ("log_sync", "commit"))
    print(f"one client: a sync takes {sync_ms:.2f} ms, and a commit {commit_ms:.2f} ms")

    before = cpu_seconds(plain)
    ratios = [rate(program, secure, CLIENTS) / rate(program, plain, CLIENTS) for _ in range(ROUNDS)]
    user, system = (end - start for start, end in zip(before, cpu_seconds(plain), strict=True))
    print(f"{CLIENTS} clients: the kernel takes {system / (user + system):.0%} of the leader's CPU time")
    print(f"{CLIENTS} clients: TLS reaches {median(ratios):.2f} of the rate ({min(ratios):.2f} to {max(ratios):.2f})")

    before = cpu_seconds(secure)
    for _ in range(CONNECTIONS):
        secure.ask("/livez")
    connection_ms = 1_000 * (sum(cpu_seconds(secure)) - sum(before)) / CONNECTIONS
    print(f"a new connection with mutual TLS and one request take {connection_ms:.2f} ms of the node's CPU time")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program", type=Path)
    program = parser.parse_args().program.absolute()
    with tempfile.TemporaryDirectory(prefix="lockstead-costs-") as folder, ExitStack() as stack:
        leaders = []
        for name in "plain", "secure":
            cluster = Cluster(3, program, Path(folder, name), speaks_tls=name == "secure")
            stack.callback(cluster.end)
            leaders.append(cluster.leader())
        measure(program, *leaders)


if __name__ == "__main__":
    main()
