#!/usr/bin/env python3
"""Clients of all languages and Redis clients share twenty locks while nodes are killed, stopped and restarted.

    tests/conformance/chaos.py --seconds 60

Some of the native clients are stopped for a while, too. What their guards said of themselves, and what the Redis clients
may count on, becomes a history for the checker of lockstead-chaos. That finds two that counted on one lock at the same
time, and fences that don't rise. It needs that program and `lockstead`, as `cargo build --workspace` leaves them.
"""

import argparse
import itertools
import json
import random
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.cluster import Cluster, Node
from tests.support.driver import LANGUAGES, PROGRAM, Driver, command_of
from tests.support.redis_clients import RedisClient
from tests.support.redisson_clients import RedissonClient

LOCKS = [f"chaos/{number}" for number in range(20)]
CLIENTS_OF_EACH, REDIS_CLIENTS = 4, 8
REDIS_KINDS = {"redis": RedisClient, "redisson": RedissonClient}


def work(client, driver, history, until):
    """Takes one lock after the other until it is time. Returns how often it got one, did not, and lost one."""
    dice, seen = random.Random(client), Counter()
    while time.monotonic() < until:
        lock, ttl_ms = dice.choice(LOCKS), dice.choice([1_000, 2_000, 5_000])
        sent_us = history.now_us()
        taken = driver("lock", name=lock, ttl=ttl_ms / 1_000, wait=dice.choice([0, 1, 5]))
        if taken.get("error") in ("held", "unavailable"):
            seen[taken["error"]] += 1
            continue
        seen["taken"] += 1
        token, margin_ms = f"of fence {taken['fence']}", max(ttl_ms // 100, 10)
        hold = {"fence": taken["fence"], "ttl_ms": ttl_ms, "expires_in_ms": ttl_ms, "waited_ms": 0}
        granted = {"kind": "granted", "token": token, "renewed": False, **hold}
        history.note(client, lock, sent_us, {"kind": "acquire", "ttl_ms": ttl_ms}, granted)
        release_at = time.monotonic() + dice.uniform(0, 2 * ttl_ms / 1_000)
        said = {"held": True}
        while said["held"] and time.monotonic() < release_at:
            sent_us = history.now_us()
            said = driver("held", name=lock)
            if said["held"]:
                hold["expires_in_ms"] = min(int(said["valid_for"] * 1_000) + margin_ms, ttl_ms)
                answer = {"kind": "renewed", **hold}
                history.note(client, lock, sent_us, {"kind": "renew", "by": {"token": token}, "ttl_ms": 0}, answer)
            time.sleep(dice.uniform(0, 0.1))
        sent_us = history.now_us()
        error = driver("unlock", name=lock).get("error")
        seen["lost"] += error == "not_holder"
        outcomes = {
            None: {"kind": "released"},
            # Most guards find that out by themselves, and a little early.
            "not_holder": {"kind": "unknown", "why": "outcome_unknown"},
            "unavailable": {"kind": "unknown", "why": "outcome_unknown"},
        }
        history.note(client, lock, sent_us, {"kind": "release", "token": token}, outcomes[error])
    driver.end()
    return seen


def disturb(cluster, drivers, until):
    """Does something to the leader, or to any one or two nodes, and stops some clients; then all go on."""
    dice, done = random.Random(), Counter()
    while time.monotonic() < until:
        time.sleep(dice.uniform(0.5, 2))
        nodes = [cluster.leader()] if dice.random() < 0.6 else dice.sample(cluster.nodes, dice.choice([1, 2]))
        deed = dice.choice([Node.kill, Node.stop, Node.terminate])
        stopped = dice.sample(drivers, len(drivers) // 4)
        for driver in stopped:
            driver.stop()
        for node in nodes:
            deed(node)
        done[f"{deed.__name__} {len(nodes)}"] += 1
        time.sleep(dice.uniform(0, 4))
        cluster.heal()
        for driver in stopped:
            driver.go_on()
    return done


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("languages", nargs="*", metavar="LANGUAGE", help=f"of {', '.join(LANGUAGES)} [default: all]")
    parser.add_argument("--seconds", type=float, default=60, metavar="N", help="how long [default: %(default)s]")
    parser.add_argument("--bin", type=Path, default=PROGRAM, help="the program [default: %(default)s]")
    parser.add_argument("--history", type=Path, metavar="FILE", help="where to leave what was seen")
    args = parser.parse_args()
    languages, binary = args.languages or LANGUAGES, args.bin.absolute()
    with tempfile.TemporaryDirectory(prefix="lockstead-conformance-") as folder:
        folder = Path(folder)
        commands = {language: command_of(language, binary, folder) for language in languages}
        cluster, history = Cluster(3, binary, folder / "nodes", speaks_redis=True), History()
        until = time.monotonic() + args.seconds
        with ThreadPoolExecutor(len(languages) * CLIENTS_OF_EACH + len(REDIS_KINDS) * REDIS_CLIENTS) as pool:
            drivers = [Driver(commands[language], cluster.endpoints) for language in languages * CLIENTS_OF_EACH]
            working = [pool.submit(work, client, driver, history, until) for client, driver in enumerate(drivers)]
            groups = {language: working[number :: len(languages)] for number, language in enumerate(languages)}
            numbers = itertools.count(len(drivers))
            for group, kind in REDIS_KINDS.items():
                redis = [kind(next(numbers), cluster.redis_addresses, history) for _ in range(REDIS_CLIENTS)]
                groups[group] = [pool.submit(client.work, LOCKS, until) for client in redis]
            print(f"faults: {dict(disturb(cluster, drivers, until))}")
        saved = args.history or folder / "history.jsonl"
        history.save(saved)
        cluster.end()
        taken = {}
        for group, clients in groups.items():
            seen = sum((client.result() for client in clients), Counter())
            print(f"{group}: {dict(seen)}")
            taken[group] = seen["taken"]
        native = sum(taken[language] for language in languages)
        print(f"locks taken: {native} by native clients, {sum(taken.values()) - native} by Redis clients", flush=True)
        checked = subprocess.run([binary.parent / "lockstead-chaos", "check", saved], check=False)
        if idle := [group for group, count in taken.items() if count < max(args.seconds / 4, 1)]:
            return f"{', '.join(idle)} took too few locks to mean anything"
        return checked.returncode


if __name__ == "__main__":
    sys.exit(main())
