"""Measures whether three nodes keep many locks alive through a leader kill, and what that costs.

One Go process takes the locks as guards, with random names and the default labels and TTL. It knows all three nodes.
The time begins when it has them all. After a third of that time the leader gets SIGKILL, and 5 s later it is started
again. A lock can only be lost a TTL after its last renewal, so a run that proves something takes a minute or more.

The results are Markdown tables on stdout. The exit code is 1 if a lock is lost, or if the run fails.

It needs Linux, Go 1.27 and Python 3.15, and about 5 GiB of memory for a million locks. The data is in $TMPDIR, or else in
/var/tmp: that must be a disk, not memory. The ports 25001 to 25130 must be free.
"""

import argparse
import http.client
import sys
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

from tests.bench.common import ENVIRONMENT, RunError, positive, usage_of
from tests.bench.peers import clusters
from tests.bench.peers.clusters import CLIENT, HOST, NODES, Running
from tests.bench.peers.crowd import Target, build, crowd, next_line, results
from tests.bench.peers.measure import check_disk
from tests.bench.peers.report import number, table

DOWN_SECONDS = 5
READY_SECONDS_MAX = 120  # after the end of the run
SAMPLE_SECONDS = 1
PROBE_SECONDS = 0.1
LOCKS_MAX = 1_000_000  # the nodes' default
MIB = 2**20
RESIDENT, TAIL, LOCKS = "process_resident_memory_bytes", "lockstead_tail_bytes", "lockstead_live_records"
LOAD = "lockstead_renewal_load_ratio"


class Sample(NamedTuple):
    at: float
    nodes: dict[int, dict[str, float]]  # the metrics of those that are up
    client_cpu_seconds: float
    client_resident_bytes: int


class Watch:
    """Samples the nodes and the client while time passes."""

    def __init__(self, running: Running, client_pid: int) -> None:
        self.running, self.client_pid = running, client_pid
        self.up: set[int] = set(NODES)
        self.samples: list[Sample] = []

    def sample(self) -> Sample:
        client = usage_of(self.client_pid)
        nodes = {node: clusters.metrics(node) for node in sorted(self.up)}
        self.samples.append(Sample(time.monotonic(), nodes, client.cpu_seconds, client.resident_bytes))
        return self.samples[-1]

    def pause(self) -> None:
        time.sleep(PROBE_SECONDS)
        if time.monotonic() >= self.samples[-1].at + SAMPLE_SECONDS:
            self.sample()

    def until(self, moment: float) -> Sample:
        while time.monotonic() < moment:
            self.pause()
        return self.sample()

    def kill_leader(self) -> int:
        leaders = [node for node, series in self.sample().nodes.items() if series["lockstead_leading"]]
        if not leaders:
            raise RunError("no node leads, although none was killed yet")
        self.running.children[leaders[0]].kill()
        self.running.children[leaders[0]].wait()
        self.up.remove(leaders[0])
        return leaders[0]

    def restart(self, node: int, give_up: float) -> float:
        """Returns the seconds until the node is ready."""
        started = time.monotonic()
        self.running.start(node)
        while not is_ready(node):
            if self.running.children[node].poll() is not None:
                raise RunError(f"node {node} has exited after its restart")
            if time.monotonic() > give_up:
                raise RunError(f"node {node} is not ready {time.monotonic() - started:.0f} s after its restart")
            self.pause()
        self.up.add(node)
        return time.monotonic() - started


def is_ready(node: int) -> bool:
    connection = http.client.HTTPConnection(HOST, CLIENT + node, timeout=SAMPLE_SECONDS)
    with suppress(OSError, http.client.HTTPException), closing(connection):
        connection.request("GET", "/readyz")
        return connection.getresponse().status == http.client.OK
    return False


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--count", type=positive, default=500_000, help="how many locks to keep alive [default: %(default)s]")
    add("--seconds", type=positive, default=300, help="for how long [default: %(default)s]")
    add("--go-client", type=Path, metavar="DIRECTORY", help="the guards come from this client, as of an older release")


