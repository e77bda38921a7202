"""Measures a fleet: many separate clients with TLS and an API key, each of which holds one lock with the default TTL.

    python3 -m tests.bench fleet --clients 18000 --connections-max 19500 --ramp 45 --phases steady
    python3 -m tests.bench fleet --clients 2500 --share 12      each node gets 12 % of a core
    python3 -m tests.bench fleet --clients 5000 --share 25 --stand-in

The phases follow each other on one cluster of three: the clients start, the fleet is steady, the leader is killed and
started again, and all nodes restart in turn. A fleet is calm once every client has its lock, and no renewal is more than
a second late. All the while, new clients connect, take a lock, release it and leave. One counts as served if it gets its
lock within 5 s.

The clients share the machine with the nodes. So that their CPU time is not the limit, give the nodes a small --share, or
use the cheaper --stand-in. If the machine has no idle time in a phase, a bad result may be the clients' fault. The last
column says for how long that was so.

The exit code is 1 if a lock is lost, or the cluster stays unhealthy. It needs root, Linux, Go 1.27, and cgroup v1 for
--share.
"""

import argparse
import json
import math
import os
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.bench.common import ENVIRONMENT, RunError, positive, usage_of
from tests.bench.peers.crowd import build, next_line
from tests.bench.peers.report import table
from tests.support.cgroups import HAS_CGROUP_V1, after, cgroup_subtree
from tests.support.cluster import Cluster, Node
from tests.support.namespaces import private_network

PHASES = "steady", "kill", "restart"
# A client may have a connection to each node, and a process often may open only 20,000 files.
CLIENTS_PER_PROCESS = 4_000
# A client learns of a dead node only at its next renewal, 7.5 s later.
CALM_SECONDS = 10
STEADY_SECONDS = 40  # more than a TTL
UNREST_SECONDS_MAX = 90
PHASE_SECONDS_MAX = 120
SAMPLE_SECONDS = 0.5
# A short period, so that a node that has used its share doesn't stand still for long.
PERIOD_US = 10_000
# With less idle time than this share of a core, the clients and the nodes compete.
IDLE_MIN = 0.1
TITLES = [
    "lost",
    "new clients served",
    "calm after, s",
    "least TTL left, s",
    "elections",
    "busiest node's CPU",
    "clients' CPU",
    "no idle, s",
]


class Fleet:
    """The processes with the clients."""

    def __init__(self, options: argparse.Namespace, program: Path, cluster: Cluster, stack: ExitStack) -> None:
        self.count = options.clients
        variables = ENVIRONMENT | {
            "LOCKSTEAD_ENDPOINTS": cluster.endpoints,
            "LOCKSTEAD_CA": str(cluster.certificates.ca),
            "LOCKSTEAD_KEY": cluster.certificates.new_key(cluster.endpoints, "fleet", "acquire:fleet/*"),
            "GOGC": "400",
        }
        parts = math.ceil(self.count / CLIENTS_PER_PROCESS)
        roles = [[f"--count={len(range(part, self.count, parts))}"] for part in range(parts)]
        # The new clients have a process of their own, because the holders may use up the CPU time or the files of theirs.
        roles.append(["--count=0", f"--visitors={options.new_clients}"])
        self.processes = []
        for part, role in enumerate(roles):
            words = f"--prefix=fleet/{part}", f"--ramp={options.ramp}s", f"--stand-in={options.stand_in}"
            command = [program, *role, *words]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=variables)
            self.processes.append(stack.enter_context(process))
            stack.callback(process.kill)
        for process in self.processes:
            next_line(process)

    def go_on(self) -> None:
        for process in self.processes:
            print(file=process.stdin, flush=True)

    def report(self) -> dict[str, float]:
        self.go_on()
        parts = [json.loads(next_line(process)) for process in self.processes]
        sums = {name: sum(part[name] for part in parts) for name in ("granted", "lost", "late", "visitors", "served")}
        return sums | {"left_min": min(part["left_min"] for part in parts)}


