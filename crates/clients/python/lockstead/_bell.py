"""A wake-up call that any thread or signal handler may make, to a thread or greenlet that waits for sockets."""

from __future__ import annotations

import _socket
import socket
from contextlib import suppress

from ._steps import Interest


class Bell:
    """Its `interest` is ready from `ring` until `clear`. It stays open for as long as anybody could ring it."""

    _ends: tuple[_socket.socket, ...] = ()

    def __init__(self) -> None:
        # Nobody patches `_socket`, but on Windows it has no pairs.
        self._ends = getattr(_socket, "socketpair", socket.socketpair)()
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