def costs(first: Sample, last: Sample) -> dict[str, str]:
    """Returns what the renewals between two samples of all nodes have cost."""
    renewals = clusters.renewals(last.nodes.values()) - clusters.renewals(first.nodes.values())
    nodes_seconds = clusters.cpu_seconds(last.nodes.values()) - clusters.cpu_seconds(first.nodes.values())
    spent = {"three nodes": nodes_seconds, "client": last.client_cpu_seconds - first.client_cpu_seconds}
    return {"renewals per second, before the kill": number(renewals / (last.at - first.at))} | {
        f"CPU time per renewal in µs, {who}": number(1e6 * seconds / renewals) if renewals else "-"
        for who, seconds in spent.items()
    }


def by_node(empty: dict[int, dict[str, float]], samples: list[Sample], before_kill: Sample, count: int) -> str:
    def per_lock(node: int, series: dict[str, float]) -> str:
        return number((series[RESIDENT] - empty[node][RESIDENT]) / count)

    rows = {}
    for node in NODES:
        own = [sample.nodes[node] for sample in samples if node in sample.nodes]
        tails = own[0][TAIL], max(series[TAIL] for series in own), own[-1][TAIL]
        title = f"node {node}" + ", killed" * (len(own) < len(samples))
        rows[title] = [number(tail / MIB) for tail in tails]
        rows[title] += [per_lock(node, before_kill.nodes[node]), per_lock(node, own[-1])]
    titles = ["log tail in MiB: start", "most", "end", "resident bytes per lock: before the kill", "end"]
    return table("", titles, rows)


def measure(options: argparse.Namespace, work: Path) -> bool:
    """Prints the tables, and returns whether all locks were kept."""
    check_disk(work)
    program, count = build(work, options.go_client), options.count
    at = Target("lockstead", ",".join(f"{HOST}:{CLIENT + node}" for node in NODES), ENVIRONMENT)
    with clusters.cluster(clusters.KINDS["lockstead"], options.program, 0, work) as running:
        empty, began = {node: clusters.metrics(node) for node in NODES}, time.monotonic()
        with crowd(program, at, "guards", f"--count={count}", "--ttl=0s") as client:
            next_line(client)
            watch = Watch(running, client.pid)
            first = watch.sample()
            print(f"took {count:,} locks in {first.at - began:.1f} s", file=sys.stderr)
            before_kill = watch.until(first.at + options.seconds / 3)
            killed = watch.kill_leader()
            watch.until(time.monotonic() + DOWN_SECONDS)
            ready_seconds = watch.restart(killed, first.at + options.seconds + READY_SECONDS_MAX)
            last = watch.until(first.at + options.seconds)
            lost_by_guards = int(results(client)[0]["lost"])
        # No lock is taken after the start, so a node that lags can only have too many.
        lost_by_cluster = max(count - int(min(series[LOCKS] for series in last.nodes.values())), 0)
    figures = {
        "lost by the guards": f"{lost_by_guards:,}",
        "lost by the cluster": f"{lost_by_cluster:,}",
        "seconds to take them": number(first.at - began),
        **costs(first, before_kill),
        "share of the leader's capacity": f"{max(series[LOAD] for series in before_kill.nodes.values()):.0%}",
        "resident bytes per lock, client, most": number(max(s.client_resident_bytes for s in watch.samples) / count),
        "elections, of which the kill needs one": f"{term(last) - term(first):.0f}",
        "seconds until the restarted node is ready": number(ready_seconds),
    }
    corner = f"{count:,} locks for {last.at - first.at:.0f} s"
    print(table(corner, [""], {title: [cell] for title, cell in figures.items()}), end="\n\n")
    print(by_node(empty, watch.samples, before_kill, count))
    return lost_by_guards == lost_by_cluster == 0


def term(sample: Sample) -> float:
    return max(series["lockstead_term"] for series in sample.nodes.values())


def run(options: argparse.Namespace, work: Path) -> None:
    if options.count > LOCKS_MAX:
        raise RunError(f"--count is more than the nodes' default limit of {LOCKS_MAX:,} locks")
    if not measure(options, work):
        raise RunError("locks were lost")
