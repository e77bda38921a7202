"""The renewals of many locks: a queue in the order in which they are due, and a bounded number under way.

A failed renewal is retried here: `_renew` runs the retry loop until the lock expires, and after a refusal `_stop` puts the
lock back into the queue.

Renewals that are due together go in a batch. A lock that it leaves undecided goes back into the queue with a `trouble`,
and into a batch for the next node.
"""

import heapq
import itertools
import math
from collections import deque
from collections.abc import Container, Sequence
from contextlib import closing

from .._address import Address
from .._cluster import Cluster
from .._platform import log
from .._platform.steps import NAP_MAX, Steps, Wait, now
from .._protocol.responses import RENEW, as_error
from .._retry.loop import ANSWER_MAX, SLOW, Budget, RetryLoop
from ..errors import Error, NotHolder, Refused, Unavailable
from . import batch
from .hold import Hold

# Renewals and batches under way. Slow ones count only for the second limit, so that they don't hold up the others.
PROMPT_MAX = 32
UNDER_WAY_MAX = 64
# Only this many renewals hedge eagerly at a time, because each of their tries takes a file descriptor.
EAGER_MAX = 8
# A renewal may start this much early, together with others. That saves waking up for each.
EARLY_MAX = 0.05
# A renewal joins a batch up to this share of its TTL early, so that locks get into step.
JOINS_EARLY = 1 / 32
# The pause between batches while all addresses fail, as a share of the time after which a renewal is slow.
RETRY_PAUSE = 1 / 4
WARNING_PAUSE = 10.0


class _Task:
    """A call in the background, and what it waits for."""

    def __init__(self, steps: Steps[None], holds: Sequence[Hold] = ()) -> None:
        self.steps = steps
        self.renews = bool(holds)
        # The lock of a single renewal. A batch puts its locks back into the queue itself.
        self.hold = holds[0] if len(holds) == 1 else None
        self.started = now()
        self.wait = Wait(-math.inf)
        self.slow_at = self.started + min((hold.slow for hold in holds), default=0.0)


