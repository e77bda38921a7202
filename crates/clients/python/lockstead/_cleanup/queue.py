"""The releases and cancels that go on without their caller. They run in the renewer's thread, also for asyncio.

That thread is a daemon. So a chore outlives an event loop, and doesn't delay the program's exit.
"""

import sys
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from .._platform import log
from .._platform.steps import Steps, Wait, now
from .._renewer.thread import RenewerThread
from .._retry.loop import SLOW, Budget
from ..errors import Error, Unavailable

# How long an interrupted call waits for its cleaning up, before it leaves that to the background.
CLEAN_UP_MAX = 1.0
CLEAN_UP_POLL = 0.002
QUEUED_MAX = 10_000
UNDER_WAY_MAX = 8
# How long a chore is tried before it makes room for the next one.
TURN = 30.0
# Far above the usual TTL, because no lock expires during an outage.
AGE_MAX = 3600.0


class _Queued(NamedTuple):
    attempt: Callable[[Budget], Steps[object]]
    since: float


class Chores:
    """Those of one client in one process. A chore that is dropped leaves its lock to expire."""

    def __init__(self, thread: RenewerThread) -> None:
        self._thread = thread
        self._queue: deque[_Queued] = deque()
        # Only the thread uses this.
        self._under_way = 0

    def run(self, chore: Callable[[], Steps[None]], within: float = CLEAN_UP_MAX) -> Steps[None]:
        """Runs a chore where nothing interrupts it, and waits a moment for it, because the program may exit next."""
        done: list[bool] = []

        def steps() -> Steps[None]:
            try:
                yield from quietly(chore())
            finally:
                done.append(True)

        started = now()
        end = started + within
        try:
            self._start(steps())
        except RuntimeError:
            for wait in steps():
                if now() > end:
                    return
                yield wait
        while not done and now() < end and not self._thread.is_current:
            yield Wait(min(end, now() + max(CLEAN_UP_POLL, (now() - started) / 10)))

    def repeat(self, attempt: Callable[[Budget], Steps[object]]) -> None:
        """Calls `attempt` in the background, and again for as long as it raises `Unavailable`."""
        if len(self._queue) < QUEUED_MAX:
            self._queue.append(_Queued(attempt, now()))
            with suppress(RuntimeError):
                self._start(self._work())

    def _start(self, steps: Steps[None]) -> None:
        if sys.is_finalizing():
            raise RuntimeError("threads no longer run")
        self._thread.add(steps)

    def _work(self) -> Steps[None]:
        if self._under_way >= UNDER_WAY_MAX:
            return
        self._under_way += 1
        try:
            while self._queue:
                yield from quietly(self._take_turn(self._queue.popleft()))
        finally:
            self._under_way -= 1

    def _take_turn(self, chore: _Queued) -> Steps[None]:
        if now() > chore.since + AGE_MAX:
            return
        try:
            yield from chore.attempt(Budget.of(TURN))
        except Unavailable:
            yield Wait(now() + SLOW)  # Some attempts fail at once, as after a certificate that is not trusted.
            self._queue.append(chore)


def quietly(chore: Steps[None]) -> Steps[None]:
    try:
        yield from chore
    except Error as error:
        log.debug("cleaning up after a call has failed: %s", error)
