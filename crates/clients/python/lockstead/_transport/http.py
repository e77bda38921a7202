"""Requests and responses as bytes. `http.client` writes and parses them, but never waits for a socket."""

import functools
import json
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any, NamedTuple, cast

from .._address import Address
from .._protocol.outcomes import Response
from .._protocol.values import Json

RESPONSE_BYTES_MAX = 32 << 20
# `http.client` takes longer for a head than this package for the rest of a call, and heads repeat.
HEADS_CACHED_MAX = 128
CACHED_HEAD_BYTES_MAX = 2048
# A TLS alert or handshake begins like this.
TLS_RECORDS = (b"\x15\x03", b"\x16\x03")


class Head(NamedTuple):
    """The status and headers of a response whose body may never end."""

    status: int
    cluster: str | None
    is_event_stream: bool
    is_chunked: bool
    size: int  # The body begins at this byte.


class Garbage(HTTPException):
    """What came is not HTTP."""


class SpeaksTls(Garbage):
    """What came is TLS."""


def encode(address: Address, path: str, body: Json | None, cluster: str | None, key: str, holds: str = "") -> bytes:
    """The request, in one piece."""
    if body is None:
        return _encode_head(address, path, None, cluster, key)
    data = json.dumps(body).encode()
    head = _encode_head(address, path, len(data), cluster, key)
    if holds:  # This header changes too often for the cache.
        head = head.removesuffix(b"\r\n") + f"lockstead-holds: {holds}\r\n\r\n".encode()
    return head + data


@functools.lru_cache(maxsize=HEADS_CACHED_MAX)
def _encode_head(address: Address, path: str, body_bytes: int | None, cluster: str | None, key: str) -> bytes:
    headers = {"host": address.authority if address.host.isascii() else address.authority.encode("idna").decode()}
    if body_bytes is not None:
        headers["content-type"] = "application/json"
        headers["content-length"] = str(body_bytes)
    if cluster is not None:
        headers["lockstead-cluster"] = cluster
    if key:
        headers["authorization"] = f"Bearer {key}"
    writer = _Writer(address.host, address.port)
    writer.request("GET" if body_bytes is None else "POST", address.prefix + path, None, headers)
    return writer.written


class Reader:
    """Collects the bytes of one response, until it is whole."""

    def __init__(self) -> None:
        self.received = bytearray()
        self._needed = 1
        self._is_chunked = False

    def add(self, data: bytes) -> None:
        self.received += data
        if len(self.received) > RESPONSE_BYTES_MAX:
            raise Garbage("the response is too large")

    def head(self, *, is_closed: bool) -> Head | None:
        """As `response`, but without waiting for the body."""
        self._check_protocol()
        source = _Received(self.received, is_closed)
        try:
            with _begin(source) as response:
                is_event_stream = response.headers.get_content_type() == "text/event-stream"
                return Head(response.status, _cluster_of(response), is_event_stream, response.chunked, source.at)
        except _Short:
            return None

    def response(self, *, is_closed: bool) -> Response | None:
        """None if more has to come. Raises `HTTPException` if this can't become a whole response."""
        self._check_protocol()
        # Each parse starts at the first byte, so there is none while it can't succeed.
        may_be_whole = self.received.endswith((b"\n\r\n", b"\n\n")) if self._is_chunked else True
        if not is_closed and (len(self.received) < self._needed or not may_be_whole):
            return None
        if not is_closed and (usual := self._usual_response()):
            return usual
        try:
            return self._parse(_Received(self.received, is_closed))
        except _Short as short:
            self._needed = short.needed
            return None

    def _check_protocol(self) -> None:
        if self.received.startswith(TLS_RECORDS):
            raise SpeaksTls("it doesn't speak HTTP: try https://")
        if not b"HTTP/".startswith(self.received[:5]):
            raise Garbage("it doesn't speak HTTP")

    def _usual_response(self) -> Response | None:
        """The response, if it is one head and a body of exactly the length that this announces."""
        end = self.received.find(b"\r\n\r\n", 0, CACHED_HEAD_BYTES_MAX)
        if end < 0:
            return None
        head, body = bytes(self.received[: end + 4]), self.received[end + 4 :]
        response = _parse_head(head, len(body))
        return response and response._replace(body=bytes(body))

    def _parse(self, source: _Received) -> Response:
        with _begin(source) as response:
            self._is_chunked = response.chunked
            body, leader = response.read(), response.getheader("lockstead-leader")
            is_reusable = not response.will_close and not source.is_closed and source.at == len(self.received)
            return Response(response.status, body, _cluster_of(response), leader, is_reusable)


@functools.lru_cache(maxsize=HEADS_CACHED_MAX)
def _parse_head(head: bytes, body_bytes: int) -> Response | None:
    """The response without its body, if this is exactly one head and it announces a body of that length."""
    source = _Received(bytearray(head), is_closed=False)
    try:
        with _begin(source) as response:
            if response.chunked or response.length != body_bytes or source.at != len(head):
                return None
            leader = response.getheader("lockstead-leader")
            return Response(response.status, b"", _cluster_of(response), leader, not response.will_close)
    except _Short:
        return None


@contextmanager
def _begin(source: _Received) -> Iterator[HTTPResponse]:
    """The response, read up to its body."""
    while True:
        with HTTPResponse(cast(socket.socket, source)) as response:
            response.begin()
            if response.status >= 200:  # After an interim response, the real one follows.
                yield response
                return


def _cluster_of(response: HTTPResponse) -> str | None:
    cluster = response.getheader("lockstead-cluster")
    return cluster if cluster and cluster.isascii() and cluster.isprintable() else None


class _Writer(HTTPConnection):
    """A connection that collects what it would send."""

    written = b""

    def send(self, data: Any) -> None:
        self.written += data


class _Short(Exception):
    """The parser needs this many bytes in all to go on."""

    def __init__(self, needed: int) -> None:
        self.needed = needed


class _Received:
    """All that `HTTPResponse` needs of a socket and its file. Where a socket would block, this raises `_Short`."""

    def __init__(self, received: bytearray, is_closed: bool) -> None:
        self._received = received
        self.is_closed = is_closed
        self.at = 0

    def makefile(self, _mode: str) -> _Received:
        return self

    def readline(self, limit: int) -> bytes:
        end = self._received.find(b"\n", self.at, self.at + limit)
        return self.read(end + 1 - self.at if end >= 0 else min(limit, len(self._received) + 1 - self.at))

    def read(self, size: int | None = None) -> bytes:
        if size is not None and not 0 <= size <= RESPONSE_BYTES_MAX:
            raise Garbage("the response has an impossible length")
        end = len(self._received) + 1 if size is None else self.at + size
        if end > len(self._received) and not self.is_closed:
            raise _Short(end)
        data = bytes(self._received[self.at : end])
        self.at += len(data)
        return data

    def flush(self) -> None:
        pass

    def close(self) -> None:
        pass
