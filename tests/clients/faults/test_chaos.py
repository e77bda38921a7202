"""Clients of all languages and Redis clients share twenty locks while nodes are killed, stopped and restarted.

Some of the native clients are stopped for a while, too. What their guards said of themselves, and what the Redis clients
may count on, becomes a history for the checker of lockstead-chaos. That finds two that counted on one lock at the same
time, and fences that don't rise.
"""

import itertools
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.support.cluster import Cluster, Node
from tests.support.commands import run
from tests.support.driver import Driver
from tests.support.history import History
from tests.support.languages import LANGUAGES, TOOLS
from tests.support.product import under_test
from tests.support.redis_clients import RedisClient
from tests.support.redisson_clients import RedissonClient

SECONDS = 60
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


@pytest.mark.full
@pytest.mark.needs(*TOOLS.values())
def test_no_two_clients_count_on_one_lock(program, driver_command, tmp_path):
    commands = {language: driver_command(language) for language in LANGUAGES}
    with ExitStack() as ends:
        pool = ThreadPoolExecutor(len(LANGUAGES) * CLIENTS_OF_EACH + len(REDIS_KINDS) * REDIS_CLIENTS)
        ends.enter_context(pool)
        cluster = ends.enter_context(Cluster(3, program, tmp_path / "nodes", speaks_redis=True))
        history = History()
        drivers = [Driver(commands[language], cluster.endpoints) for language in LANGUAGES * CLIENTS_OF_EACH]
        for driver in drivers:
            ends.callback(driver.kill)
        until = time.monotonic() + SECONDS
        working = [pool.submit(work, client, driver, history, until) for client, driver in enumerate(drivers)]
        groups = {language: working[number :: len(LANGUAGES)] for number, language in enumerate(LANGUAGES)}
        numbers = itertools.count(len(drivers))
        for group, kind in REDIS_KINDS.items():
            redis = [kind(next(numbers), cluster.redis_addresses, history) for _ in range(REDIS_CLIENTS)]
            groups[group] = [pool.submit(client.work, LOCKS, until) for client in redis]
        print(f"faults: {dict(disturb(cluster, drivers, until))}")
        pool.shutdown()
    history.save(tmp_path / "history.jsonl")
    taken = {}
    for group, clients in groups.items():
        seen = sum((client.result() for client in clients), Counter())
        print(f"{group}: {dict(seen)}")
        taken[group] = seen["taken"]
    run(under_test().chaos, "check", tmp_path / "history.jsonl")
    assert min(taken.values()) >= SECONDS / 4, "some clients took too few locks to mean anything"
