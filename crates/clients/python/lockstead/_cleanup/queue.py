"""The queue of releases and cancels that go on without their caller.

These tasks run in the renewer's thread, also for asyncio. That thread is a daemon. So a task outlives an event loop,
and doesn't delay the program's exit.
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
# How long a task is tried before it makes room for the next one.
TURN = 30.0
# Far above the usual TTL, because no lock expires during an outage.
AGE_MAX = 3600.0


class CleanupTask(NamedTuple):
    """A release or a cancel that is repeated until a node answers."""

    attempt: Callable[[Budget], Steps[object]]
    since: float


class CleanupQueue:
    """The cleanup tasks of one client in one process. A task that is dropped leaves its lock to expire."""

    def __init__(self, thread: RenewerThread) -> None:
        self._thread = thread
        self._queue: deque[CleanupTask] = deque()
        # Only the thread uses this.
        self._under_way = 0

    def run(self, task: Callable[[], Steps[None]], within: float = CLEAN_UP_MAX) -> Steps[None]:
        """Runs a task where nothing interrupts it, and waits a moment for it, because the program may exit next."""
        done: list[bool] = []

        def steps() -> Steps[None]:
            try:
                yield from quietly(task())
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
            self._queue.append(CleanupTask(attempt, now()))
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

    def _take_turn(self, task: CleanupTask) -> Steps[None]:
        if now() > task.since + AGE_MAX:
            return
        try:
            yield from task.attempt(Budget.of(TURN))
        except Unavailable:
            yield Wait(now() + SLOW)  # Some attempts fail at once, as after a certificate that is not trusted.
            self._queue.append(task)


def quietly(task: Steps[None]) -> Steps[None]:
    try:
        yield from task
    except Error as error:
        log.debug("cleaning up after a call has failed: %s", error)
