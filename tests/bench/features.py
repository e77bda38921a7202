"""Measures steps, sequence numbers, JWTs and `key set` beside few locks and beside many.

Two clusters of three nodes with TLS take turns. One holds 10 locks, and the other 100,000. As many of these as a cluster
allows have a sequence number, and there is an API key for every hundred. One caller sends its requests to the leader, on
one connection or through the command line. The figures are medians of the rounds' means.
"""

import argparse
import http.client
import json
import resource
import secrets
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from itertools import batched, count
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from tests.bench.common import RunError, positive
from tests.bench.exec_queue import cpu_ns_by_thread
from tests.bench.jwts import STEADY, new_api_key, new_jwt
from tests.support.cluster import Cluster
from tests.support.jwts import Issuer

FEW = 10
HOUR_MS = 3_600_000
BATCH_MAX, STEPS_MAX = 256, 256
# This leaves room below a cluster's limit for the benchmark's own.
SEQUENCES_MAX = 4_900


class Cost(NamedTuple):
    """In milliseconds."""

    wall: float
    nodes_cpu: float
    command_cpu: float


class Caller:
    """Has a method for each thing that is measured."""

    def __init__(self, cluster: Cluster, issuer: Issuer, program: Path) -> None:
        self.leader, self.program = cluster.leader(), program
        self.pids = {node.process.pid for node in cluster.nodes}
        self.connection = http.client.HTTPSConnection(self.leader.address, context=cluster.certificates.context)
        self.key, self.jwt = new_api_key(self.leader, "app"), new_jwt(self.leader, issuer, "app")
        new_api_key(self.leader, "changed")
        self.numbers, self.revisions = count(1), count(1)

    def close(self) -> None:
        self.connection.close()

    def post(self, path: str, body: dict[str, object], bearer: str | None = None) -> Any:
        """Without a `bearer`, the caller is the administrator."""
        headers = {"content-type": "application/json"} | ({"authorization": f"Bearer {bearer}"} if bearer else {})
        self.connection.request("POST", f"/v1/{path}", json.dumps(body), headers)
        response = self.connection.getresponse()
        answer = json.load(response)
        if response.status != http.HTTPStatus.OK:
            raise RunError(f"{path}: {answer}")
        return answer

    def fill(self, locks: int) -> None:
        for numbers in batched(range(locks), BATCH_MAX, strict=False):
            terms = ({"name": f"held/{it}", "sequence": 1 if it < SEQUENCES_MAX else None} for it in numbers)
            operations = [{"acquire": each | {"ttl_ms": HOUR_MS}} for each in terms]
            answers = self.post("locks/batch", {"operations": operations})["answers"]
            if refused := [answer for answer in answers if answer["status"] != http.HTTPStatus.OK]:
                raise RunError(f"a lock was refused: {refused[0]}")
        for number in range(locks // 100):
            self.post("admin/keys/new", {"key": f"k{number}", "sha256": secrets.token_hex(32), "allow": ["read:*"]})
        for name in "pipeline", "crowded":
            self.post("locks/acquire", {"name": name, "owner": "run", "ttl_ms": HOUR_MS})
        for _ in range(STEPS_MAX - 1):
            self.post("locks/step", {"name": "crowded", "owner": "run", "begin": secrets.token_hex(16)})

    def lock(self, bearer: str, **terms: object) -> None:
        granted = self.post("locks/acquire", {"name": "free", **terms}, bearer)
        self.post("locks/release", {"name": "free", "token": granted["token"]}, bearer)

    def step(self, name: str) -> None:
        step = secrets.token_hex(16)
        for action in "begin", "end":
            self.post("locks/step", {"name": name, "owner": "run", action: step})

    def set_key(self) -> None:
        revision = next(self.revisions)
        self.post("admin/keys/set", {"key": "changed", "revision": revision, "locks_max": revision})

    def command(self, line: str) -> None:
        self.leader.output(self.program, *line.format(next(self.numbers)).split())

    def measure(self, work: Callable[[Caller], None], seconds: float) -> Cost:
        def commands_cpu() -> float:
            usage = resource.getrusage(resource.RUSAGE_CHILDREN)
            return usage.ru_utime + usage.ru_stime

        nodes, commands, began, times = cpu_ns_by_thread(self.pids), commands_cpu(), time.monotonic(), 0
        while (wall := time.monotonic() - began) < seconds:
            work(self)
            times += 1
        nodes_ns = sum(total - nodes.get(thread, 0) for thread, total in cpu_ns_by_thread(self.pids).items())
        return Cost(*(1_000 * each / times for each in (wall, nodes_ns / 1e9, commands_cpu() - commands)))


WORKS: dict[str, Callable[[Caller], None]] = {
    "a lock with an API key": lambda it: it.lock(it.key),
    "a lock with a JWT": lambda it: it.lock(it.jwt),
    "a lock with a sequence number": lambda it: it.lock(it.key, sequence=next(it.numbers)),
    "a step": lambda it: it.step("pipeline"),
    f"a step beside {STEPS_MAX - 1} others": lambda it: it.step("crowded"),
    "a change of a key's limit": Caller.set_key,
    "`exec`": lambda it: it.command("exec free -- true"),
    "`exec --newest`": lambda it: it.command("exec free --newest {} --wait 1m -- true"),
    "`exec --owner`": lambda it: it.command("exec pipeline --owner run -- true"),
    "`key set`": lambda it: it.command("key set app --locks-max 1{}"),
}


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--locks", type=positive, default=100_000, metavar="N", help="of the larger cluster [default: %(default)s]")
    add("--rounds", type=positive, default=5, metavar="N", help="of a second for each figure [default: %(default)s]")


def run(options: argparse.Namespace, work: Path) -> None:
    issuer = Issuer(work / "issuer", claim="/kubernetes.io/namespace")
    settings = {"speaks_tls": True, "options": [STEADY, *issuer.options]}
    with ExitStack() as stack:
        callers = []
        for name, locks in ("few", FEW), ("many", options.locks):
            cluster = stack.enter_context(Cluster(3, options.program, work / name, **settings))
            callers.append(stack.enter_context(closing(Caller(cluster, issuer, options.program))))
            callers[-1].fill(locks)
        print(f"| ms beside {FEW} / {options.locks:,} locks | time | the nodes' CPU time | the command's CPU time |")
        print("|---|--:|--:|--:|")
        for title, each in WORKS.items():
            rounds = [[caller.measure(each, seconds=1) for caller in callers] for _ in range(options.rounds)]
            few, many = ([median(column) for column in zip(*costs, strict=True)] for costs in zip(*rounds, strict=True))
            cells = (f"{one:.1f} / {other:.1f}" if one else "" for one, other in zip(few, many, strict=True))
            print(f"| {title} | {' | '.join(cells)} |", flush=True)
