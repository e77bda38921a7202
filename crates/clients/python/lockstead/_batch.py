"""Renewals of several locks in one request. A batch is one try at one node, and only ever a first try."""

from __future__ import annotations

import json
import math

from . import _answers
from ._answers import BATCH, RENEW, Answer
from ._ask import LOOKUP_POLL, Reply
from ._cluster import Cluster
from ._exchange import Exchange, Fault, Trouble
from ._hold import Hold
from ._http import Response, encode
from ._steps import Steps, Wait, log, now

OPERATIONS_MAX = 256
OPERATIONS_BYTES_MAX = 60_000 - len('{"operations": []}')
# After a batch has failed as a whole, its address gets only single calls for so long.
PAUSE = 10.0


def may_send(cluster: Cluster) -> bool:
    return now() >= cluster.no_batches_until.get(cluster.addresses()[0], -math.inf)


def size_of(hold: Hold) -> int:
    """The bytes that a renewal adds to a batch, with escapes and the separator."""
    return len(json.dumps({"renew": hold.proof})) + 2


class Batch:
    """A batch under way. Each of its holds has a `trouble` until a renewal succeeds. `close` withdraws the request."""

    def __init__(self, cluster: Cluster, holds: list[Hold]) -> None:
        self._cluster, self._holds = cluster, holds
        self._slow = min(hold.slow for hold in holds)
        address, key = cluster.addresses()[0], cluster.access.key
        body = {"operations": [{"renew": hold.proof} for hold in holds]}
        self._exchange = Exchange(
            cluster.pool, address, lambda: encode(address, BATCH, body, cluster.id, key), may_reuse=True
        )
        for hold in holds:
            hold.trouble = lambda: f"{address}: no answer to a batch of renewals"

    def run_until_slow(self) -> Steps[bool]:
        """Returns whether the batch is still open."""
        exchange = self._exchange
        if (yield from self._run_until(exchange.started + self._slow)):
            return False
        log.debug("%s: %s is slow", BATCH, exchange.address)
        self._cluster.has_slowed(exchange.address, self._slow)
        return True

    def run_late(self) -> Steps[None]:
        """Keeps a slow batch open for as long as a lock can use its answer."""
        deadlines = {hold: hold.deadline for hold in self._holds}
        while any(hold.deadline == deadline and hold.valid_for() for hold, deadline in deadlines.items()):
            if (yield from self._run_until(now() + self._slow)):
                return
        self._pause("single calls were faster")

    def close(self) -> None:
        self._exchange.close()

    def _run_until(self, end: float) -> Steps[bool]:
        """Returns whether the batch has ended. What has arrived is read before the time is looked at."""
        exchange = self._exchange
        while True:
            exchange.advance()
            if exchange.outcome is not None:
                self._judge(exchange.outcome)
                return True
            if now() >= end:
                return False
            yield Wait(end, [exchange.interest]) if exchange.interest else Wait(min(end, now() + LOOKUP_POLL))

    def _judge(self, outcome: Response | Trouble) -> None:
        cluster, address = self._cluster, self._exchange.address
        if isinstance(outcome, Trouble):
            if outcome.fault is not Fault.STALE:
                cluster.has_failed(address)
            return self._pause(outcome.message)
        answers = _answers.read_batch(RENEW, [hold.proof for hold in self._holds], outcome)
        if answers is None or outcome.cluster != cluster.id:
            # An older node or a proxy may refuse only batches. The single calls will meet any real refusal.
            if not 400 <= outcome.status < 500:
                cluster.has_failed(address)
            return self._pause(f"HTTP {outcome.status}, but no answers of this cluster")

        cluster.learn_leader(outcome.leader)
        deciding = {hold: one for hold, one in zip(self._holds, answers) if isinstance(one, Answer) and one.decides}
        if len(deciding) == len(answers):
            cluster.has_served(address)
        else:
            cluster.has_failed(address)
        # Any other refusal is left to a single call, which may have a newer key.
        for hold, answer in deciding.items():
            if answer.status == 200:
                hold.extend(Reply(self._exchange.started, answer))
            elif answer.code == "not_holder" and hold.is_active:  # Its own release may have overtaken the batch.
                hold.lose("not_holder")

    def _pause(self, reason: str) -> None:
        log.debug("%s: only single calls to %s for now: %s", BATCH, self._exchange.address, reason)
        self._cluster.no_batches_until[self._exchange.address] = now() + PAUSE
