"""Measures what many guards cost in one process, and whether they outlast the death of the leader.

    python3 -m tests.bench guards                                  all languages that renew in the background
    python3 -m tests.bench guards ruby --count 100 --seconds 20    a short run of one
    python3 -m tests.bench guards --round-trip 0.2 --restart       on slow links, and through a rolling restart

Each language gets three new nodes. The time counts from when all locks are held, and the leader is killed after a
third of it. The exit code is 1 if a lock is lost. Rust needs its driver beside the program:

    cargo build --release --workspace --example conformance
"""

import tempfile
import time
from pathlib import Path

from tests.bench.common import RunError, usage_of
from tests.support.cluster import Cluster
from tests.support.driver import Driver
from tests.support.expect import Unexpected, expect
from tests.support.languages import LANGUAGES, command_of
from tests.support.link import SlowLink

RENEWING = [language for language in LANGUAGES if language != "php"]
PREFIX = "guards/"
# Longer than the 2.5 s between the renewals of a lock with the default TTL, so that the client meets each stop.
DOWN_SECONDS = 3


def add_options(parser):
    parser.add_argument("languages", nargs="*", metavar="LANGUAGE", help=f"of {', '.join(RENEWING)} [default: all]")
    parser.add_argument("--count", type=int, default=1_000, metavar="N", help="guards [default: %(default)s]")
    parser.add_argument("--ttl", type=float, default=10, metavar="N", help="in seconds [default: %(default)s]")
    parser.add_argument("--seconds", type=float, default=60, metavar="N", help="how long [default: %(default)s]")
    parser.add_argument("--round-trip", type=float, default=0, metavar="N", help="from client to nodes, in seconds")
    parser.add_argument("--restart", action="store_true", help="after the kill, restart each node in turn")


def run(args, work):
    if unknown := set(args.languages) - set(RENEWING):
        raise RunError(f"no such language: {', '.join(sorted(unknown))}")
    print(f"{args.count} guards with a TTL of {args.ttl:g} s for {args.seconds:g} s", flush=True)
    has_failed = False
    for language in args.languages or RENEWING:
        with tempfile.TemporaryDirectory(dir=work) as folder:
            try:
                lost, share, threads = run_one(language, args, Path(folder))
                print(f"{language}: {lost} locks lost, {share:.1%} of a core, at most {threads} threads", flush=True)
                has_failed |= lost > 0
            except Unexpected as error:
                print(f"{language}: {error}", flush=True)
                has_failed = True
    if has_failed:
        raise RunError("not every client has kept its locks")


def run_one(language, args, folder):
    binary = args.program
    command = command_of(language, binary, folder)
    cluster = Cluster(3, binary, folder / "nodes")
    # The leader comes first, so that the kill hits the node that the client uses.
    leader = cluster.leader()
    nodes = sorted(cluster.nodes, key=lambda node: node is not leader)
    links = [SlowLink(node) for node in nodes if args.round_trip]
    driver = Driver(command, ",".join(end.url for end in links or nodes))
    try:
        driver.begin("lock_many", prefix=PREFIX, count=args.count, ttl=args.ttl)
        expect(driver.answer(within=600))
        for link in links:
            link.round_trip = args.round_trip
        return measure(driver, cluster, args)
    finally:
        driver.kill()
        for link in links:
            link.close()
        cluster.end()


def measure(driver, cluster, args):
    """Returns the number of lost locks, the driver's share of a core, and the most threads that it had."""
    begun, cpu_before = time.monotonic(), usage_of(driver.process.pid).cpu_seconds
    threads = watch_threads(driver, until=begun + args.seconds / 3)
    cluster.leader().kill()
    if args.restart:
        threads = max(threads, watch_threads(driver, until=time.monotonic() + args.ttl))
        cluster.heal()
        for node in cluster.nodes:
            node.terminate()
            threads = max(threads, watch_threads(driver, until=time.monotonic() + DOWN_SECONDS))
            cluster.heal()
        threads = max(threads, watch_threads(driver, until=time.monotonic() + args.ttl))
    threads = max(threads, watch_threads(driver, until=begun + args.seconds))
    share = (usage_of(driver.process.pid).cpu_seconds - cpu_before) / (time.monotonic() - begun)
    # A lock is lost if its guard or the cluster says so.
    held = min(driver("held_many", prefix=PREFIX)["held"], cluster.ask("/v1/admin/cluster")["live_records"])
    return args.count - held, share, threads


def watch_threads(driver, until):
    most = driver.threads()
    while time.monotonic() < until:
        time.sleep(0.05)
        most = max(most, driver.threads())
    return most
