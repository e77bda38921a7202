"""Asks a crowded cluster who waits and what is slow, and measures what the questions do to renewals.

Among many held locks, a quarter of the waiters queue for one hot lock, and the others for
a lock each. Three programs are in a deadlock. Two services with many threads keep each other waiting without one.
"""

import contextlib
import json
import random
import socket
import statistics
import subprocess
import threading
import time

from tests.support.cluster import Cluster
from tests.support.expect import eventually

QUESTIONS = ["waiting", "top", "get?name=ring%2F0", "get?name=stock%2Fhot"]
BATCH, THREADS, ROUND_SECONDS = 250, 8, 10


def program(host, pid):
    return {"host": host, "pid": str(pid), "program": host.split("-")[0]}


def hold_many(cluster, count):
    for first in range(0, count, BATCH):
        each = {"ttl_ms": 3_600_000, "metadata": program("worker-1", first)}
        operations = [{"acquire": {"name": f"orders/{number}", **each}} for number in range(first, first + BATCH)]
        cluster.ask("/v1/locks/batch", {"operations": operations})


def wait(node, name, metadata):
    """Returns the connection, which has to stay open."""
    body = json.dumps({"name": name, "wait_ms": 300_000, "metadata": metadata})
    head = f"POST /v1/locks/acquire HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {len(body)}"
    connection = socket.create_connection(node.address.rsplit(":", 1))
    connection.sendall(f"{head}\r\n\r\n{body}".encode())
    return connection


def serve(node, metadata):
    """Takes two accounts, always the lower first."""
    held = []
    for account in sorted(random.sample(range(4), 2)):
        body = {"name": f"accounts/{account}", "wait_ms": 30_000, "metadata": metadata}
        held.append(node.ask("/v1/locks/acquire", body, timeout=40)[1])
    for grant in held:
        node.ask("/v1/locks/release", {"name": grant["name"], "token": grant["token"]})


@contextlib.contextmanager
def repeating(works):
    over = threading.Event()

    def repeat(work):
        while not over.is_set():
            work()

    threads = [threading.Thread(target=repeat, args=[work]) for work in works]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()


def renewals(cluster, node, title):
    held, times, end = cluster.hold("renewed"), [], time.monotonic() + ROUND_SECONDS
    while (begun := time.monotonic()) < end:
        node.ask("/v1/locks/renew", {"name": held["name"], "token": held["token"]})
        times.append((time.monotonic() - begun) * 1_000)
        time.sleep(0.01)
    cluster.release(held)
    shares = statistics.quantiles(times, n=100)
    print(
        f"renewals {title}: p50 {shares[49]:.1f} ms, p99 {shares[98]:.1f} ms, at most {max(times):.1f} ms", flush=True
    )


def ask_unread(node, question):
    with socket.create_connection(node.address.rsplit(":", 1)) as connection:
        connection.sendall(f"GET /v1/locks/{question} HTTP/1.0\r\n\r\n".encode())
        while connection.recv(1 << 20):
            pass


def show(args, cluster, command):
    begun = time.monotonic()
    lines = subprocess.check_output([args.program, command, "--endpoints", cluster.endpoints], text=True).splitlines()
    print(
        f"\n$ lockstead {command}    # {time.monotonic() - begun:.2f} s", *lines[: args.lines], "", sep="\n", flush=True
    )


def measure(args, cluster):
    node = cluster.leader()
    hold_many(cluster, args.locks)
    cluster.hold("stock/hot", metadata=program("shop-1", 1))
    names = ["stock/hot" if number % 4 == 0 else f"orders/{number}" for number in range(args.waiters)]
    waiting = [wait(node, name, program("shop-2", number)) for number, name in enumerate(names)]
    for number in range(3):
        cluster.hold(f"ring/{number}", metadata=program(f"billing-{number}", 7))
    waiting += [wait(node, f"ring/{(number + 1) % 3}", program(f"billing-{number}", 7)) for number in range(3)]

    def deadlocks():
        locks = cluster.ask("/v1/locks/waiting")["locks"]
        return " ".join(
            lock["name"] for lock in locks if any(it.get("possible_deadlock") for it in lock.get("chain", []))
        )

    eventually("the deadlock is named", lambda: "ring/" in deadlocks(), within=60)
    show(args, cluster, "waiting")
    show(args, cluster, "top")
    for _ in range(2):
        renewals(cluster, node, "without questions")
        with repeating([lambda question=question: ask_unread(node, question) for question in QUESTIONS]):
            renewals(cluster, node, "with questions")
    with repeating([lambda host=host: serve(node, program(host, 7)) for host in ["bank-1", "bank-2"] * THREADS]):
        flagged = [time.sleep(1) or "accounts/" in deadlocks() for _ in range(2 * ROUND_SECONDS)]
    print(f"the services with {THREADS} threads were flagged in {sum(flagged)} of {len(flagged)} looks")


def add_options(parser):
    parser.add_argument("--locks", type=int, default=100_000, metavar="N", help="[default: %(default)s]")
    parser.add_argument("--waiters", type=int, default=2_000, metavar="N", help="[default: %(default)s]")
    parser.add_argument(
        "--lines", type=int, default=12, metavar="N", help="shown of each command [default: %(default)s]"
    )


def run(args, work):
    with Cluster(3, args.program, work / "nodes") as cluster:
        measure(args, cluster)
