"""A comparison of `/v1/locks/waiting` with the truth, for services with many threads or tasks.

Each language has a service: a program with one client for `LOCKSTEAD_ENDPOINTS`. For each line of its input, such as

    {"op": "work", "names": ["a", "b"], "work": 0.01}

it starts a worker at once: a thread, a task, or in PHP a process. The worker takes these locks in nested blocks, each
with a TTL and a wait of 300 s. In the innermost block it sleeps for `work` seconds. Then it prints one line with the
names and their fencing tokens, before or after its blocks end:

    {"names": ["a", "b"], "fences": [17, 42]}

Errors go to stderr. The test kills the service in the end. `pytest -rP` shows the figures.
"""

import os
import random
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from tests.clients.conformance.holds import GUESS_THEIR_BLOCKS
from tests.clients.conformance.hosts import CROWD, WAITERS_MAX
from tests.clients.waits.services import Command, command_of, started
from tests.support.cluster import Cluster
from tests.support.driver import Driver
from tests.support.expect import PATIENCE, eventually, readable
from tests.support.languages import TOOLS
from tests.support.tools import Missing

LANGUAGES = "go", "java", "node", "php", "python", "asyncio", "ruby", "rust"
LANGUAGES_AT_ONCE = 4
LOCKS = [f"traffic/{number}" for number in range(6)]
WORKERS_PER_SERVICE = 6
LOOKS = 1_000
# Otherwise a fast machine would see the same few states in all its looks.
LOOK_PAUSE_SECONDS = 0.002
# A node that shows no chains makes no false statement either.
TRUE_CHAINS_MIN = 100
SEED = int(os.environ.get("LOCKSTEAD_TEST_SEED") or random.randrange(10**9))

Json = dict[str, Any]


def look(cluster: Cluster) -> list[Json]:
    return list(cluster.ask("/v1/locks/waiting?limit=100")["locks"])


def ready_reports(service: Driver) -> Iterator[Json]:
    while service.unread or readable(service.process.stdout, within=0):
        yield service.answer()


def run_traffic(cluster: Cluster, services: list[Driver]) -> tuple[list[list[Json]], list[Json]]:
    """Returns the chains that were shown, and the workers' reports. Sorted names can't cause a deadlock."""
    dice = random.Random(SEED)

    def start_worker(service: Driver) -> None:
        service.begin("work", names=sorted(dice.sample(LOCKS, dice.randint(1, 3))), work=dice.uniform(0.01, 0.05))

    for service in services * WORKERS_PER_SERVICE:
        start_worker(service)
    chains = []
    reports = []
    for _ in range(LOOKS):
        for service in services:
            for report in list(ready_reports(service)):
                reports.append(report)
                start_worker(service)
        chains += [lock["chain"] for lock in look(cluster)]
        time.sleep(LOOK_PAUSE_SECONDS)
    reports += [service.answer() for service in services * WORKERS_PER_SERVICE]
    return chains, reports


def check_traffic(cluster: Cluster, services: list[Driver], *, is_certain: bool) -> str:
    chains, reports = run_traffic(cluster, services)
    # Each says that the holder of a lock, with this fencing token, has asked for another lock inside its block.
    truth = {
        (report["names"][depth], fence, inner)
        for report in reports
        for depth, fence in enumerate(report["fences"])
        for inner in report["names"][depth + 1 :]
    }

    def is_true(chain: list[Json]) -> bool:
        stated = {(link["name"], link["fence"], after["name"]) for link, after in pairwise(chain)}
        return stated <= truth and not any(link["possible_deadlock"] for link in chain)

    false = [chain for chain in chains if not is_true(chain)]
    assert not false, f"{len(false)} of {len(chains)} chains are false, such as {false[0]}"
    # The first link needs no tie between a holder and a waiter.
    mislabelled = [chain for chain in chains if any(link["certain"] != is_certain for link in chain[1:])]
    assert not mislabelled, f"{len(mislabelled)} chains are not certain={is_certain}, such as {mislabelled[0]}"
    long_chains = sum(len(chain) > 1 for chain in chains)
    assert long_chains >= TRUE_CHAINS_MIN
    return f"{LOOKS} looks showed {long_chains} true chains of several links, and no false one"


