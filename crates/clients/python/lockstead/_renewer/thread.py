"""The thread that runs a client's renewer. It exists only while there is something to do, or soon will be."""

import _thread
import math
import os
import time
import weakref
from contextlib import suppress

from .._cluster import Cluster
from .._platform import greenlets, log
from .._platform.interrupts import start_thread
from .._platform.steps import Steps, Wait, now, ready
from .._platform.waker import Waker
from .hold import Hold
from .renewer import Renewer, is_urgent

# The pause after an unexpected exception, such as a `MemoryError`.
FAILURE_PAUSE = 0.1
# If a lock follows another within this time, the thread stays as long for the next. A new one costs as much as a lock.
LINGER = 1.0
# This long after its last lock, an idle thread has ended by itself, and its ID may be that of another.
END_MAX = 3 * LINGER
END_POLL = 0.0002


class RenewerThread:
    """The background work of one client in one process."""

    def __init__(self, cluster: Cluster) -> None:
        self._renewer = Renewer(cluster)
        # Held by the thread. Nobody ever waits for it.
        self._running = greenlets.original(_thread, "allocate_lock")()
        self._sleep = greenlets.original(time, "sleep")
        self._waker: Waker | None = None
        self._mark: object = None
        self._pid = os.getpid()
        self._native_id = 0
        self._told_at = self._stays_until = -math.inf
        _threads.add(self)

    @property
    def is_current(self) -> bool:
        return self._mark is greenlets.thread_mark()

    def renew(self, hold: Hold) -> None:
        """Renews a lock until it is lost or given up."""
        self._stays_until = now() + LINGER if now() < self._told_at + LINGER else -math.inf
        hold.watchers.add(lambda: self._tell(hold))
        self.add(hold)

    def add(self, work: Hold | Steps[None]) -> None:
        """Raises `RuntimeError` if no thread can be started."""
        self._tell(work)
        if not self._running.locked():
            # An idle `Thread` would hold up a program that joins all threads, and would fail after a patch by gevent.
            start_thread(None, log.relayed(self._run))

    def dismiss(self) -> None:
        """Ends the thread if it is idle, and waits until the kernel no longer counts it, or until new work comes."""
        self._stays_until = -math.inf
        if os.getpid() != self._pid or _thread.get_native_id() == self._native_id:
            return
        told_at = self._told_at
        while self._told_at == told_at and now() < told_at + END_MAX and self._renewer.is_idle and self._is_alive():
            self._wake()
            self._sleep(END_POLL)

    def _is_alive(self) -> bool:
        return self._running.locked() or os.path.exists(f"/proc/self/task/{self._native_id}")

    def _tell(self, work: Hold | Steps[None]) -> None:
        self._renewer.inbox.append(work)
        self._told_at = now()
        if is_urgent(work) or now() >= self._stays_until:
            self._wake()

    def _wake(self) -> None:
        if waker := self._waker:
            waker.wake()

    def _run(self) -> None:
        # The inbox is read again after each release: `add` starts no thread if it comes just before that.
        while self._renewer.inbox and self._running.acquire(blocking=False):
            try:
                self._work_despite_failures()
            finally:
                self._mark = None
                self._running.release()

    def _work_despite_failures(self) -> None:
        """The `except` clause must not need memory. So the next round logs the failure, inside the `try`."""
        failure: BaseException | None = None
        is_logged = False
        while True:
            try:
                self._mark = greenlets.thread_mark()
                self._native_id = _thread.get_native_id()
                if failure is not None and not is_logged:
                    is_logged = True  # Only once, because the log itself may be what fails.
                    log.failure("renewals were interrupted, and are tried again", failure)
                return self._work()
            except BaseException as error:  # noqa: BLE001 - all locks depend on this thread
                failure = error
                self._sleep(FAILURE_PAUSE)

    def _work(self) -> None:
        found: set[int] = set()
        while True:
            if self._waker is None:
                with suppress(OSError):  # Without a free descriptor the inbox is still read after each nap.
                    self._waker = Waker()
            wait = self._renewer.step(found)
            if wait is None and now() >= self._stays_until:
                return
            wait = wait or Wait(self._stays_until)
            waker = self._waker
            found = ready([*wait.sockets, waker.interest] if waker else wait.sockets, wait.nap)
            if waker and waker.interest.descriptor in found:
                waker.clear()


def _dismiss_all() -> None:
    """Python warns if a process forks while it has several threads."""
    for thread in list(_threads):
        thread.dismiss()


_threads: weakref.WeakSet[RenewerThread] = weakref.WeakSet()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_dismiss_all)
