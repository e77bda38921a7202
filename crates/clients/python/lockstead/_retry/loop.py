"""The retry loop of one request: which node is asked when, and which answer decides.

Every request goes through it, except for batches of renewals and watches.

Invariants:
1. A slow try stays open while others are started. The first deciding answer wins.
2. An acquire that waits has one open try, which is a short poll.
3. The leader's hint gets nothing but a bare /livez before it has shown our cluster id. Nothing waits for that.
"""

import functools
import math
import os
import random
from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from .._address import Address
from .._cluster import Cluster
from .._platform import log
from .._platform.forks import stop_in_child
from .._platform.steps import Steps, Wait, now
from .._protocol import responses
from .._protocol.outcomes import Failure, Fault, Response
from .._protocol.responses import ACQUIRE, LIVEZ, RENEW, UNMISTAKABLE, Answer
from .._protocol.values import Json, ms
from .._transport.connections import SPARED_BY_ACQUIRES, SPARED_BY_WAITERS
from .._transport.exchange import Exchange
from .._transport.http import encode
from ..errors import Refused, Unavailable

# The longest wait of one request. Only its answer shows that its connection is still alive.
POLL_MAX = 5.0
# The same for a request that borrows a connection.
BRIEF_POLL = 0.005
# After this a try counts as slow. Every try gets this long, even at the end of the caller's time.
SLOW = 1.0
# A node that works answers within this, even if it has no leader.
ANSWER_MAX = 6.0
PAUSE_MIN = 0.05
# How many more tries eager hedging may have open. Its pace halves after them, so that a late answer still finds its try.
EAGER_TRIES = 4
# How often a try looks whether its name has been resolved.
LOOKUP_POLL = 0.005
SILENT = Failure(Fault.PASSING, "timed out")


class Budget(NamedTuple):
    """The time of a call, which all its requests share. The fields are times of `now`, except for `pid`."""

    started: float
    wait_end: float
    end: float
    # The end if waiting can't help: only strangers answer, or only nodes that refuse the caller's clock.
    hopeless_end: float
    # The process that makes the call. No other may send its requests.
    pid: int

    @classmethod
    def of(cls, timeout: float, wait: float = 0.0) -> Budget:
        started = now()
        return cls(started, started + wait, started + wait + timeout, started + timeout, os.getpid())

    def without_wait(self) -> Budget:
        return self._replace(wait_end=self.started)


class Reply(NamedTuple):
    """A deciding answer, and when the try was begun that got it."""

    sent: float
    answer: Answer


class _Try:
    def __init__(self, exchange: Exchange, key: str, body: Json | None, *, has_more_wait: bool) -> None:
        self.exchange = exchange
        self.address = exchange.address
        self.key = key
        self.wait: float = (body or {}).get("wait_ms", 0) / 1000  # How long the node may keep it in the queue.
        self.has_more_wait = has_more_wait  # The caller waits for longer than this try.
        self.is_slow = False