def plant_deadlocks(cluster: Cluster, one: Driver, other: Driver) -> set[frozenset[str]]:
    """Returns the locks of each cycle. A gate stops each worker until all have their first lock."""
    pairs = {"two-processes": (one, other), "one-process": (other, other), "crowd": (one, other)}
    gates = []
    for kind, services in pairs.items():
        for service, (first, second) in zip(services, ["ab", "ba"], strict=True):
            gate = f"{kind}/gate-{first}"
            gates.append(cluster.hold(gate))
            service.begin("work", names=[f"{kind}/{first}", gate, f"{kind}/{second}"], work=0)
            cluster.until_waiting(gate, 1)
    for _ in range(CROWD):
        one.begin("work", names=["crowd/b"], work=0)
    eventually("the crowd waits", lambda: any(lock["waiting"] >= WAITERS_MAX for lock in look(cluster)), PATIENCE)
    for held in gates:
        cluster.release(held)
    return {frozenset([f"{kind}/a", f"{kind}/b"]) for kind in pairs}


def seconds_until_named(cluster: Cluster, planted: set[frozenset[str]], *, is_certain: bool) -> float:
    def are_named() -> bool:
        cycles = [[link for link in lock["chain"] if link["possible_deadlock"]] for lock in look(cluster)]
        assert all(link["certain"] == is_certain for links in cycles for link in links), cycles
        named = {frozenset(link["name"] for link in links) for links in cycles if links}
        assert named <= planted
        return named == planted

    begun = time.monotonic()
    eventually("all planted deadlocks are named", are_named, PATIENCE)
    return time.monotonic() - begun


def check(program: Path, command: Command, folder: Path, *, is_certain: bool) -> str:
    """Returns the figures. The deadlocks should be named within 10 s, but a busy machine must not fail the test."""
    with (
        Cluster(3, program, folder / "nodes") as cluster,
        started(command, cluster.endpoints) as one,
        started(command, cluster.endpoints) as other,
    ):
        traffic = check_traffic(cluster, [one, other], is_certain=is_certain)
        planted = plant_deadlocks(cluster, one, other)
        first = seconds_until_named(cluster, planted, is_certain=is_certain)
        cluster.leader().kill()
        again = seconds_until_named(cluster, planted, is_certain=is_certain)
    return f"{traffic}. The deadlocks were named after {first:.1f} s, and {again:.1f} s after the leader was killed."


@pytest.fixture(scope="module")
def outcomes(
    request: pytest.FixtureRequest, program: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[str, Future[str]]]:
    """The checks mostly wait, so those of the selected languages run side by side."""
    selected = [item for item in request.session.items if isinstance(item, pytest.Function)]
    languages = [str(item.callspec.params["language"]) for item in selected if item.path == request.path]
    with ThreadPoolExecutor(LANGUAGES_AT_ONCE) as threads:
        checks = {}
        for language in languages:
            folder = tmp_path_factory.mktemp(language)
            # The test of that language reports what is missing.
            with suppress(Missing):
                command = command_of(language, folder)
                is_certain = language not in GUESS_THEIR_BLOCKS
                checks[language] = threads.submit(check, program, command, folder, is_certain=is_certain)
        yield checks
        threads.shutdown(cancel_futures=True)


@pytest.mark.parametrize("language", [pytest.param(each, marks=pytest.mark.needs(TOOLS[each])) for each in LANGUAGES])
def test_chains_are_true_and_deadlocks_are_named(language: str, outcomes: dict[str, Future[str]]) -> None:
    print(f"To repeat this run, set LOCKSTEAD_TEST_SEED={SEED}")
    print(outcomes[language].result())
