#!/usr/bin/env python3
"""Measures what many guards cost in one process, and whether they outlast the death of the leader.

    tests/conformance/guards.py                                  all languages that renew in the background
    tests/conformance/guards.py ruby --count 100 --seconds 20    a short run of one
    tests/conformance/guards.py --round-trip 0.2 --restart       on slow links, and through a rolling restart

This is a benchmark, not a test: run it on an idle machine, with a release build. Each language gets three new nodes.
The time counts from when all locks are held, and the leader is killed after a third of it. The exit code is 1 if a
lock is lost.
"""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from tests.support.cluster import Cluster
from tests.support.driver import LANGUAGES, PROGRAM, Driver, command_of
from tests.support.expect import Unexpected, expect
from tests.support.link import SlowLink

RENEWING = [language for language in LANGUAGES if not language.startswith("php")]
PREFIX = "guards/"
# Longer than the 2.5 s between the renewals of a lock with the default TTL, so that the client meets each stop.
DOWN_SECONDS = 3


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("languages", nargs="*", metavar="LANGUAGE", help=f"of {', '.join(RENEWING)} [default: all]")
    parser.add_argument("--count", type=int, default=1_000, metavar="N", help="guards [default: %(default)s]")
    parser.add_argument("--ttl", type=float, default=10, metavar="N", help="in seconds [default: %(default)s]")
    parser.add_argument("--seconds", type=float, default=60, metavar="N", help="how long [default: %(default)s]")
    parser.add_argument("--round-trip", type=float, default=0, metavar="N", help="from client to nodes, in seconds")
    parser.add_argument("--restart", action="store_true", help="after the kill, restart each node in turn")
    parser.add_argument("--bin", type=Path, default=PROGRAM, help="the program [default: %(default)s]")
    args = parser.parse_args()
    if unknown := set(args.languages) - set(RENEWING):
        parser.error(f"no such language: {', '.join(sorted(unknown))}")
    print(f"{args.count} guards with a TTL of {args.ttl:g} s for {args.seconds:g} s", flush=True)
    has_failed = False
    for language in args.languages or RENEWING:
        with tempfile.TemporaryDirectory(prefix="lockstead-guards-") as folder:
            try:
                lost, share, threads = run(language, args, Path(folder))
                print(f"{language}: {lost} locks lost, {share:.1%} of a core, at most {threads} threads", flush=True)
                has_failed |= lost > 0
            except Unexpected as error:
                print(f"{language}: {error}", flush=True)
                has_failed = True
    return has_failed


def run(language, args, folder):
    binary = args.bin.absolute()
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
    begun, cpu_before = time.monotonic(), cpu_seconds(driver)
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
    share = (cpu_seconds(driver) - cpu_before) / (time.monotonic() - begun)
    # A lock is lost if its guard or the cluster says so.
    held = min(driver("held_many", prefix=PREFIX)["held"], cluster.ask("/v1/admin/cluster")["live_records"])
    return args.count - held, share, threads


def watch_threads(driver, until):
    most = driver.threads()
    while time.monotonic() < until:
        time.sleep(0.05)
        most = max(most, driver.threads())
    return most


def cpu_seconds(driver):
    """User and system time of all threads, also of those that have ended. See proc_pid_stat(5)."""
    fields = Path(f"/proc/{driver.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


if __name__ == "__main__":
    sys.exit(main())
