"""A wake-up call that any thread or signal handler may make, to a thread or greenlet that waits for sockets."""

import _socket
import os
import socket
from collections.abc import Callable
from contextlib import suppress

from .steps import Interest


class Waker:
    """Its `interest` is ready from `wake` until `clear`. It stays open for as long as anybody could call `wake`.

    A forked child leaves its descriptors alone: they lead to the parent, or the child has reused their numbers.
    """

    _ends: tuple[_socket.socket, ...] = ()

    def __init__(self) -> None:
        self._pid = os.getpid()
        # Nobody patches `_socket`, but on Windows it has no pairs.
        self._ends = getattr(_socket, "socketpair", socket.socketpair)()
        for end in self._ends:
            end.setblocking(False)
        self.interest = Interest(self._ends[0].fileno(), writes=False)

    def wake(self) -> None:
        if os.getpid() == self._pid:
            with suppress(BlockingIOError):
                self._ends[1].send(b"\0")

    def clear(self) -> None:
        with suppress(BlockingIOError):
            self._ends[0].recv(4096)

    def __del__(self, getpid: Callable[[], int] = os.getpid) -> None:
        """The default keeps the function at hand while the interpreter shuts down."""
        for end in self._ends:
            if getpid() == self._pid:
                end.close()
            else:
                end.detach()
