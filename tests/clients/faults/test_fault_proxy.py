"""All clients take locks through proxies that delay, cut, drop and repeat requests, and an oracle judges what came of it.

No node fails and no client dies. So the oracle takes as a finding: two holders, a lost lock, an error, a call that
overruns its time or stalls at a free lock, and an orphan, which is a hold that expires. It only counts the orphans that
docs/lock-reference.md allows. A seed fixes the calls and faults, but not their timing.
"""

import itertools
import json
import random
import subprocess
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass

import pytest

from tests.support.command_line import CommandLine
from tests.support.driver import Driver
from tests.support.expect import eventually
from tests.support.faulty_link import FaultyLink
from tests.support.languages import CLIENTS, TOOLS

pytestmark = pytest.mark.needs(*TOOLS.values())

# All in seconds.
TTL, TIMEOUT, LAST_TRY, POLL = 12, 30, 6, 5
# What a call at a free lock may take on a busy machine, and what each fault may add: a poll, and the wait for its answer.
CALM, PER_FAULT = 4, POLL + 2
WORKERS_OF_EACH, COMMON_LOCKS, BURST = 4, 6, 12
KINDS = {"try": 5, "wait": 4, "long wait": 2, "pool": 3, "several": 2, "owner": 3, "cancel": 3, "burst": 1}
LEFT_OUT = {"cli": {"owner", "burst"}, "php": {"cancel", "burst"}}


@dataclass
class Hold:
    """A time in which a guard has surely counted on a lock."""

    language: str
    fence: int
    since: float
    until: float


class Oracle:
    def __init__(self):
        self.calls, self.findings, self.allowed = Counter(), [], Counter()
        self.holds = defaultdict(list)

    def find_two_holders(self):
        for name, holds in self.holds.items():
            holds.sort(key=lambda hold: hold.since)
            for one, other in itertools.pairwise(holds):
                if other.since < one.until or other.fence <= one.fence:
                    self.findings.append(f"two holders of {name}, or a fence that does not rise: {one}, {other}")

    def judge_orphan(self, hold, passages):
        name = hold["name"]
        passages = [each for each in passages if each.names(name)]
        if excuse := excuse_for(hold, passages):
            self.allowed[excuse] += 1
        else:
            story = "".join(f"\n    {each.describe(name)}" for each in passages if not name.startswith("common/"))
            self.findings.append(f"an orphan: {name}, fence {hold['fence']}, labels {hold['metadata']}{story}")


def excuse_for(hold, passages):
    if hold["name"].endswith("/owner"):
        return "of an owner"
    grants = (each for each in passages if each.request_id_of(hold["fence"]))
    if not (first := min(grants, key=lambda each: each.answered_at, default=None)):
        return None
    if first.fault == "made up":
        return "of a request that a proxy has repeated"
    request_id = first.request_id_of(hold["fence"])
    later = [each for each in passages if each.came_at > first.answered_at + TTL - 1]
    if any(acquire["request_id"] == request_id for each in later for acquire in each.request.acquires):
        return "that expired while its caller was still asking"
    return None


