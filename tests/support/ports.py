"""Ports of loopback that no other test takes, in this process or another one.

The port of a killed node looks free. So each process reserves blocks of ports, by holding the UDP port of a block's first
one. The Rust tests reserve the same blocks in the same way: see `ports.rs` in lockstead-chaos.
"""

import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

LOOPBACK = "127.0.0.1"
# These are below the ports of outgoing connections, so none of those can sit on the port of a node that starts again.
# The lowest are left to the recorded clusters of earlier releases, whose ports are fixed.
BLOCKS = range(20_000, 31_000, 250)


def reserved_ports() -> Iterator[int]:
    with ExitStack() as reservations:
        for first in reversed(BLOCKS):
            try:
                reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((LOOPBACK, first))
            except OSError:
                continue
            yield from range(first, first + BLOCKS.step)


_ports = reserved_ports()
_giving = threading.Lock()


def free_port() -> int:
    """A port of loopback on which nobody listens. None is given twice, so nobody will."""
    with _giving:
        for port in _ports:
            with socket.socket() as tried:
                # A process that another thread forks now keeps this socket until it executes its program. With this
                # option, the socket is not in the way of a listener meanwhile.
                tried.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                try:
                    tried.bind((LOOPBACK, port))
                except OSError:
                    continue
                return port
    raise OSError(f"all ports from {BLOCKS.start} to {BLOCKS.stop} are taken")


@contextmanager
def separate_ports() -> Iterator[None]:
    """For the time in another network namespace. A reservation counts only in the namespace where it was made."""
    global _ports
    outer = _ports
    _ports = reserved_ports()
    try:
        yield
    finally:
        _ports.close()
        _ports = outer
