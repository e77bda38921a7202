"""Measures a node's memory while many clients watch it, some of which read nothing.

All watchers are at one node of three. Those that read nothing watch all locks, and so
does one that reads. The others watch one lock each, which is taken and released once every ten seconds.
"""

import asyncio
import contextlib
import json
import socket
import time

from tests.bench.common import usage_of
from tests.support.cluster import Cluster

ROUND_SECONDS = 10


class Watcher:
    def __init__(self, node, query):
        self.socket, self.events, self.states = socket.create_connection(node.address.rsplit(":", 1)), 0, 0
        self.has_new_state = asyncio.Event()
        self.socket.sendall(f"GET /v1/locks/watch?{query} HTTP/1.0\r\n\r\n".encode())

    async def read(self):
        reader, _writer = await asyncio.open_connection(sock=self.socket, limit=1 << 27)
        while line := await reader.readline():
            self.events += line.startswith(b"event: ended")
            if line.startswith(b"event: state"):
                self.states += 1
                self.has_new_state.set()

    async def until_states(self, count):
        while self.states < count:
            await self.has_new_state.wait()
            self.has_new_state.clear()


def resident_mib(node):
    return usage_of(node.process.pid).resident_bytes >> 20


def cycle_each(cluster, names):
    for name in names:
        cluster.release(cluster.hold(name))


async def load(args, cluster, names):
    """Returns the cycles per second of `lockstead bench`, and takes each of the names once meanwhile."""
    options = ["--clients", "16", "--seconds", str(ROUND_SECONDS), "--json", "--endpoints", cluster.endpoints]
    bench = await asyncio.create_subprocess_exec(args.program, "bench", *options, stdout=asyncio.subprocess.PIPE)
    await asyncio.to_thread(cycle_each, cluster, names)
    return json.loads((await bench.communicate())[0])["per_second"]


async def measure(args, cluster):
    node = next(node for node in cluster.nodes if node is not cluster.leader())
    names = [f"watched/{number}" for number in range(args.watchers - args.stalled - 1)]

    async def rounds(title, count):
        for _ in range(count):
            rate = await load(args, cluster, names)
            print(f"{time.strftime('%X')} {title}: {resident_mib(node)} MiB, {rate:.0f} cycles per second", flush=True)

    await rounds("nobody watches", args.rounds)
    stalled = [Watcher(node, "prefix=") for _ in range(args.stalled)]
    reading = [Watcher(node, query) for query in ["prefix=", *(f"name={name}" for name in names)]]
    readers = [asyncio.create_task(watcher.read()) for watcher in reading]
    await asyncio.gather(*(watcher.until_states(1) for watcher in reading))
    await rounds(f"{args.watchers} watch", args.rounds)
    readers += [asyncio.create_task(watcher.read()) for watcher in stalled]
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(asyncio.gather(*(watcher.until_states(2) for watcher in stalled)), 60)
    whole = sum((watcher.events, watcher.states) == (args.rounds, 1) for watcher in reading[1:])
    print(f"{whole} of {len(names)} watchers of one lock got each of its events, and no second state")
    print(f"the watcher of all locks got {reading[0].events} ends and {reading[0].states} states")
    print(f"{sum(watcher.states > 1 for watcher in stalled)} of {args.stalled} stalled watchers got a new state")


def add_options(parser):
    parser.add_argument("--watchers", type=int, default=2_000, metavar="N", help="[default: %(default)s]")
    parser.add_argument("--stalled", type=int, default=100, metavar="N", help="of them [default: %(default)s]")
    parser.add_argument("--rounds", type=int, default=4, metavar="N", help="of 10 s [default: %(default)s]")


def run(args, work):
    with Cluster(3, args.program, work / "nodes") as cluster:
        asyncio.run(measure(args, cluster))