class Worker:
    """One program, with a link of its own to each node."""

    def __init__(self, language, command, seed, cluster, oracle):
        self.language, self.command, self.oracle = language, command, oracle
        self.label, self.dice = seed, random.Random(seed)
        self.links = [FaultyLink(node, random.Random(f"{seed}/{number}")) for number, node in enumerate(cluster.nodes)]
        self.driver = self.new_driver()

    def new_driver(self):
        kind = CommandLine if self.language == "cli" else Driver
        return kind(self.command, ",".join(link.url for link in self.links), TIMEOUT)

    def faults(self):
        return [fault for link in self.links for fault in link.faults]

    def find(self, what, call, seen):
        self.oracle.findings.append(f"{self.label}: {what}: {call} gave {seen}")

    def work(self, is_over):
        kinds = {kind: weight for kind, weight in KINDS.items() if kind not in LEFT_OUT.get(self.language, ())}
        for number in itertools.takewhile(lambda _: not is_over(), itertools.count()):
            (kind,) = self.dice.choices(list(kinds), list(kinds.values()))
            is_common = kind not in ("long wait", "owner", "burst") and self.dice.random() < 0.25
            name = f"common/{self.dice.randrange(COMMON_LOCKS)}" if is_common else f"{self.label}/{number}/{kind}"
            self.oracle.calls[self.language] += BURST if kind == "burst" else 1
            if kind == "burst":
                self.burst(name)
            else:
                self.take_and_release(name, self.call_of(kind, name), is_common)
            if self.language == "cli":  # It keeps the files of all its commands.
                self.driver.kill()
                self.driver = self.new_driver()

    def call_of(self, kind, name):
        return {"op": "lock", "name": name, "ttl": TTL, "labels": {"worker": self.label}} | {
            "try": {},
            "wait": {"wait": 1},
            "long wait": {"wait": 60},
            "pool": {"any_of": [name, f"{name}b"]},
            "several": {"also": [f"{name}b"], "wait": 1},
            "owner": {"owner": name},
            "cancel": {"op": "cancel", "wait": 1, "after": self.dice.uniform(0, 0.03)},
        }[kind]

    def burst(self, name):
        call = {"op": "burst", "prefix": f"{name}/", "count": BURST, "ttl": TTL, "wait": self.dice.choice([0, 60])}
        if (seen := self.driver(**call)).get("done") != BURST:
            self.find("an error", call, seen)

    def take_and_release(self, name, call, is_common):
        work = TTL / 3 if self.dice.random() < 0.03 else 0.05
        faults_before = len(self.faults())
        taken = self.driver(**call)
        since, seconds = time.monotonic(), self.driver.last_call_seconds
        if seconds > call.get("wait", 0) + TIMEOUT + LAST_TRY:
            self.find(f"an overrun of {seconds:.1f} s", call, taken)
        elif not is_common and seconds > CALM + PER_FAULT * (len(self.faults()) - faults_before):
            self.find(f"a stall of {seconds:.1f} s", call, taken)
        if "fence" not in taken:
            if "error" in taken and not (is_common and taken["error"] == "held"):
                self.find("an error", call, taken)
            return
        self.driver("lost", name=name, within=work)
        until = time.monotonic()
        is_held = self.driver("held", name=name)["held"]
        for held in (taken["names"] if "any_of" in call else [name, *call.get("also", [])]) if is_held else []:
            self.oracle.holds[held].append(Hold(self.language, taken["fence"], since, until))
        if (released := self.driver("unlock", name=name)).get("error") or not is_held:
            self.find("a lost lock", call, released)


def watch_expiries(binary, cluster, folder, ends):
    """Returns a function that gives the holds that have expired, once no lock is held any more."""
    log = folder / "events.jsonl"
    with log.open("w") as output:
        watch = subprocess.Popen(
            [binary, "watch", "--prefix=", "--json", "--endpoints", cluster.endpoints], stdout=output
        )
    ends.callback(watch.kill)

    def events_up_to(marker):
        cluster.release(cluster.hold(marker))
        text = log.read_text()
        return (
            [json.loads(line) for line in text.splitlines(keepends=True) if line.endswith("\n")]
            if marker in text
            else []
        )

    def expiries():
        eventually("no lock is held", lambda: not cluster.ask("/v1/locks/list")["locks"], within=5 * TTL)
        events = eventually("the watch has seen everything", lambda: events_up_to("marker/end"))
        return [event["data"] for event in events if event["data"].get("why") == "expired"]

    eventually("the watch has begun", lambda: events_up_to("marker/begin"))
    return expiries


def run(binary, cluster, driver_command, folder, seed, calls):
    commands = {language: driver_command(language) for language in CLIENTS}
    oracle = Oracle()
    with ExitStack() as ends:
        expiries, workers = watch_expiries(binary, cluster, folder, ends), []
        for language, number in itertools.product(CLIENTS, range(WORKERS_OF_EACH)):
            workers.append(Worker(language, commands[language], f"{seed}/{language}/{number}", cluster, oracle))
            ends.callback(lambda worker=workers[-1]: worker.driver.kill())
            for link in workers[-1].links:
                ends.callback(link.close)
        with ThreadPoolExecutor(len(workers)) as pool:
            list(pool.map(lambda worker: worker.work(lambda: oracle.calls.total() >= calls), workers))
        links = [link for worker in workers for link in worker.links]
        for link in links:
            link.settle()
        passages = sorted((each for link in links for each in link.passages), key=lambda each: each.came_at)
        for hold in expiries():
            oracle.judge_orphan(hold, passages)
    oracle.find_two_holders()
    faults = Counter(fault for link in links for fault in link.faults)
    print(f"{oracle.calls.total()} calls: {dict(oracle.calls)}")
    print(f"{faults.total()} faults: {dict(faults)}")
    print(f"orphans that are allowed: {dict(oracle.allowed)}")
    assert faults
    assert not oracle.findings, "\n".join(oracle.findings)


def test_a_short_run_has_no_finding(program, cluster, driver_command, tmp_path):
    run(program, cluster, driver_command, tmp_path, seed=1, calls=200)


@pytest.mark.full
def test_a_long_run_with_a_fresh_seed_has_no_finding(program, cluster, driver_command, tmp_path, fresh_seed):
    run(program, cluster, driver_command, tmp_path, seed=fresh_seed, calls=10_000)
