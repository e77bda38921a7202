"""The thread that runs a client's renewer. It exists only while there is something to do."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress

from ._cluster import Cluster
from ._hold import Hold
from ._interrupts import start_thread
from ._renewer import Renewer
from ._steps import Interest, Steps, ready


class RenewerThread:
    """The background work of one client in one process."""

    def __init__(self, cluster: Cluster) -> None:
        self._renewer = Renewer(cluster)
        # Held by the thread. Nobody ever waits for it.
        self._running = threading.Lock()
        self._bell: _Bell | None = None
        self._ident: int | None = None

    @property
    def is_current(self) -> bool:
        return self._ident == threading.get_ident()

    def renew(self, hold: Hold) -> None:
        """Renews a lock until it is lost or given up."""
        hold.watchers.add(lambda: self._tell(hold))
        self.add(hold)

    def add(self, work: Hold | Steps[None]) -> None:
        """Raises `RuntimeError` if no thread can be started."""
        self._tell(work)
        if not self._running.locked():
            start_thread("lockstead-renewer", self._run)

    def _tell(self, work: Hold | Steps[None]) -> None:
        self._renewer.inbox.append(work)
        if bell := self._bell:
            bell.ring()

    def _run(self) -> None:
        # The inbox is read again after each release: `add` starts no thread if it comes just before that.
        while self._renewer.inbox and self._running.acquire(blocking=False):
            try:
                self._ident = threading.get_ident()
                self._work()
            finally:
                self._ident = None
                self._running.release()

    def _work(self) -> None:
        found: set[int] = set()
        while True:
            if self._bell is None:
                with suppress(OSError):  # Without a free descriptor the inbox is still read after each nap.
                    self._bell = _Bell()
            wait = self._renewer.step(found)
            if wait is None:
                return
            bell = self._bell
            found = ready([*wait.sockets, bell.interest] if bell else wait.sockets, wait.nap)
            if bell and bell.interest.descriptor in found:
                bell.clear()


class _Bell:
    """Wakes a thread that waits for sockets. It lasts as long as its client, because any thread may ring it."""

    _ends: tuple[socket.socket, ...] = ()

    def __init__(self) -> None:
        self._ends = socket.socketpair()
        for end in self._ends:
            end.setblocking(False)
        self.interest = Interest(self._ends[0].fileno(), writes=False)

    def ring(self) -> None:
        with suppress(BlockingIOError):
            self._ends[1].send(b"\0")

    def clear(self) -> None:
        with suppress(BlockingIOError):
            self._ends[0].recv(4096)

    def __del__(self) -> None:
        for end in self._ends:
            end.close()
