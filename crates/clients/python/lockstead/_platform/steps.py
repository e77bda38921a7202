"""Calls as generators, so that one implementation serves threads and event loops.

A call never blocks. It yields a `Wait`, and is resumed when one of those sockets is ready or the time has come. It may
also be resumed earlier. `run` does the waiting for a thread, and `event_loop.run` for asyncio.

A signal handler may call the client while the code that it interrupted is in the client too. So this package has no
mutex to wait for: threads share only what one operation on a dict, a set, a list or a deque can change.
"""

import _thread
import math
import os
import select
import sys
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from typing import NamedTuple, cast

from . import greenlets
from .forks import stop_in_child

# The longest sleep: timers stand still while the machine is suspended, and TTLs don't.
NAP_MAX = 1.0
# That of a call that will be woken. Thousands may be queued, and so many threads would fight for the GIL every second.
WAKEUP_NAP_MAX = 10.0
# A sleep before a deadline takes only this share of the time left, because NTP may slow timers down.
NAP_SHARE = 0.9


class Interest(NamedTuple):
    """A socket to wait for."""

    descriptor: int
    writes: bool


class Wakeup:
    """A signal from one call to another, given once. Unlike a `Waker` it needs no descriptor, so thousands can wait."""

    def __init__(self) -> None:
        self.is_woken = False
        # Whoever does the waiting sets this first, and looks at `is_woken` after that.
        self.listener: Callable[[], object] | None = None

    def wake(self) -> None:
        self.is_woken = True
        listener, self.listener = self.listener, None
        if listener:
            listener()


class Wait(NamedTuple):
    """A pause that ends at a time of `now`, or when one of the sockets is ready. A `wakeup` takes their place."""

    until: float
    sockets: Sequence[Interest] = ()
    wakeup: Wakeup | None = None

    @property
    def end(self) -> float:
        return -math.inf if self.wakeup and self.wakeup.is_woken else self.until

    @property
    def nap(self) -> float:
        return min(max(0.0, self.end - now()), WAKEUP_NAP_MAX if self.wakeup else NAP_MAX)


type Steps[T] = Generator[Wait, None, T]


# How far `now` is ahead of each of Linux's two clocks. These offsets only grow.
_boot_offset = 0.0
_raw_offset = 0.0


def now() -> float:
    """Seconds on a clock that never goes back, and that counts while the machine is suspended.

    On Linux, NTP may slow CLOCK_BOOTTIME by 1/12. The raw clock is CLOCK_MONOTONIC_RAW, which has the hardware's speed,
    plus the time for which the machine was suspended. This clock follows whichever of the two is faster at the moment,
    and the offset of the other one catches up. Its times mean nothing to another process.
    """
    global _boot_offset, _raw_offset
    if sys.platform == "linux":
        # Each offset comes from a reading that is later than the time it catches up with. Otherwise a pause between two
        # readings, as for another thread, would count twice. That is the reason for the last reading.
        boot = time.clock_gettime(time.CLOCK_BOOTTIME)
        suspended = boot - time.clock_gettime(time.CLOCK_MONOTONIC)
        raw = time.clock_gettime(time.CLOCK_MONOTONIC_RAW) + suspended
        if (offset := boot + _boot_offset - raw) > _raw_offset:
            _raw_offset = offset
        moment = raw + _raw_offset
        if (offset := moment - time.clock_gettime(time.CLOCK_BOOTTIME)) > _boot_offset:
            _boot_offset = offset
        return moment
    if sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


def run[T](call: Steps[T]) -> T:
    """Runs a call to its end in this thread or greenlet. In a forked child it raises `Unavailable`."""
    pid = os.getpid()
    try:
        while True:
            wait = next(call)
            stop_in_child(pid)  # A signal handler may fork in the middle of a step.
            pause(wait)
            stop_in_child(pid)
    except StopIteration as end:
        stop_in_child(pid)
        return cast(T, end.value)
    finally:
        call.close()


def checked[T](call: Steps[T], check: Callable[[], None]) -> Steps[T]:
    """The call, with `check` before each nap. It interrupts the call by raising."""
    try:
        while True:
            wait = next(call)
            check()
            yield wait._replace(until=min(wait.until, now() + NAP_MAX)) if wait.wakeup else wait
    except StopIteration as end:
        return cast(T, end.value)
    finally:
        call.close()


def pause(wait: Wait) -> None:
    """Blocks this thread for one nap, or under gevent and eventlet only this greenlet."""
    library = greenlets.library()
    if wait.wakeup:
        sleep, wait.wakeup.listener = greenlets.sleeper(library) if library else _sleeper()
        sleep(wait.nap)
    elif library:
        greenlets.wait(library, wait.sockets, wait.nap)
    else:
        ready(wait.sockets, wait.nap)


def _sleeper() -> tuple[Callable[[float], object], Callable[[], None]]:
    """A function that sleeps, and one with which any thread or signal handler can end that sleep."""
    asleep = greenlets.original(_thread, "allocate_lock")()
    asleep.acquire()

    def wake() -> None:
        with suppress(RuntimeError):  # Two threads may call this at once.
            asleep.release()

    return lambda seconds: asleep.acquire(timeout=seconds), wake


def ready(sockets: Sequence[Interest], timeout: float = 0.0) -> set[int]:
    """The descriptors that are ready, or become so within `timeout` seconds. It never switches to another greenlet."""
    if not sockets:
        if timeout:
            greenlets.original(time, "sleep")(timeout)
        return set()
    if hasattr(select, "POLLIN"):  # `select` fails for descriptors above 1023.
        poll = greenlets.original(select, "poll")()
        for descriptor, writes in sockets:
            poll.register(descriptor, select.POLLOUT if writes else select.POLLIN)
        return {descriptor for descriptor, _ in poll.poll(math.ceil(timeout * 1000))}
    reading = [descriptor for descriptor, writes in sockets if not writes]
    writing = [descriptor for descriptor, writes in sockets if writes]
    found = greenlets.original(select, "select")(reading, writing, writing, timeout)
    return {descriptor for descriptors in found for descriptor in descriptors}
