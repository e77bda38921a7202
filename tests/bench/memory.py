"""Measures the most memory that a busy node takes, with small locks and with large ones.

Callers take their locks from three nodes, and then keep renewing and replacing their locks. Meanwhile each node is killed and started again,
and at the end all three at once. The figure is the highest resident memory of any of these processes. Each case runs twice,
the second time with MALLOC_ARENA_MAX=1.
"""

import argparse
import re
import secrets
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import mkdtemp

from tests.bench.common import RunError, positive
from tests.bench.peers.report import number, table
from tests.support.cluster import Cluster, Node

CALLERS = 4
TTL_MS = 3_600_000
OPERATIONS_MAX = 250
# A request has at most 64 KiB.
LABEL_BYTES_PER_BATCH = 32_000
MIB = 1 << 20
# As in the image and the systemd unit.
ALLOCATOR = {"MALLOC_MMAP_THRESHOLD_": "131072"}
# As in the recipes for a memory limit.
ONE_ARENA = {"MALLOC_ARENA_MAX": "1"}


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--cases",
        type=lambda text: [tuple(map(positive, case.split("x"))) for case in text.split(",")],
        default="2000x50,2000x4000,40000x4000,200000x50",
        help="the number of locks, and the bytes of each one's labels [default: %(default)s]",
    )
    parser.add_argument("--seconds", type=positive, default=20, help="between two kills [default: %(default)s]")
    parser.add_argument("--workers", type=positive, default=4, help="threads of each node [default: %(default)s]")
    parser.add_argument("--default-malloc", action="store_true", help="leave out the setting of the image and the unit")


class Caller:
    """Holds its share of the locks. Each lock has labels of its own, so that none can share their memory."""

    def __init__(self, cluster: Cluster, locks: int, label_bytes: int) -> None:
        self.cluster = cluster
        self.label_bytes = label_bytes
        self.batch = min(OPERATIONS_MAX, LABEL_BYTES_PER_BATCH // (label_bytes + 50))
        self.held = [self.acquire(min(self.batch, locks - first)) for first in range(0, locks, self.batch)]

    def send(self, operations: list[dict]) -> list[dict]:
        """Repeats the batch until all of it is decided."""
        while True:
            answers = self.cluster.ask("/v1/locks/batch", {"operations": operations})["answers"]
            if all(answer["status"] < 500 for answer in answers):
                return answers

    def acquire(self, count: int) -> list[dict]:
        def request() -> dict:
            labels = {"note": secrets.token_hex(self.label_bytes // 2)}
            unique = secrets.token_hex(16)
            return {"name": f"orders/{unique}", "request_id": unique, "ttl_ms": TTL_MS, "metadata": labels}

        answers = self.send([{"acquire": request()} for _ in range(count)])
        if refused := [answer for answer in answers if answer["status"] != 200]:
            raise RunError(f"a lock was refused: {refused[0]['body']}")
        return [{"name": answer["body"]["name"], "token": answer["body"]["token"]} for answer in answers]

    def keep_busy(self, ending: threading.Event) -> None:
        """Replaces half of its locks again and again. The others stay, so the leader has to restate them."""
        while not ending.is_set():
            for index, locks in enumerate(self.held):
                if ending.is_set():
                    return
                self.send([{"renew": lock} for lock in locks])
                if index % 2:
                    self.send([{"release": lock} for lock in locks])
                    self.held[index] = self.acquire(len(locks))


def peak_bytes(node: Node) -> int:
    return 1_024 * int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[0])


def restart(cluster: Cluster, nodes: list[Node], down_seconds: float) -> list[int]:
    """Returns the peaks of the processes that it ends."""
    peaks = [peak_bytes(node) for node in nodes]
    for node in nodes:
        node.kill()
    time.sleep(down_seconds)
    cluster.heal()
    return peaks


def measure(cluster: Cluster, locks: int, label_bytes: int, seconds: int) -> list[str]:
    ending = threading.Event()
    peaks = []
    with ThreadPoolExecutor(CALLERS) as pool:
        callers = list(pool.map(lambda _: Caller(cluster, locks // CALLERS, label_bytes), range(CALLERS)))
        work = [pool.submit(caller.keep_busy, ending) for caller in callers]
        try:
            for nodes in [*([node] for node in cluster.nodes), cluster.nodes]:
                time.sleep(seconds / 2)
                peaks += restart(cluster, nodes, seconds / 2)
            time.sleep(seconds)
        finally:
            ending.set()
    for caller in work:
        caller.result()
    peaks += map(peak_bytes, cluster.nodes)
    return [number(max(peaks[:3]) / MIB), number(max(peaks[3:]) / MIB)]


def run(options: argparse.Namespace, work: Path) -> None:
    def peaks(variables: dict[str, str], locks: int, label_bytes: int) -> list[str]:
        def prepare(node: Node) -> None:
            node.variables = variables
            node.options += [f"--workers={options.workers}"]

        with Cluster(3, options.program, Path(mkdtemp(dir=work), "nodes"), prepare=prepare) as cluster:
            return measure(cluster, locks, label_bytes, options.seconds)

    usual = {} if options.default_malloc else ALLOCATOR
    rows = {}
    for locks, label_bytes in options.cases:
        row = peaks(usual, locks, label_bytes) + peaks(usual | ONE_ARENA, locks, label_bytes)
        rows[f"{locks:,} locks with {label_bytes:,} bytes of labels"] = row
    columns = ["before a restart", "after a restart", "before, with one arena", "after, with one arena"]
    print(table("a node's peak in MiB", columns, rows))
