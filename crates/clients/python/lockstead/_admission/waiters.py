"""The bound on the callers with the same request that wait at the nodes, where each needs a connection.

Further callers queue here, in order. As in `admission.py`, only a call itself joins a queue or leaves it, and the first
ones in the queue have their turn.

The leader can't find a deadlock through a caller that it doesn't see. So for each list of holds, one caller may pass a
full queue.
"""

import math
from collections.abc import Callable, Hashable

from .._platform.steps import NAP_MAX, Steps, Wait, Wakeup, now
from .._protocol.requests import Terms
from ..errors import Held, Refused

WAITERS_MAX = 128
PASSES_MAX = 128


class _Queue(list[Wakeup]):
    # When a node last refused a `try_once`.
    refused_at = -math.inf


class Waiters:
    def __init__(self) -> None:
        # A thread may join a queue just as it is dropped. That queue still works, and the bound is only exceeded by it.
        self._queues: dict[Hashable, _Queue] = {}
        self._passes: dict[tuple[Hashable, str], Wakeup] = {}

    def may_have_room(self, terms: Terms) -> bool:
        """Whether the queue is full, but its callers can't fill the lock. Only a node can then say that the lock is full."""
        return _holders_max(terms) > WAITERS_MAX and len(self._queues.get(_key_of(terms), ())) >= WAITERS_MAX

    def try_once[T](self, terms: Terms, since: float, call: Callable[[], Steps[T]]) -> Steps[T | None]:
        """Runs an acquire that doesn't wait. Returns None if a node refuses it, or has refused another `since` then.

        Otherwise the tries of a crowd would hold up the client's other acquires.
        """
        queue = self._queues.get(_key_of(terms), _Queue())
        if queue.refused_at <= since:
            try:
                return (yield from call())
            except Held, Refused:
                queue.refused_at = now()
        return None

    def run[T](self, terms: Terms, holds: str, wait_end: float, call: Callable[[], Steps[T]]) -> Steps[T]:
        """Runs an acquire at its turn, or else at the end of its wait: only a node can say that the lock is held."""
        key = _key_of(terms)
        turn = Wakeup()
        queue = self._queues.setdefault(key, _Queue())
        try:
            try:
                queue.append(turn)
                while turn not in queue[:WAITERS_MAX] and now() < wait_end:
                    if holds in ("none", "?"):
                        yield Wait(wait_end, wakeup=turn)
                    elif len(self._passes) < PASSES_MAX and self._passes.setdefault((key, holds), turn) is turn:
                        break
                    else:  # Nobody wakes this caller when a pass becomes free.
                        yield Wait(min(wait_end, now() + NAP_MAX), wakeup=turn)
                return (yield from call())
            finally:
                self._leave(key, holds, queue, turn)
        finally:  # A signal handler may have raised in the first one.
            self._leave(key, holds, queue, turn)

    def _leave(self, key: Hashable, holds: str, queue: _Queue, turn: Wakeup) -> None:
        if self._passes.get((key, holds)) is turn:
            del self._passes[key, holds]
        if turn in queue:
            queue.remove(turn)
        for other in queue[:WAITERS_MAX]:
            if not other.is_woken:
                other.wake()
        if not queue and self._queues.get(key) is queue:
            self._queues.pop(key, None)


def _holders_max(terms: Terms) -> float:
    """An upper bound on the callers with these terms that hold at once. Those with one owner share their hold."""
    if terms.owner is not None:
        return math.inf
    return terms.share.bound * (len(terms.names) if terms.is_pool else 1)


def _key_of(terms: Terms) -> Hashable:
    """It has the owner, so a nested acquire never queues behind callers that wait for its lock."""
    schedule = terms.schedule and terms.schedule.expression
    return frozenset(terms.names), terms.is_pool, terms.share, terms.owner, schedule, terms.keep > 0