class RetryLoop:
    """One request, tried until a node decides it or the time is over.

    For a lock that is held, give its `ttl`. Tries then follow each other faster, and nothing ends them early.
    `on_trouble` gets the `troubles` after each try that fails or is slow. An acquire that `tries_first` doesn't
    wait, and leaves the wait of its budget to another loop. One that `is_in_crowd` has many others open beside it.
    One that `hedges_eagerly` sends more copies to a single endpoint, where any of them may lead to a dead host.
    """

    def __init__(
        self,
        cluster: Cluster,
        path: str,
        body: Json | None,
        budget: Budget,
        *,
        ttl: float | None = None,
        slow: float = SLOW,
        tries_first: bool = False,
        is_in_crowd: bool = False,
        hedges_eagerly: bool = False,
        caller_holds: str = "",
        on_trouble: Callable[[str], None] | None = None,
    ) -> None:
        self._cluster, self._path, self._body, self._budget = cluster, path, body, budget
        self._on_trouble = on_trouble
        self._insists = ttl is not None
        self._slow = slow if ttl is None else min(slow, ttl / 8)
        self._tries_first = tries_first
        self._is_in_crowd = is_in_crowd
        self._hedges_eagerly = hedges_eagerly and len(cluster.endpoints) == 1
        self._caller_holds = caller_holds
        # Since when its tries get no file descriptor.
        self._starved_at = math.inf
        self._is_borrowing = False
        # A try other than the deciding one may have taken effect.
        self.is_unsure = False
        # The latest answer was `held`, before the end of the wait. So the leader may keep a place in the queue.
        self.is_between_polls = False
        self._tries: list[_Try] = []
        self._hint_check: Exchange | None = None
        self._hint_check_at = -math.inf
        self._next_start = -math.inf
        self._last_start: dict[Address, float] = {}
        self._not_before: dict[Address, float] = {}
        self._pauses: dict[Address, float] = {}
        self._failures: dict[Address, Failure] = {}
        self._refused_keys: set[str] = set()
        self._refused_clock: set[Address] = set()
        self._waits_abandoned: Counter[Address] = Counter()
        self._wrong_cluster: Refused | None = None
        # A try is to start even if the time is over: the first one, or one that only continues another.
        self._is_try_owed = True

    def run(self) -> Steps[Reply]:
        """Raises `Unavailable` if no node decides, and `Refused` if an endpoint belongs to another cluster."""
        try:
            while True:
                # What has arrived is read before any timer is looked at.
                if reply := self._collect():
                    return reply
                self._check_hint()
                wake = min([self._watch(one) for one in self._tries.copy()], default=math.inf)
                wake = min(wake, self._give_up_at())
                if now() >= self._give_up_at():
                    raise Unavailable(f"no node could serve the request: {self.troubles()}")
                wake = min(wake, self._start_if_due())
                yield self._wait(wake)
        except BaseException:
            self._pass_over_silent_nodes()
            raise
        finally:
            for one in self._tries:
                self.is_unsure = self.is_unsure or one.exchange.is_sent
                one.exchange.close()
            if self._hint_check:
                self._hint_check.close()

    def troubles(self) -> str:
        """What each endpoint has done last."""
        failures = {**dict.fromkeys((one.address for one in self._tries), SILENT), **self._failures}
        endpoints = [address for address in self._cluster.endpoints if address in failures] or list(failures)
        return "; ".join(f"{address}: {failures[address].message}" for address in endpoints)

    def _pass_over_silent_nodes(self) -> None:
        """Lets the next call start elsewhere, because callers may always leave before a try counts as slow.

        The silence of a wait says nothing. If its node hangs, the cancel that follows finds that out.
        """
        if self._insists:  # A guard may end in the middle of a renewal.
            return
        for one in self._tries:
            if not one.exchange.has_received and not (one.wait and one.exchange.is_sent):
                self._cluster.pass_over(one.address)

    def _collect(self) -> Reply | None:
        replies = []
        for one in self._tries.copy():
            one.exchange.advance()
            if one.exchange.outcome is not None:
                self._tries.remove(one)
                one.exchange.close()
                self._note_connection(one.exchange.outcome)
                if answer := self._judge(one, one.exchange.outcome):
                    replies.append(Reply(one.exchange.started, answer))
        if not replies and self._wrong_cluster:
            raise self._wrong_cluster
        return max(replies, key=lambda reply: self._worth(reply.answer), default=None)

    def _worth(self, answer: Answer) -> int:
        """A success beats a refusal, and a later grant beats one that must have ended before it."""
        if answer.status != 200:
            return -1
        return int(answer.body["fence"]) if self._path == ACQUIRE else 0

    def _judge(self, one: _Try, outcome: Response | Failure) -> Answer | None:
        """The answer of a try that has ended, if it decides."""
        cluster = self._cluster
        if isinstance(outcome, Failure):
            return self._failed(one, outcome)
        answer = responses.read(self._path, self._body, outcome, one.key)
        if isinstance(answer, Failure):
            return self._failed(one, answer)

        cluster.id = cluster.id or outcome.cluster
        is_foreign = answer.code == "wrong_cluster" or outcome.cluster not in (None, cluster.id)
        if one.address not in cluster.endpoints and (is_foreign or outcome.cluster is None):
            return self._failed(one, Failure(Fault.STRANGER, "it is no node of this cluster"))
        if is_foreign:
            cluster.has_failed(one.address)
            message = f"{one.address} belongs to another cluster than the nodes asked before: check the endpoints"
            advice = "or start this program again if the cluster was restored"
            self._wrong_cluster = Refused(f"{message}, {advice}", "wrong_cluster")
            return None
        cluster.learn_leader(outcome.leader)
        if not answer.decides:
            # A holder can't afford the pause.
            rest = min(responses.retry_after(answer), ANSWER_MAX) if self._path == ACQUIRE else 0.0
            return self._failed(one, responses.as_failure(answer), rest)

        if answer.code == "clock_ahead" and self._may_another_accept_clock(one.address):
            return self._failed(one, responses.as_failure(answer))
        if answer.code in ("unauthenticated", "forbidden"):
            self._refused_keys.add(one.key)
            if cluster.access.replace_key(self._refused_keys):
                return self._failed(one, Failure(Fault.STALE, "the key was refused", changed_nothing=True))
        cluster.has_served(one.address)
        if self._path == RENEW:
            cluster.served_alone[one.address] = now()
        if not one.wait and (answer.status == 200 or answer.code in UNMISTAKABLE):
            cluster.round_trips[one.address] = now() - one.exchange.started
        self.is_between_polls = answer.code == "held" and one.has_more_wait
        if self.is_between_polls and not self._tries_first:
            self._next_start, self._is_try_owed = -math.inf, True
            self._not_before[one.address] = one.exchange.started + SLOW
            self._last_start[one.address] = -math.inf
            self._failures.pop(one.address, None)
            return None
        return answer

    def _may_another_accept_clock(self, address: Address) -> bool:
        """After `clock_ahead`, it may be this node whose clock is wrong. Nodes that are down get the usual timeout."""
        self._refused_clock.add(address)
        others = set(self._cluster.endpoints) - self._refused_clock
        if not others <= self._failures.keys() and not self._tries:
            self._is_try_owed = True
            return True
        return bool(others) and now() < self._budget.hopeless_end

    def _failed(self, one: _Try, failure: Failure, rest: float = 0.0) -> Answer | None:
        """Notes a try that has decided nothing, and lets the next one start. Its node gets at least the `rest`."""
        address = one.address
        log.debug("%s: trying again after %s: %s", self._path.partition("?")[0], address, failure.message)
        self.is_unsure = self.is_unsure or (one.exchange.is_sent and not failure.changed_nothing)
        self._failures[address] = failure
        self._next_start = -math.inf
        if failure.fault is Fault.STALE:
            self._not_before[address] = self._last_start[address] = -math.inf
            self._is_try_owed = True
            return None
        if failure.fault is not Fault.LOCAL:
            self._cluster.has_failed(address)
        pause = self._pauses[address] = min(2 * self._pauses.get(address, PAUSE_MIN / 2), self._slow)
        self._not_before[address] = now() + max(pause * random.uniform(0.5, 1.0), rest * random.uniform(1.0, 1.5))
        self._report()
        return None

    def _report(self) -> None:
        if self._on_trouble:
            self._on_trouble(self.troubles())

    def _watch(self, one: _Try) -> float:
        """Looks after an open try. Returns when to do so again."""
        if one.wait:
            return self._watch_wait(one)
        slow_at = one.exchange.started + self._slow
        if one.is_slow:
            return math.inf
        if now() < slow_at:
            return slow_at
        one.is_slow = True
        log.debug("%s: %s is slow", self._path.partition("?")[0], one.address)
        self._cluster.has_slowed(one.address, self._slow)
        self._report()
        return math.inf

    def _watch_wait(self, one: _Try) -> float:
        """Abandons a wait if its answer is late."""
        timeout = max(SLOW, 3 * self._cluster.round_trips.get(one.address, 0.0))
        timeout = min(timeout * 2 ** min(self._waits_abandoned[one.address], 3), ANSWER_MAX)
        # A node that takes no connection is left without sitting out the wait.
        end = one.exchange.moved + (one.wait if one.exchange.is_sent else SLOW) + timeout
        if now() < end:
            return end
        self._waits_abandoned[one.address] += 1
        # Behind one address, the idle connections may lead to the same dead host.
        self._cluster.pool.close_older(one.address, 0.0)
        self._abandon(one)
        return math.inf

    def _abandon(self, one: _Try) -> None:
        self._tries.remove(one)
        one.exchange.close()
        self._failed(one, SILENT)

    def _check_hint(self) -> None:
        """Finds out whether the hint leads to our cluster, once all endpoints have failed or are slow."""
        cluster, check = self._cluster, self._hint_check
        if check is None:
            if cluster.hint is None or cluster.verified or now() < self._hint_check_at:
                return
            slow = {one.address for one in self._tries if not one.wait and now() >= one.exchange.started + self._slow}
            if not all(address in self._failures or address in slow for address in cluster.endpoints):
                return
            request = functools.partial(encode, cluster.hint, LIVEZ, None, None, "")
            check = self._hint_check = Exchange(cluster.pool, cluster.hint, request, may_reuse=False)
        check.advance()
        if check.outcome is None and now() < check.moved + ANSWER_MAX and check.address == cluster.hint:
            return
        check.close()
        self._hint_check, self._hint_check_at = None, now() + self._slow
        outcome = check.outcome
        is_ours = isinstance(outcome, Response) and outcome.status == 200 and outcome.cluster == cluster.id
        if is_ours and cluster.id is not None and check.address == cluster.hint:
            cluster.verified = check.address
            cluster.has_served(check.address)
            self._next_start = -math.inf

    def _give_up_at(self) -> float:
        """When the call is over, as things stand."""
        if self._is_try_owed:
            return math.inf
        end = self._budget.end
        faults = {self._failures.get(address, SILENT).fault for address in self._cluster.endpoints}
        if not self._insists and faults == {Fault.MISCONFIGURED} and not self._cluster.verified:
            return -math.inf
        if self._cluster.id is None and faults <= {Fault.MISCONFIGURED, Fault.STRANGER}:
            end = min(end, self._budget.hopeless_end)
        if any(one.wait for one in self._tries):
            return math.inf
        return max([end, *(one.exchange.moved + SLOW for one in self._tries)])

    def _start_if_due(self) -> float:
        """Starts the next try if it is time for it. Returns when to look again."""
        if any(one.wait for one in self._tries) or (now() >= self._budget.end and not self._is_try_owed):
            return math.inf
        addresses = self._cluster.addresses()
        due = max(self._next_start, min(self._not_before.get(address, -math.inf) for address in addresses))
        is_full = len(self._tries) >= len(addresses) + 2 + (EAGER_TRIES if self._hedges_eagerly else 0)
        if is_full:
            due = max(due, self._tries[0].exchange.moved + ANSWER_MAX)
        if now() < due:
            return due
        rested = [address for address in addresses if self._not_before.get(address, -math.inf) <= now()]
        if is_full:
            self._abandon(self._tries[0])
        self._start(min(rested, key=lambda address: self._last_start.get(address, -math.inf)))
        return self._tries[-1].exchange.started + self._slow

    def _start(self, address: Address) -> None:
        cluster, started = self._cluster, now()
        self._is_borrowing = self._may_borrow()
        body, has_more_wait = self._acquire_at(started) if self._path == ACQUIRE else (self._body, False)
        key = cluster.access.key
        last = self._failures.get(address)
        is_suspect = last is not None and (last is SILENT or last.fault is Fault.STALE)
        is_suspect = is_suspect or any(one.address == address for one in self._tries)
        spares = 0
        if self._is_in_crowd:
            waits = body and body.get("wait_ms") and not self._is_borrowing
            spares = SPARED_BY_WAITERS if waits else SPARED_BY_ACQUIRES

        def request() -> bytes:
            if body and self._path == ACQUIRE:  # The time to connect must not cost a waiter its place.
                body["queued_ms"] = ms(now() - self._budget.started)
            return encode(address, self._path, body, cluster.id, key, self._caller_holds)

        exchange = Exchange(cluster.pool, address, request, may_reuse=not is_suspect, spares=spares)
        # Further copies come ever more slowly, but silent nodes don't delay the first try at another.
        doublings = int(len(self._tries) > EAGER_TRIES) if self._hedges_eagerly else len(self._tries)
        delay = min(self._slow * 2**doublings, ANSWER_MAX)
        is_last = self._last_start.keys() | {address} >= set(cluster.unranked())
        self._not_before[address] = started + delay
        self._next_start = started + (delay if is_last else self._slow)
        self._last_start[address], self._is_try_owed = started, False
        self._tries.append(_Try(exchange, key, body, has_more_wait=has_more_wait))
        stop_in_child(self._budget.pid)  # A signal handler may have forked during this step.
        exchange.advance()

    def _may_borrow(self) -> bool:
        """Whether a waiter that gets no file descriptor may ask briefly on an ordinary connection.

        Its lock could otherwise lie free for ever. One waiter does so at a time, or one per second while no answer comes.
        """
        if not self._is_in_crowd or now() < max(self._starved_at, self._cluster.pool.borrowed_at) + SLOW:
            return False
        self._cluster.pool.borrowed_at = now()
        return True

    def _note_connection(self, outcome: Response | Failure) -> None:
        if self._is_borrowing:
            self._cluster.pool.borrowed_at = -math.inf
        is_starved = isinstance(outcome, Failure) and outcome.fault is Fault.LOCAL
        self._starved_at = min(self._starved_at, now()) if is_starved else math.inf

    def _acquire_at(self, started: float) -> tuple[Json, bool]:
        """The body of an acquire's next try, and whether the caller waits for longer than that."""
        longest = BRIEF_POLL if self._is_borrowing else POLL_MAX
        longest_ms = 0 if self._tries_first else ms(longest)
        left_ms = ms(min(max(0.0, self._budget.wait_end - started), 2 * POLL_MAX))  # The wait may be infinite.
        has_more_wait = left_ms > longest_ms
        return {
            **(self._body or {}),
            "wait_ms": min(left_ms, longest_ms),
            **({"continued": True} if has_more_wait else {}),
        }, has_more_wait

    def _wait(self, until: float) -> Wait:
        exchanges = [self._hint_check, *(one.exchange for one in self._tries)]
        sockets = []
        for exchange in filter(None, exchanges):
            if exchange.outcome is not None:
                until = -math.inf
            elif exchange.interest is None:
                until = min(until, now() + max(LOOKUP_POLL, (now() - exchange.started) / 10))
            else:
                sockets.append(exchange.interest)
        return Wait(until, sockets)


def ask(cluster: Cluster, timeout: float, path: str, body: Json | None = None) -> Steps[Answer]:
    """The answer to a request that needs no admission."""
    budget = Budget.of(timeout)
    yield from learn_cluster(cluster, budget)
    return (yield from RetryLoop(cluster, path, body, budget).run()).answer


def learn_cluster(cluster: Cluster, budget: Budget, on_trouble: Callable[[str], None] | None = None) -> Steps[None]:
    """The first request must not take a lock in a wrong cluster. This tells which one is ours."""
    if cluster.id is None:
        reply = yield from RetryLoop(cluster, LIVEZ, None, budget, on_trouble=on_trouble).run()
        responses.body_of(reply.answer)
