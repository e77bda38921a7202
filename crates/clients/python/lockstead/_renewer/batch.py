"""Renewals of several locks in one request. A batch is one try at one node."""

import json
import math

from .._address import Address
from .._cluster import Cluster
from .._platform import log
from .._platform.steps import Steps, Wait, now
from .._protocol import responses
from .._protocol.outcomes import Failure, Fault, Response
from .._protocol.responses import BATCH, RENEW, Answer
from .._retry.loop import LOOKUP_POLL, Reply
from .._transport.exchange import Exchange
from .._transport.http import encode
from .hold import Hold

OPERATIONS_MAX = 256
OPERATIONS_BYTES_MAX = 60_000 - len('{"operations": []}')
# After a failure that single calls might not have, an address gets no batch for so long.
PAUSE = 10.0


def next_address(cluster: Cluster) -> Address | None:
    """Where to send a batch. None if single calls are the better choice: the addresses that work take no batches."""
    addresses = cluster.addresses()
    working = [address for address in addresses if not cluster.is_failing(address)]
    return next((one for one in working or addresses if now() >= cluster.no_batches_until.get(one, -math.inf)), None)


def size_of(hold: Hold) -> int:
    """The bytes that a renewal adds to a batch, with escapes and the separator."""
    return len(json.dumps({"renew": hold.renewal})) + 2


class Batch:
    """A batch under way. Each of its holds has a `trouble` until a renewal succeeds. `close` withdraws the request."""

    def __init__(self, cluster: Cluster, address: Address, holds: list[Hold]) -> None:
        self._cluster, self._holds = cluster, holds
        self._slow = min(hold.slow for hold in holds)
        self._is_slow = False
        self._served_alone = cluster.served_alone.get(address, -math.inf)
        key = cluster.access.key
        body = {"operations": [{"renew": hold.renewal} for hold in holds]}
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
        self._is_slow = True
        self._pause("it is slow")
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

    def _judge(self, outcome: Response | Failure) -> None:
        cluster, address = self._cluster, self._exchange.address
        if self._is_slow:  # It was not silent after all, so the outcome decides.
            cluster.no_batches_until.pop(address, None)
        if isinstance(outcome, Failure):
            if self._exchange.has_received:
                cluster.has_failed(address)
                self._pause(outcome.message)
            elif outcome.fault is Fault.STALE:
                cluster.pool.close_older(address, 0.0)  # The next batch must not try them one by one.
                self._pause_if_only_batches_fail()
            else:
                self._node_failed()
            return
        is_ours = outcome.cluster == cluster.id
        if is_ours and outcome.status >= 500 and isinstance(responses.read(BATCH, None, outcome, key=""), Answer):
            return self._node_failed()
        answers = responses.read_batch(RENEW, [hold.renewal for hold in self._holds], outcome)
        if answers is None or not is_ours:
            # A proxy may refuse only batches. The single calls will meet any real refusal.
            if not 400 <= outcome.status < 500:
                cluster.has_failed(address)
            return self._pause(f"HTTP {outcome.status}, but no answers of this cluster")

        cluster.learn_leader(outcome.leader)
        if all(isinstance(answer, Answer) and answer.decides for answer in answers):
            cluster.has_served(address)
            cluster.batches_fail_since.pop(address, None)
        else:
            self._node_failed()
        for hold, answer in zip(self._holds, answers, strict=True):
            if isinstance(answer, Answer) and answer.status == 200:
                hold.extend(Reply(self._exchange.started, answer))
            elif isinstance(answer, Answer) and answer.code == "not_holder":
                if hold.is_active:  # Its own release may have overtaken the batch.
                    hold.lose("not_holder", str(responses.as_error(answer)))
            elif isinstance(answer, Failure) or answer.decides:
                hold.goes_alone = True  # A single call may have a newer key.

    def _node_failed(self) -> None:
        """The node is down or has no leader, which by itself says nothing against batches."""
        self._cluster.has_failed(self._exchange.address)
        if self._exchange.is_sent:
            self._pause_if_only_batches_fail()

    def _pause_if_only_batches_fail(self) -> None:
        """A proxy may close the connections of batches alone. Then a single call works between two that fail."""
        cluster, address = self._cluster, self._exchange.address
        since = cluster.batches_fail_since.get(address, -math.inf)
        if now() > since + PAUSE:
            cluster.batches_fail_since[address] = now()
        elif since < self._served_alone:
            self._pause("only single calls work")

    def _pause(self, reason: str) -> None:
        log.debug("%s: no batches to %s for now: %s", BATCH, self._exchange.address, reason)
        self._cluster.no_batches_until[self._exchange.address] = now() + PAUSE
