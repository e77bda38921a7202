"""The renewals of many locks: a queue in the order in which they are due, and a bounded number under way."""

from __future__ import annotations

import heapq
import itertools
import math
from collections import deque
from collections.abc import Container

from ._answers import RENEW, as_error
from ._ask import ANSWER_MAX, SLOW, Ask, Budget
from ._cluster import Cluster
from ._hold import Hold, deadline_of
from ._steps import Steps, Wait, log, now
from .errors import Error, NotHolder, Refused, Unavailable

# Renewals under way. Those that are slow count only for the second limit, so that they don't hold up the others.
PROMPT_MAX = 32
UNDER_WAY_MAX = 64
# A renewal may start this much early, together with others. That saves waking up for each.
EARLY_MAX = 0.05
WARNING_PAUSE = 10.0


class _Job:
    """A call in the background, and what it waits for."""

    def __init__(self, steps: Steps[None], hold: Hold | None = None) -> None:
        self.steps = steps
        self.hold = hold
        self.started = now()
        self.wait = Wait(-math.inf)
        self.slow_at = self.started + (min(SLOW, hold.ttl / 8) if hold else 0.0)


class Renewer:
    """Renews locks and runs chores. Any thread may add to `inbox`; only one at a time may call `step`."""

    def __init__(self, cluster: Cluster) -> None:
        # Holds that are new or have ended, and chores.
        self.inbox: deque[Hold | Steps[None]] = deque()
        self._cluster = cluster
        self._holds: set[Hold] = set()
        self._queue: list[tuple[float, int, Hold]] = []
        self._numbers = itertools.count()
        self._jobs: list[_Job] = []
        self._warned = -math.inf

    def step(self, ready: Container[int]) -> Wait | None:
        """Does what can be done now, given the sockets that are ready. Returns None if nothing is left to do."""
        self._read_inbox()
        moment = now()
        for job in self._jobs.copy():
            if job.wait.until <= moment or any(descriptor in ready for descriptor, _ in job.wait.sockets):
                self._advance(job)
            if job.hold and not job.hold.valid_for() and job in self._jobs:
                self._stop(job)

        self._make_room()
        renewals = [job for job in self._jobs if job.hold]
        room = min(PROMPT_MAX - sum(job.slow_at > moment for job in renewals), UNDER_WAY_MAX - len(renewals))
        for hold in self._take_due(room):
            self._jobs.append(_Job(self._renew(hold), hold))
            self._advance(self._jobs[-1])
            room -= 1

        self._cluster.pool.close_old()
        if not self._holds and not self._jobs:
            self._queue.clear()
            return None
        return self._wait(has_room=room > 0)

    def _read_inbox(self) -> None:
        while self.inbox:
            item = self.inbox.popleft()
            if not isinstance(item, Hold):
                self._jobs.append(_Job(item))
            elif not item.is_active:
                self._holds.discard(item)
            elif item not in self._holds:
                self._holds.add(item)
                self._schedule(item)
        # An ended hold stays in the queue until it is due, which may be in hours.
        if len(self._queue) > 2 * len(self._holds) + 100:
            self._queue = sorted(entry for entry in self._queue if entry[2] in self._holds)

    def _schedule(self, hold: Hold, pause: float = 0.0) -> None:
        """A renewal is due when a quarter of the TTL is over."""
        due = max(hold.deadline - 0.75 * hold.ttl, min(now() + pause, hold.deadline))
        heapq.heappush(self._queue, (due, next(self._numbers), hold))

    def _take_due(self, count_max: int) -> list[Hold]:
        due: list[Hold] = []
        while self._queue and len(due) < count_max:
            at, _, hold = self._queue[0]
            if at > now() + min(EARLY_MAX, hold.ttl / 100):
                break
            heapq.heappop(self._queue)
            if hold.valid_for():
                due.append(hold)
            else:
                self._holds.discard(hold)
        return due

    def _make_room(self) -> None:
        """If all places are taken and a lock waits, the renewals that have been stuck for long go to the back."""
        renewals = [job for job in self._jobs if job.hold]
        if len(renewals) < UNDER_WAY_MAX or not self._queue or self._queue[0][0] > now():
            return
        patience = min(ANSWER_MAX, self._queue[0][2].ttl / 3)
        for job in renewals[:PROMPT_MAX]:
            if now() > job.started + patience:
                self._stop(job)

    def _advance(self, job: _Job) -> None:
        try:
            job.wait = next(job.steps)
        except StopIteration:
            self._stop(job)
        except Exception:  # noqa: BLE001 - the other locks must go on being renewed
            log.exception("a call in the background has failed")
            self._stop(job)

    def _stop(self, job: _Job) -> None:
        self._jobs.remove(job)
        job.steps.close()
        if job.hold and job.hold.valid_for():
            self._schedule(job.hold, pause=min(SLOW, job.hold.ttl / (8 if job.hold.trouble else 100)))
        elif job.hold:
            self._holds.discard(job.hold)

    def _renew(self, hold: Hold) -> Steps[None]:
        budget = Budget.of(hold.deadline - now())
        ask = Ask(self._cluster, RENEW, {"name": hold.name, "token": hold.token}, budget, ttl=hold.ttl)
        hold.trouble = ask.troubles
        try:
            reply = yield from ask.run()
        except Unavailable:
            return  # The lock has expired.
        except Refused as error:
            return self._refused(hold, error)
        if reply.answer.status != 200:
            return self._refused(hold, as_error(reply.answer))
        hold.deadline = max(hold.deadline, deadline_of(reply))
        hold.trouble = None

    def _refused(self, hold: Hold, error: Error) -> None:
        if not hold.is_active:  # Its own release may have overtaken the renewal.
            return
        if isinstance(error, NotHolder):
            hold.lose("not_holder")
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
        for job in self._jobs:
            until = min(until, job.wait.until)
            if job.hold and job.slow_at > moment:
                until = min(until, job.slow_at)
            elif job.hold:
                until = min(until, job.hold.deadline)
                self._warn(job.hold)
        return Wait(until, [socket for job in self._jobs for socket in job.wait.sockets])
