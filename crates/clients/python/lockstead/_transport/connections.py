"""Connections that never block, and the pool that keeps them open between requests."""

import _socket
import errno
import math
import os
import socket
import ssl
import weakref
from collections import deque
from collections.abc import Generator
from contextlib import closing, suppress
from typing import Any

from .._address import Address
from .._platform.forks import stop_in_child
from .._platform.interrupts import is_from_handler
from .._platform.steps import Interest, now, ready
from .dns import HostNames

# Work on one connection. It yields the socket to wait for, or None while a name is looked up.
type Progress[T] = Generator[Interest | None, None, T]

IDLE_MAX = 30.0
IDLE_PER_ADDRESS_MAX = 64
READ_BYTES_MAX = 1 << 16
# How many of a process's last file descriptors the waiters of a busy client spare, and how many its other acquires.
SPARED_BY_WAITERS = 32
SPARED_BY_ACQUIRES = 8
# Up to how many idle connections one of these is kept.
SPARED_IDLE_MAX = 4


class Connection:
    """A socket of the process that opened it.

    gevent and eventlet replace the sockets of `socket` and `ssl` with ones that belong to one thread. So this uses the
    socket of `_socket`, and does TLS in memory.
    """

    def __init__(self, family: int) -> None:
        self.socket = _socket.socket(family, socket.SOCK_STREAM)
        self.is_idle = False
        self.idle_since = 0.0
        self._pid = os.getpid()
        self._tls: _Tls | None = None
        _open.add(self)

    def is_among_last(self, descriptors: int) -> bool:
        """A new descriptor always has the lowest number that is free. Windows has no such limit."""
        limit = os.sysconf("SC_OPEN_MAX") if hasattr(os, "sysconf") else -1
        return limit > 0 and self.socket.fileno() >= limit - min(descriptors, limit // 4)

    def connect(self, target: Any) -> Progress[None]:
        self.socket.setblocking(False)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(BlockingIOError):
            self.socket.connect(target)
        writable = Interest(self.socket.fileno(), writes=True)
        while not ready([writable]):
            yield writable
        if code := self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))

    def start_tls(self, context: ssl.SSLContext, host: str) -> Progress[None]:
        self._tls = tls = _Tls(context, host)
        while not tls.shake_hands():
            yield from self._send_raw(tls.outgoing.read())
            while (data := self._receive_raw()) is None:
                yield Interest(self.socket.fileno(), writes=False)
            if not data:
                raise ConnectionError("the connection was closed during the TLS handshake")
            tls.incoming.write(data)
        yield from self._send_raw(tls.outgoing.read())

    def send(self, data: bytes) -> Progress[None]:
        return self._send_raw(self._tls.encrypt(data) if self._tls else data)

    def receive(self) -> bytes | None:
        """The next bytes: none if the other end has closed, and None if there are none yet."""
        if self._tls is None:
            return self._receive_raw()
        while (plain := self._tls.decrypt()) is None:
            if not (data := self._receive_raw()):
                return data
            self._tls.incoming.write(data)
        return plain

    def close(self) -> None:
        """The node sees this even if a child has a copy of the socket. But a child leaves its parent's one open."""
        _open.discard(self)
        try:
            self.shut_down()
        finally:
            self.socket.close()

    def shut_down(self) -> None:
        """Ends the connection but keeps its descriptor, which another thread may be waiting for."""
        try:
            if self._pid == os.getpid():
                self.socket.shutdown(socket.SHUT_RDWR)
        except OSError as error:
            if is_from_handler(error):
                raise

    def leave_to_parent(self) -> None:
        """Closes a forked child's copy of the socket.

        The child's event loop or hub may still watch the descriptor of a request, and would take the next file with
        that number for it. So a socket that leads nowhere keeps the number, for as long as the child lives.
        """
        if self.is_idle:
            return self.close()
        _open.discard(self)
        descriptor = self.socket.detach()
        # Without a free descriptor the copy stays open, but nothing uses it.
        with suppress(OSError), closing(_socket.socket(socket.AF_UNIX)) as nowhere:
            os.dup2(nowhere.fileno(), descriptor, inheritable=False)

    def _send_raw(self, data: bytes) -> Progress[None]:
        while data:
            with suppress(BlockingIOError):
                data = data[self.socket.send(data) :]
            if data:
                yield Interest(self.socket.fileno(), writes=True)

    def _receive_raw(self) -> bytes | None:
        try:
            return self.socket.recv(READ_BYTES_MAX)
        except BlockingIOError:
            return None