class Phase:
    """Samples the fleet and the CPU times from now on."""

    def __init__(self, fleet: Fleet, cluster: Cluster) -> None:
        self.fleet = fleet
        self.cluster = cluster
        self.term_before = term_of(cluster)
        self.before = fleet.report()
        self.began = self.troubled_at = time.monotonic()
        self.has_calmed_down = True
        self.left_min = math.inf
        self.cpu_seconds: Counter[object] = Counter()
        self.last_cpu_seconds: dict[int, float] = {}
        self.sampled_at = self.began
        self.idle_before = idle_seconds()
        self.busy_seconds = 0.0
        self.sample()

    def sample(self) -> None:
        now, idle = time.monotonic(), idle_seconds()
        if idle - self.idle_before < IDLE_MIN * (now - self.sampled_at):
            self.busy_seconds += now - self.sampled_at
        self.sampled_at, self.idle_before = now, idle
        self.latest = self.fleet.report()
        self.left_min = min(self.left_min, self.latest["left_min"])
        if self.latest["late"] or self.latest["granted"] < self.fleet.count:
            self.troubled_at = time.monotonic()
        nodes = [(node.id, node.process) for node in self.cluster.nodes if node.is_running]
        for user, process in [*nodes, *(("clients", process) for process in self.fleet.processes)]:
            with suppress(OSError):
                seconds = usage_of(process.pid).cpu_seconds
                self.cpu_seconds[user] += seconds - self.last_cpu_seconds.get(process.pid, seconds)
                self.last_cpu_seconds[process.pid] = seconds

    def seconds(self) -> float:
        return time.monotonic() - self.began

    def until(self, is_over: Callable[[], bool]) -> None:
        give_up = time.monotonic() + PHASE_SECONDS_MAX
        while not is_over():
            if time.monotonic() > give_up:
                raise RunError(f"the phase has not ended after {self.seconds():.0f} s: {self.latest}")
            time.sleep(SAMPLE_SECONDS)
            self.sample()

    def until_calm(self) -> None:
        """A fleet that is too large for its nodes may keep its locks and yet never be calm. It goes on to the next phase."""
        since = time.monotonic()

        def is_calm() -> bool:
            return time.monotonic() > max(since, self.troubled_at) + CALM_SECONDS

        self.until(lambda: is_calm() or time.monotonic() > since + UNREST_SECONDS_MAX)
        self.has_calmed_down &= is_calm()

    def row(self) -> list[str]:
        seconds = self.seconds()
        busiest = max(self.cpu_seconds[node.id] for node in self.cluster.nodes)
        lost, served, visitors = (self.latest[name] - self.before[name] for name in ("lost", "served", "visitors"))
        return [
            f"{lost:,}",
            f"{served:,} of {visitors:,}",
            f"{self.troubled_at - self.began:.0f}" if self.has_calmed_down else "not calm",
            f"{self.left_min:.0f}",
            f"{term_of(self.cluster) - self.term_before:.0f}",
            *(f"{cpu_seconds / seconds:.0%}" for cpu_seconds in (busiest, self.cpu_seconds["clients"])),
            f"{self.busy_seconds:.0f}",
        ]


def idle_seconds() -> float:
    """The time in which the machine's cores were idle or waited for the disk. See proc_stat(5)."""
    idle, waiting = Path("/proc/stat").read_text().split()[4:6]
    return (int(idle) + int(waiting)) / os.sysconf("SC_CLK_TCK")


def term_of(cluster: Cluster) -> float:
    return cluster.ask("/v1/admin/cluster")["term"]


def connections_to(node: Node) -> set[str]:
    """The client's address of each open connection, from the kernel."""
    port = f":{int(node.address.rpartition(':')[2]):04X}"
    rows = (line.split() for line in Path("/proc/thread-self/net/tcp").read_text().splitlines()[1:])
    return {client for _, own, client, state, *_ in rows if own.endswith(port) and state == "01"}


