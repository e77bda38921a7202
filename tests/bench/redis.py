#!/usr/bin/env python3
"""Compares the rate at which Redis clients take and release locks with that of native clients.

    tests/benchmarks/redis.py target/dist/lockstead

This is a benchmark, not a test. On one `lockstead dev` cluster it runs in turn `lockstead bench acquire`, and as many
connections to the leader's Redis port. Each has a lock of its own, takes it by SET NX PX and releases it by EVALSHA.
"""

import argparse
import contextlib
import http.client
import json
import secrets
import select
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from tests.support.ports import LOOPBACK, free_port
from tests.support.redis_clients import RELEASE, encode

NODES, CLIENTS = 3, 64
# How far above the first port for clients lie the first for Redis clients and the first for peers.
REDIS_OFFSET, PEER_OFFSET = 50, 100
TIMEOUT_SECONDS = 10
TAKEN, RELEASED = b"+OK\r\n", b":1\r\n"


def are_free(port: int) -> bool:
    """Whether `dev` can have all the ports that it needs with this one."""
    try:
        for offset in (0, REDIS_OFFSET, PEER_OFFSET):
            for node in range(NODES):
                socket.create_server((LOOPBACK, port + offset + node)).close()
    except OSError:
        return False
    return True


@contextlib.contextmanager
def dev(program: Path) -> Iterator[list[int]]:
    """A cluster that is ready, as the ports of its nodes."""
    port = next(filter(are_free, iter(free_port, None)))
    command = [program, "dev", "--port", str(port), "--redis-listen", f"{LOOPBACK}:{port + REDIS_OFFSET}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            if not any("The cluster is ready" in line for line in process.stdout):
                sys.exit("the cluster did not start")
            yield [port + node for node in range(NODES)]
        finally:
            process.terminate()


def leader_among(ports: list[int]) -> int:
    with contextlib.closing(http.client.HTTPConnection(LOOPBACK, ports[0], timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("GET", "/v1/admin/cluster")
        return ports[json.load(connection.getresponse())["leader"] - 1]


def native_rate(program: Path, port: int, seconds: int) -> float:
    command = [program, "bench", "acquire", "--clients", str(CLIENTS), "--seconds", str(seconds), "--json"]
    measured = json.loads(subprocess.check_output([*command, "--endpoints", f"http://{LOOPBACK}:{port}"]))
    if measured["failed"]:
        sys.exit(f"{measured['failed']} native cycles failed")
    return measured["per_second"]


class Client:
    """A connection with its two commands as ready-made bytes, since it shares the CPUs with the nodes."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((LOOPBACK, port), TIMEOUT_SECONDS)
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


def redis_rate(port: int, seconds: int) -> float:
    """Cycles per second. As in `lockstead bench`, those that are begun in time are finished and counted."""
    clients = {client.socket.fileno(): client for client in (Client(port) for _ in range(CLIENTS))}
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


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program", type=Path)
    parser.add_argument("--rounds", type=int, default=5, metavar="N", help="[default: %(default)s]")
    parser.add_argument("--seconds", type=int, default=3, metavar="N", help="of each half [default: %(default)s]")
    args = parser.parse_args()
    rounds = []
    with dev(args.program) as ports:
        for number in range(1, args.rounds + 1):
            native = native_rate(args.program, leader_among(ports), args.seconds)
            redis = redis_rate(leader_among(ports) + REDIS_OFFSET, args.seconds)
            rounds.append((native, redis, redis / native))
            show(f"round {number}", *rounds[-1])
    show("median", *map(median, zip(*rounds, strict=True)))


def show(title: str, native: float, redis: float, ratio: float) -> None:
    print(f"{title}: native {native:.0f}, Redis {redis:.0f} cycles per second; Redis / native {ratio:.2f}", flush=True)


if __name__ == "__main__":
    main()