class _Tls:
    """The TLS state of a connection. What the socket receives goes into `incoming`, and `outgoing` is to be sent."""

    def __init__(self, context: ssl.SSLContext, host: str) -> None:
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._state = context.wrap_bio(self.incoming, self.outgoing, server_hostname=host)

    def shake_hands(self) -> bool:
        """Returns whether the handshake is complete."""
        try:
            self._state.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    def encrypt(self, data: bytes) -> bytes:
        while data:
            data = data[self._state.write(data) :]
        return self.outgoing.read()

    def decrypt(self) -> bytes | None:
        """As `Connection.receive`."""
        try:
            return self._state.read(READ_BYTES_MAX)
        except ssl.SSLWantReadError:
            return None
        except ssl.SSLZeroReturnError:
            return b""


class Pool:
    """The idle connections of one client in one process.

    A request that `spares` the last file descriptors of the process leaves them to renewals, releases and the program.
    A waiter also leaves one idle connection, in case the program needs them all.
    """

    def __init__(self, tls: ssl.SSLContext | None, names: HostNames) -> None:
        self.names = names
        # When a waiter borrowed a connection that it has not given back yet: see `RetryLoop._may_borrow`.
        self.borrowed_at = -math.inf
        self._tls = tls
        self._pid = os.getpid()
        self._idle: dict[Address, deque[Connection]] = {}
        # The IP address at which each name's latest connection was begun and has not succeeded.
        self._unproven: dict[Address, Any] = {}
        weakref.finalize(self, _close_idle, self._idle, 0.0)

    def take(self, address: Address, *, spares: int) -> Connection | None:
        """An idle connection that still looks open."""
        _close_idle(self._idle, IDLE_MAX)
        while True:
            try:
                idle = self._idle[address]
                if spares == SPARED_BY_WAITERS and (len(idle) == 1 or idle[-1].is_among_last(spares)):
                    return None
                connection = idle.pop()
            except LookupError:
                return None
            connection.is_idle = False
            descriptor = connection.socket.fileno()
            if descriptor >= 0 and not ready([Interest(descriptor, writes=False)]):
                return connection
            connection.close()

    def put(self, address: Address, connection: Connection) -> None:
        idle = self._idle.setdefault(address, deque())
        is_needed_elsewhere = len(idle) >= SPARED_IDLE_MAX and connection.is_among_last(SPARED_BY_WAITERS)
        if len(idle) >= IDLE_PER_ADDRESS_MAX or is_needed_elsewhere:
            connection.close()
        else:
            connection.is_idle = True
            connection.idle_since = now()
            idle.append(connection)

    def close_old(self) -> None:
        _close_idle(self._idle, IDLE_MAX)

    def close_older(self, address: Address, age: float) -> None:
        _close_idle({address: self._idle.get(address, deque())}, age)

    def open(self, address: Address, *, spares: int = 0) -> Progress[Connection]:
        """A new connection. If a name has several IP addresses, one that was silent last time is tried last."""
        targets = yield from self.names.resolve(address)
        found = [target for _, target in targets]
        unproven = self._unproven.get(address)
        first = found.index(unproven) + 1 if unproven in found else 0
        targets = targets[first:] + targets[:first]
        while True:
            family, target = targets.pop(0)
            self._unproven[address] = target
            connection, is_connected = None, False
            try:
                connection = Connection(family)
                stop_in_child(self._pid)
                if spares and connection.is_among_last(spares):
                    raise OSError(errno.EMFILE, "too many open files for another acquire: raise `ulimit -n`")
                yield from connection.connect(target)
                is_connected = True
                self._unproven.pop(address, None)
                if self._tls:
                    yield from connection.start_tls(self._tls, address.host)
                return connection
            except BaseException as error:
                if connection:
                    connection.close()
                if is_connected or not targets or not isinstance(error, OSError) or is_from_handler(error):
                    raise


def _close_idle(idle: dict[Address, deque[Connection]], age: float) -> None:
    since = now() - age
    for connections in list(idle.values()):
        with suppress(IndexError):  # Another thread may take the last one at any moment.
            while connections and connections[0].idle_since <= since:
                connections.popleft().close()


def _close_in_child() -> None:
    """Otherwise a child would keep its parent in the queue of a lock, even after the parent's death."""
    for connection in list(_open):
        connection.leave_to_parent()


_open: weakref.WeakSet[Connection] = weakref.WeakSet()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_in_child)