def stay_steady(phase: Phase) -> None:
    """Prints what each client costs, and whether its connection has stayed."""
    leader, count = phase.cluster.leader(), phase.fleet.count
    before = connections_to(leader)
    phase.until(lambda: phase.seconds() > STEADY_SECONDS)
    kept = before & connections_to(leader)
    print(f"{len(kept):,} connections to the leader have stayed open, for {count:,} clients")
    for node in phase.cluster.nodes:
        share = phase.cpu_seconds[node.id] / phase.seconds()
        resident = usage_of(node.process.pid).resident_bytes
        role = "the leader" if node is leader else "a follower"
        print(f"{role}: {1e6 * share / count:.1f} µs of CPU per second and client, {resident >> 20} MiB", flush=True)


def kill_leader(phase: Phase) -> None:
    leader = phase.cluster.leader()
    leader.kill()
    phase.until_calm()
    leader.start()
    until_healthy(phase)


def restart_in_turn(phase: Phase) -> None:
    """As the manual's script does. The leader comes first, which is the worst order: clients may have to move twice."""
    leader = phase.cluster.leader()
    for node in sorted(phase.cluster.nodes, key=lambda node: node is not leader):
        node.process.terminate()
        phase.until(lambda node=node: not node.is_running)
        node.start()
        until_healthy(phase)
    phase.until_calm()


def until_healthy(phase: Phase) -> None:
    node = phase.cluster.nodes[0]
    command = [node.binary, "status", "--wait=2m", f"--endpoints={phase.cluster.endpoints}"]
    with subprocess.Popen(
        command, env=node.environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    ) as status:
        phase.until(lambda: status.poll() is not None)
    if status.returncode != 0:
        raise RunError("the cluster has not become healthy")


@contextmanager
def limiting(percent: int | None) -> Iterator[Callable[[Node], None] | None]:
    """Gives a function that limits a node to this share of a core."""
    if not percent:
        yield None
        return
    if not HAS_CGROUP_V1:
        raise RunError("--share needs cgroup v1")
    with cgroup_subtree() as subtree:
        [parent] = [folder for names, folder in subtree.folders.items() if "cpu" in names.split(",")]

        def limit(node: Node) -> None:
            group = parent / f"node-{node.id}"
            group.mkdir()
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (group / "cpu.cfs_quota_us").write_text(str(PERIOD_US * percent // 100))
            node.under = after([f"echo 0 >{group}/cgroup.procs"])

        yield limit


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--clients", type=positive, default=2_500, metavar="N", help="[default: %(default)s]")
    add("--new-clients", type=int, default=10, metavar="N", help="in each second [default: %(default)s]")
    add("--share", type=positive, metavar="PERCENT", help="of a core for each node [default: no limit]")
    add("--stand-in", action="store_true", help="instead of the Go client")
    add("--ramp", type=positive, default=1, metavar="SECONDS", help="in which the clients start [default: %(default)s]")
    add("--phases", nargs="*", choices=PHASES, default=PHASES, help="after the start [default: all]")
    add("--connections-max", type=positive, metavar="N", help="of the nodes [default: their own]")


def run(options: argparse.Namespace, work: Path) -> None:
    if os.geteuid() != 0:
        raise RunError("it needs root")
    program = build(work, None, "holders")
    words = [f"--connections-max={options.connections_max}"] if options.connections_max else []
    actions = {"start": Phase.until_calm, "steady": stay_steady, "kill": kill_leader, "restart": restart_in_turn}
    with limiting(options.share) as limit, private_network(), ExitStack() as stack:
        # All clients have one address. The kernel's search for a free port gets slow once half of the range is taken.
        Path("/proc/sys/net/ipv4/ip_local_port_range").write_text("1024 65535")
        nodes = Cluster(3, options.program, work / "nodes", speaks_tls=True, options=words, prepare=limit)
        cluster = stack.enter_context(nodes)
        print(f"an empty node: {usage_of(cluster.leader().process.pid).resident_bytes >> 20} MiB")
        fleet = Fleet(options, program, cluster, stack)
        fleet.go_on()
        rows = {}
        try:
            for name in "start", *options.phases:
                phase = Phase(fleet, cluster)
                actions[name](phase)
                rows[name] = phase.row()
                if phase.latest["lost"]:
                    raise RunError("locks were lost")
        finally:
            print(table(f"{options.clients:,} clients", TITLES, rows))
