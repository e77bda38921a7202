"""Compares the rate at which Redis clients take and release locks with that of native clients.

On three nodes it runs in turn `lockstead bench acquire`, and as many connections to the leader's Redis port.
Each has a lock of its own, takes it by SET NX PX and releases it by EVALSHA.
"""

import argparse
import secrets
import select
import socket
import sys
import time
from pathlib import Path
from statistics import median

from tests.bench.common import bench_rate
from tests.support.cluster import Cluster
from tests.support.redis_clients import RELEASE, encode

NODES, CLIENTS = 3, 64
TIMEOUT_SECONDS = 10
TAKEN, RELEASED = b"+OK\r\n", b":1\r\n"


class Client:
    """A connection with its two commands as ready-made bytes, since it shares the CPUs with the nodes."""

    def __init__(self, address: tuple[str, int]) -> None:
        self.socket = socket.create_connection(address, TIMEOUT_SECONDS)
        self.socket.sendall(encode("SCRIPT", "LOAD", RELEASE))
        with self.socket.makefile("r") as reply:
            if (line := reply.readline()) != "$40\n":
                sys.exit(f"the script was not loaded: {line}")
            sha = reply.readline().strip()
        # With a timeout, Python would poll before each call.
        self.socket.setblocking(True)
        lock, value = f"redis-bench/{secrets.token_hex(8)}", secrets.token_hex(16)
        self.take = encode("SET", lock, value, "NX", "PX", 30_000)
        self.release = encode("EVALSHA", sha, 1, lock, value)
        self.expected = TAKEN


def redis_rate(address: tuple[str, int], seconds: int) -> float:
    """Cycles per second. As in `lockstead bench`, those that are begun in time are finished and counted."""
    clients = {client.socket.fileno(): client for client in (Client(address) for _ in range(CLIENTS))}
    with select.epoll() as poll:
        cycles, begun = 0, time.monotonic()
        for client in clients.values():
            poll.register(client.socket, select.EPOLLIN)
            client.socket.sendall(client.take)
        while clients:
            ready = poll.poll(TIMEOUT_SECONDS) or sys.exit(f"no reply came for {TIMEOUT_SECONDS} s")
            goes_on = time.monotonic() < begun + seconds
            for number, _ in ready:
                client = clients[number]
                if (reply := client.socket.recv(256)) != client.expected:
                    sys.exit(f"expected {client.expected!r}; came {reply!r}")
                if reply == TAKEN:
                    client.expected = RELEASED
                    client.socket.sendall(client.release)
                    continue
                cycles += 1
                if goes_on:
                    client.expected = TAKEN
                    client.socket.sendall(client.take)
                else:
                    clients.pop(number).socket.close()
        return cycles / (time.monotonic() - begun)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=5, metavar="N", help="[default: %(default)s]")
    parser.add_argument("--seconds", type=int, default=3, metavar="N", help="of each half [default: %(default)s]")


def run(args: argparse.Namespace, work: Path) -> None:
    rounds = []
    with Cluster(NODES, args.program, work / "nodes", speaks_redis=True) as cluster:
        for number in range(1, args.rounds + 1):
            native = bench_rate(args.program, cluster.leader().url, "acquire", clients=CLIENTS, seconds=args.seconds)
            redis = redis_rate(cluster.redis_addresses[cluster.leader().id - 1], args.seconds)
            rounds.append((native, redis, redis / native))
            show(f"round {number}", *rounds[-1])
    show("median", *map(median, zip(*rounds, strict=True)))


def show(title: str, native: float, redis: float, ratio: float) -> None:
    print(f"{title}: native {native:.0f}, Redis {redis:.0f} cycles per second; Redis / native {ratio:.2f}", flush=True)