class Renewer:
    """Renews locks and runs cleanup tasks. Any thread may add to `inbox`; only one at a time may call `step`."""

    def __init__(self, cluster: Cluster) -> None:
        # Holds that are new or have ended, and cleanup tasks.
        self.inbox: deque[Hold | Steps[None]] = deque()
        self._cluster = cluster
        self._holds: set[Hold] = set()
        self._queue: list[tuple[float, int, Hold]] = []
        self._numbers = itertools.count()
        self._tasks: list[_Task] = []
        self._warned = -math.inf
        # After an unexpected exception, a lock may be neither in the queue nor in a task.
        self._needs_rebuild = False

    @property
    def is_idle(self) -> bool:
        """Whether the next `step` would find nothing to do. Any thread may ask."""
        items = [*self.inbox.copy(), *self._holds.copy(), *self._tasks]
        return all(isinstance(item, Hold) and not item.is_active for item in items)

    def step(self, ready: Container[int]) -> Wait | None:
        """Does what can be done now, given the sockets that are ready. Returns None if nothing is left to do.

        If it raises, it may be called again.
        """
        try:
            if self._needs_rebuild:
                self._rebuild_queue()
            return self._step(ready)
        except BaseException:
            self._needs_rebuild = True
            raise

    def _rebuild_queue(self) -> None:
        for task in self._tasks.copy():
            if task.renews:
                self._stop(task)
        self._queue.clear()
        for hold in self._holds:
            self._schedule(hold, pause=_rest(hold))
        self._needs_rebuild = False

    def _step(self, ready: Container[int]) -> Wait | None:
        self._read_inbox()
        moment = now()
        for task in self._tasks.copy():
            if task.wait.end <= moment or any(descriptor in ready for descriptor, _ in task.wait.sockets):
                self._advance(task)
            if task.hold and not task.hold.valid_for() and task in self._tasks:
                self._stop(task)

        self._make_room()
        renewals = [task for task in self._tasks if task.renews]
        room = min(PROMPT_MAX - sum(task.slow_at > moment for task in renewals), UNDER_WAY_MAX - len(renewals))
        while room > 0 and (due := self._take_due()):
            self._tasks.append(due)
            self._advance(due)
            room -= 1

        self._cluster.pool.close_old()
        if not self._holds and not self._tasks:
            self._queue.clear()
            return None
        return Wait(-math.inf) if self._needs_rebuild else self._wait(has_room=room > 0)

    def _read_inbox(self) -> None:
        while self.inbox:
            item = self.inbox[0]
            if not isinstance(item, Hold):
                self._tasks.append(_Task(item))
            elif not item.is_active:
                self._holds.discard(item)
            elif item not in self._holds:
                self._holds.add(item)
                self._schedule(item)
            self.inbox.popleft()  # This comes last, so that an exception drops no item.
        # An ended hold stays in the queue until it is due, which may be in hours.
        if len(self._queue) > 2 * len(self._holds) + 100:
            self._queue = sorted(entry for entry in self._queue if entry[2] in self._holds)

    def _schedule(self, hold: Hold, pause: float = 0.0) -> None:
        due = max(_due(hold), min(now() + pause, hold.deadline))
        heapq.heappush(self._queue, (due, next(self._numbers), hold))

    def _first(self) -> tuple[float, Hold] | None:
        """The head of the queue, and when it is due."""
        while self._queue:
            at, _, hold = self._queue[0]
            if hold.valid_for() and at >= _due(hold):
                return at, hold
            heapq.heappop(self._queue)
            if hold.valid_for():  # The late answer of a batch has renewed it.
                self._schedule(hold)
            else:
                self._holds.discard(hold)
        return None

    def _take_due(self) -> _Task | None:
        """The next request, if one is due."""
        first = self._first()
        if first is None or first[0] > now() + min(EARLY_MAX, first[1].ttl / 100):
            return None
        holds, address = [heapq.heappop(self._queue)[2]], batch.next_address(self._cluster)
        if address is None or holds[0].goes_alone or self._needs_probe(address):
            return _Task(self._renew(holds[0]), holds)
        size = batch.size_of(holds[0])
        while len(holds) < batch.OPERATIONS_MAX and (first := self._first()):
            at, hold = first
            size += batch.size_of(hold)
            if hold.goes_alone or at > now() + hold.ttl * JOINS_EARLY or size > batch.OPERATIONS_BYTES_MAX:
                break
            holds.append(heapq.heappop(self._queue)[2])
        return _Task(self._renew(holds[0]) if len(holds) == 1 else self._renew_together(address, holds), holds)

    def _needs_probe(self, address: Address) -> bool:
        """While all addresses fail, one lock goes alone as a probe. It finds a node that works, or that only batches fail."""
        return self._cluster.is_failing(address) and not any(task.hold for task in self._tasks)

    def _make_room(self) -> None:
        """If all places are taken and a lock waits, the renewals that have been stuck for long go to the back."""
        renewals = [task for task in self._tasks if task.renews]
        if len(renewals) < UNDER_WAY_MAX or not self._queue or self._queue[0][0] > now():
            return
        timeout = min(ANSWER_MAX, self._queue[0][2].ttl / 3)
        for task in renewals[:PROMPT_MAX]:
            if now() > task.started + timeout:
                self._stop(task)

    def _advance(self, task: _Task) -> None:
        try:
            task.wait = next(task.steps)
        except StopIteration:
            self._stop(task)
        except Exception as error:  # noqa: BLE001 - the other locks must go on being renewed
            log.failure("a call in the background has failed", error)
            if task.renews and not task.hold:  # A batch may have failed before it put its locks back.
                self._needs_rebuild = True
            self._stop(task)

    def _stop(self, task: _Task) -> None:
        self._tasks.remove(task)
        task.steps.close()
        if task.hold and task.hold.valid_for():
            self._schedule(task.hold, pause=task.hold.slow if task.hold.trouble else _rest(task.hold))
        elif task.hold:
            self._holds.discard(task.hold)

    def _renew(self, hold: Hold) -> Steps[None]:
        budget = Budget.of(hold.deadline - now())
        hedges_eagerly = sum(task.hold is not None for task in self._tasks) <= EAGER_MAX
        retry = RetryLoop(self._cluster, RENEW, hold.renewal, budget, ttl=hold.ttl, hedges_eagerly=hedges_eagerly)
        hold.trouble = retry.troubles
        try:
            reply = yield from retry.run()
        except Unavailable:
            return  # The lock has expired.
        except Refused as error:
            return self._refused(hold, error)
        if reply.answer.code == "invalid_ttl":
            hold.is_ttl_refused = True
        if reply.answer.status != 200:
            return self._refused(hold, as_error(reply.answer))
        hold.extend(reply)

    def _renew_together(self, address: Address, holds: list[Hold]) -> Steps[None]:
        with closing(batch.Batch(self._cluster, address, holds)) as request:
            try:
                is_open = yield from request.run_until_slow()
            finally:
                # An undecided lock gets its old place back, unless every address has just failed.
                following = batch.next_address(self._cluster)
                is_hopeless = following is not None and self._cluster.is_failing(following)
                for hold in holds:
                    retry = hold.slow * RETRY_PAUSE if is_hopeless and not hold.goes_alone else -math.inf
                    self._schedule(hold, pause=retry if hold.trouble else _rest(hold))
            if is_open:
                self._warn(holds[0])
                yield from request.run_late()

    def _refused(self, hold: Hold, error: Error) -> None:
        if not hold.is_active:  # Its own release may have overtaken the renewal.
            return
        if isinstance(error, NotHolder):
            hold.lose("not_holder", str(error))
        elif isinstance(error, Refused) and error.code == "wrong_cluster":
            hold.lose("wrong_cluster")
        else:
            message = str(error)
            hold.trouble = lambda: message
            self._warn(hold)

    def _warn(self, hold: Hold) -> None:
        """One warning stands for all locks and tries."""
        if hold.trouble and now() >= self._warned + WARNING_PAUSE:
            self._warned = now()
            log.warning("renewals are slow or failing, such as that of %r: %s", hold.name, hold.trouble())

    def _wait(self, *, has_room: bool) -> Wait:
        moment = now()
        until = self._queue[0][0] if self._queue and has_room else math.inf
        for task in self._tasks:
            until = min(until, task.wait.end)
            if task.renews and task.slow_at > moment:
                until = min(until, task.slow_at)
            elif task.hold:
                until = min(until, task.hold.deadline)
                self._warn(task.hold)
        return Wait(until, [socket for task in self._tasks for socket in task.wait.sockets])


def is_urgent(work: Hold | Steps[None]) -> bool:
    """Whether a renewer has to be woken for this item of its inbox. Most locks can wait for the end of its nap."""
    return not isinstance(work, Hold) or _due(work) < now() + NAP_MAX


def _due(hold: Hold) -> float:
    """A renewal is due when a quarter of the TTL is over."""
    return hold.deadline - 0.75 * hold.ttl


def _rest(hold: Hold) -> float:
    """The shortest pause after a renewal that has succeeded."""
    return min(SLOW, hold.ttl / 100)
