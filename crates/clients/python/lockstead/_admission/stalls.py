"""The time in which a program was blocked: it was stopped, or its own work kept its event loop, its hub or the GIL.

That time shows as a timer that is late. The timer has to run where the callers do, so each kind of caller has its own.
"""

import asyncio
import math
import os
import sys
import time
from collections.abc import Callable

from .._platform import greenlets
from .._platform.interrupts import is_from_handler, start_thread
from .._platform.steps import now

# How often the meter checks that the program runs. A check may be late by as much without counting.
TICK = 0.01

# It calls a function at once, and again after each TICK for as long as that returns True.
Ticker = Callable[[Callable[[], bool]], None]


class StallMeter:
    """It measures from `start` on, for as long as `is_needed`. Threads may race in it, which only makes it count less."""

    def __init__(self, ticker: Ticker, is_needed: Callable[[], bool]) -> None:
        self._ticker = ticker
        self._is_needed = is_needed
        self._pid = os.getpid()
        self._is_running = False
        # The sum up to the last check, and when the next one is due. They change together.
        self._state: tuple[float, float | None] = 0.0, None
        # The sum at the first trouble since the last answer, and the longest stall since then.
        self._before_outage = math.inf
        self._longest_stall = 0.0

    @property
    def blocked(self) -> float:
        """The sum so far, in seconds."""
        before, due = self._state
        late = 0.0 if due is None else now() - due
        return before + late if late > TICK else before

    @property
    def excused(self) -> float:
        """The part of the sum that queued callers get back.

        An outage would fail them anyway, so it excuses only its longest stall. A node may have answered during that one.
        """
        return min(self.blocked, self._before_outage + max(self._longest_stall, self._stall))

    def note_trouble(self) -> None:
        """Begins an outage, which lasts until the next answer."""
        if self._before_outage == math.inf:
            self._longest_stall = 0.0
            self._before_outage = self.blocked

    def note_answer(self) -> None:
        self._before_outage = math.inf

    def start(self) -> None:
        if self._is_running:
            return
        try:
            self._is_running = True
            self._ticker(self._check)
        except RuntimeError as error:  # No thread starts at the limit on threads, or at the interpreter's end.
            self._rest()
            if is_from_handler(error):
                raise
        except BaseException:
            self._rest()
            raise

    @property
    def _stall(self) -> float:
        """How late the next check is."""
        _, due = self._state
        return 0.0 if due is None else now() - due

    def _check(self) -> bool:
        self._longest_stall = max(self._longest_stall, self._stall)
        if os.getpid() != self._pid or not self._is_needed():
            self._rest()
            return False
        self._state = self.blocked, now() + TICK
        return True

    def _rest(self) -> None:
        self._state = self.blocked, None
        self._is_running = False


def tick_in_loop(check: Callable[[], bool]) -> None:
    if check():
        asyncio.get_running_loop().call_later(TICK, tick_in_loop, check)


def tick_in_hub(check: Callable[[], bool]) -> None:
    """The client's own background thread has no hub, and needs no meter."""
    if (library := greenlets.library()) and check():
        spawn = getattr(sys.modules[library], "spawn_later" if library == "gevent" else "spawn_after")
        spawn(TICK, tick_in_hub, check)


def tick_in_thread(check: Callable[[], bool]) -> None:
    def tick() -> None:
        sleep = greenlets.original(time, "sleep")
        while True:
            try:
                if not check():
                    return
            except MemoryError:  # Without this thread, all later time would count as blocked.
                pass
            sleep(TICK)

    start_thread("lockstead-lag", tick)
