"""Records that each leader of an upgrade adds to, and that every node must show whichever version it runs."""

import secrets
from functools import partial
from typing import Any

from tests.support.cluster import Node
from tests.support.expect import PATIENCE, eventually, require
from tests.support.redisson_clients import LOCK
from tests.system.upgrades.raw_redis import ask_redis

# Longer than any run, so a lock that is gone was lost and has not expired.
TTL_MS = 3_600_000
REDISSON_LOCK, REDISSON_HOLDER = "redisson", "a-client:1"
MISSED_JOB = "missed"


class Stored:
    """Jobs, pauses, sequence numbers, their history, API keys, and a re-entrant lock of Redisson.

    `key` is the API key of Redisson, with TLS.
    """

    def __init__(self, nodes: list[Node], key: str | None) -> None:
        self.nodes, self.key, self.rounds = nodes, key, 0
        self.jobs: dict[str, tuple[object, ...]] = {}
        self.failures: dict[int, int | None] = {}
        self.pauses: dict[str, str] = {}
        self.sequences: dict[str, int] = {}
        self.scopes: dict[str, list[str]] = {}
        self.overdue_at = miss_a_period(nodes[0])

    def add(self, node: Node) -> None:
        """Declares a job, fails and pauses another, and resumes every second of those. Enters Redisson's lock again."""
        self.rounds += 1
        number, is_resumed = self.rounds, self.rounds % 2 == 0
        declared, failed = f"stored/declared/{number}", f"stored/failed/{number}"
        node.ok("/v1/jobs/declare", {"name": declared, "schedule": "@daily", "overdue_after_ms": TTL_MS})
        self.jobs[declared] = "declared", None, TTL_MS, None

        due = {"name": failed, "schedule": "@daily", "ttl_ms": TTL_MS, "request_id": secrets.token_hex(16)}
        run = node.ok("/v1/locks/acquire", due)
        # A repeated release is refused, so only the next check shows whether it worked.
        node.insist(
            "/v1/locks/release", {"name": failed, "token": run["token"], "result": "failed", "exit_code": number}
        )
        node.ok("/v1/admin/jobs/pause", {"name": failed, "reason": "moving"})
        if is_resumed:
            node.ok("/v1/admin/jobs/resume", {"name": failed})
        self.jobs[failed] = "failed", number, None, None if is_resumed else "moving"
        self.failures[run["fence"]] = number

        reply = ask_redis(node, self.key, "EVAL", LOCK, "1", REDISSON_LOCK, str(TTL_MS), REDISSON_HOLDER)
        require(reply == "$-1\r\n", f"node {node.id} refused Redisson's holder: {reply!r}")
        self.add_deployment(node)
        self.add_key(node)

    def add_deployment(self, node: Node) -> None:
        """Fails a deployment, cancels a newer one, and pauses their lock. Resumes every second of those locks."""
        number = self.rounds
        name = f"stored/deploy/{number}"
        failed = node.ok("/v1/locks/acquire", deployment(name, number))
        node.insist(
            "/v1/locks/release", {"name": name, "token": failed["token"], "result": "failed", "exit_code": number}
        )
        self.failures[failed["fence"]] = number

        newer = deployment(name, number + 1)
        cancelled = node.ok("/v1/locks/acquire", newer)
        node.ok("/v1/locks/cancel", {"name": name, "request_id": newer["request_id"]})
        self.failures[cancelled["fence"]] = None
        # A grant that was given back doesn't count.
        self.sequences[name] = number

        node.ok("/v1/admin/locks/pause", {"name": name, "reason": "sale", "for_ms": TTL_MS})
        if number % 2 == 0:
            node.ok("/v1/admin/locks/resume", {"name": name})
        else:
            self.pauses[name] = "sale"

    def add_key(self, node: Node) -> None:
        """Creates an API key without a secret, and changes its scopes."""
        name = f"stored.{self.rounds}"
        no_secret = "0" * 32 + secrets.token_hex(16)
        node.ok("/v1/admin/keys/new", {"key": name, "sha256": no_secret, "allow": ["read:first"]})
        self.scopes[name] = [f"read:{self.rounds}"]
        node.ok("/v1/admin/keys/set", {"key": name, "revision": 1, "allow": self.scopes[name]})

    def check(self) -> None:
        for node in self.nodes:
            jobs = {job["name"]: summary(job) for job in node.ok("/v1/jobs?prefix=stored/&limit=1000")["jobs"]}
            require(jobs == self.jobs, f"node {node.id} has other jobs: {jobs.items() ^ self.jobs.items()}")
            overdue_at = node.ok(f"/v1/jobs/get?name={MISSED_JOB}")["overdue_at"]
            require(overdue_at == self.overdue_at, f"node {node.id} has excused a missed period until {overdue_at}")
            self.check_notes(node)
            self.check_keys(node.ok("/v1/admin/keys"))
            count = ask_redis(node, self.key, "HGET", REDISSON_LOCK, REDISSON_HOLDER)
            require(count.endswith(f"\n{self.rounds}\r\n"), f"Redisson's count is {count!r}, not {self.rounds}")
            # A node that caught up by a snapshot fetches the history afterwards.
            eventually(f"node {node.id} has the history of every run", partial(self.has_history, node), PATIENCE)

    def check_notes(self, node: Node) -> None:
        paused = node.ok("/v1/locks/list?prefix=stored/&has=pause&limit=1000")["locks"]
        pauses = {lock["name"]: lock["paused"]["reason"] for lock in paused}
        require(pauses == self.pauses, f"node {node.id} has other pauses: {pauses}")
        numbered = node.ok("/v1/locks/list?prefix=stored/&has=sequence&limit=1000")["locks"]
        sequences = {lock["name"]: lock["sequence"]["number"] for lock in numbered}
        require(sequences == self.sequences, f"node {node.id} has other sequence numbers: {sequences}")

    def check_keys(self, listed: dict[str, Any]) -> None:
        scopes = {key["key"]: key["allow"] for key in listed["keys"] if key["no_secret"]}
        require(scopes == self.scopes, f"the keys without a secret are {scopes}, not {self.scopes}")

    def has_history(self, node: Node) -> bool:
        holds = node.ok("/v1/locks/history?prefix=stored/&limit=1000")["holds"]
        return {hold["fence"]: hold["exit_code"] for hold in holds} == self.failures


def deployment(name: str, number: int) -> dict[str, object]:
    return {"name": name, "sequence": number, "ttl_ms": TTL_MS, "request_id": secrets.token_hex(16)}


def miss_a_period(node: Node) -> str:
    """Makes a job overdue, and gives it a new schedule. Returns since when it is overdue."""

    def overdue_since() -> str | None:
        job = node.ok(f"/v1/jobs/get?name={MISSED_JOB}")
        return job["overdue_at"] if job["overdue"] else None

    node.ok("/v1/jobs/declare", {"name": MISSED_JOB, "schedule": "* * * * * *", "overdue_after_ms": 500})
    since: str = eventually("the job is overdue", overdue_since, PATIENCE)
    node.ok("/v1/jobs/declare", {"name": MISSED_JOB, "schedule": "@yearly"})
    return since


def summary(job: dict[str, Any]) -> tuple[object, ...]:
    start, pause = job["last_start"], job["paused"]
    return start["result"], start.get("exit_code"), job["overdue_after_ms"], pause and pause["reason"]
