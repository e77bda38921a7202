"""One request for an event stream, on a connection of its own."""

import math
import re
from contextlib import closing
from typing import cast

from .._address import Address
from .._platform.steps import Interest, Steps, Wait, now
from .._protocol.outcomes import Failure, Fault, Response
from .._retry.loop import LOOKUP_POLL
from .._transport.connections import Connection, Pool, Progress
from .._transport.exchange import failure_of
from .._transport.http import Reader

# A node shows life every 5 s.
SILENCE_MAX = 15.0
CHUNK_HEAD = re.compile(rb"(?:\r?\n)?([0-9a-fA-F]{1,16})(?:[ \t;][^\n]*)?\r?\n")
CHUNK_HEAD_BYTES_MAX = 1024


class Stream:
    """Call `open`, then `read` again and again, and `close` in any case. Pass their exceptions to `failure`."""

    def __init__(self) -> None:
        self._connection: Connection | None = None
        self._is_sent = False
        self._reader = Reader()
        self._chunks: _Chunks | None = None
        self._unread = b""

    def open(self, pool: Pool, address: Address, request: bytes, timeout: float) -> Steps[Response | Failure | None]:
        """None if a node's stream has begun, or else what came instead."""
        return _within(timeout, self._open(pool, address, request))

    def read(self) -> Steps[bytes]:
        """The next bytes of the body, perhaps none. The end of the stream is a `ConnectionError`."""
        if self._chunks and self._chunks.is_over:
            raise ConnectionError("the stream has ended")
        data, self._unread = self._unread, b""
        if not data:
            yield Wait(-math.inf)  # An event loop gets its turn even if the bytes never run out.
            data = yield from _within(SILENCE_MAX, self._receive())
        if not data:
            raise ConnectionError("the connection was closed")
        return self._chunks.add(data) if self._chunks else data

    def failure(self, error: Exception) -> Failure:
        return failure_of(error, is_sent=self._is_sent, has_received=bool(self._reader.received))

    def interrupt(self) -> None:
        """Wakes a reader in another thread or task."""
        if self._connection:
            self._connection.shut_down()

    def close(self) -> None:
        if self._connection:
            self._connection.close()

    def _open(self, pool: Pool, address: Address, request: bytes) -> Progress[Response | Failure | None]:
        self._connection = yield from pool.open(address)
        self._is_sent = True
        yield from self._connection.send(request)
        while True:
            data = yield from self._receive()
            if not data and not self._reader.received:
                raise ConnectionError("the connection was closed without a response")
            self._reader.add(data)
            head = self._reader.head(is_closed=not data)
            if head and head.status == 200:
                break
            if response := self._reader.response(is_closed=not data):
                return response
        if not head.is_event_stream or head.cluster is None:
            return Failure(Fault.STRANGER, "HTTP 200, but not an event stream of a Lockstead node")
        self._chunks = _Chunks() if head.is_chunked else None
        self._unread = bytes(self._reader.received[head.size :])
        return None

    def _receive(self) -> Progress[bytes]:
        assert self._connection
        while (data := self._connection.receive()) is None:
            yield Interest(self._connection.socket.fileno(), writes=False)
        return data


class _Chunks:
    """Decodes a chunked body as it arrives. `http.client` can't do that without blocking."""

    def __init__(self) -> None:
        self.is_over = False
        self._unread = bytearray()
        self._left = 0  # Of the current chunk.

    def add(self, data: bytes) -> bytes:
        unread, body = self._unread, bytearray()
        unread += data
        while unread and not self.is_over:
            if self._left:
                part = unread[: self._left]
                body += part
                self._left -= len(part)
                del unread[: len(part)]
            elif head := CHUNK_HEAD.match(unread):
                self._left = int(head[1], 16)
                self.is_over = self._left == 0
                del unread[: head.end()]
            else:
                self.is_over = b"\n" in unread[2:] or len(unread) > CHUNK_HEAD_BYTES_MAX  # It can't become a head.
                break
        return bytes(body)


def _within[T](seconds: float, progress: Progress[T]) -> Steps[T]:
    """Raises `TimeoutError` if the work takes longer. What has arrived is read before the time is looked at."""
    end = now() + seconds
    with closing(progress):
        while True:
            try:
                interest = next(progress)
            except StopIteration as done:
                return cast(T, done.value)
            if now() >= end:
                raise TimeoutError("timed out")
            yield Wait(end, [interest]) if interest else Wait(now() + LOOKUP_POLL)
