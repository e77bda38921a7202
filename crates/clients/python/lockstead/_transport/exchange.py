"""One request and its response, on one connection."""

import errno
import ssl
from collections.abc import Callable
from http.client import HTTPException, IncompleteRead

from .._address import Address
from .._platform.interrupts import is_from_handler
from .._platform.steps import Interest, now
from .._protocol.outcomes import Failure, Fault, Response
from .connections import Connection, Pool, Progress
from .http import Garbage, Reader, SpeaksTls


class Exchange:
    """A request under way. Call `advance` until there is an `outcome`. `close` withdraws the request.

    `request` is called once there is a connection. See `Pool` for `spares`.
    """

    def __init__(
        self, pool: Pool, address: Address, request: Callable[[], bytes], *, may_reuse: bool, spares: int = 0
    ) -> None:
        self.address = address
        self.started = now()
        # When the latest step of connecting or sending was made. On a busy event loop each one comes late.
        self.moved = self.started
        self.is_sent = False
        self.outcome: Response | Failure | None = None
        self.interest: Interest | None = None
        self._spares = spares
        self._is_reused = False
        self._reader = Reader()
        self._progress = self._run(pool, request, may_reuse)

    @property
    def has_received(self) -> bool:
        return bool(self._reader.received)

    def advance(self) -> None:
        """Does all that can be done without blocking."""
        if self.outcome is not None:
            return
        before = self.interest, self.is_sent
        try:
            self.interest = next(self._progress)
        except StopIteration as end:
            self.outcome = end.value
        except (OSError, HTTPException, ValueError) as error:
            if is_from_handler(error):  # Handlers like to raise TimeoutError, which is an OSError.
                raise
            self.outcome = failure_of(
                error, is_sent=self.is_sent, has_received=self.has_received, is_reused=self._is_reused
            )
        if (self.interest, self.is_sent) != before:
            self.moved = now()

    def close(self) -> None:
        self._progress.close()

    def _run(self, pool: Pool, request: Callable[[], bytes], may_reuse: bool) -> Progress[Response]:
        pool.names.refresh()
        connection = pool.take(self.address, spares=self._spares) if may_reuse else None
        self._is_reused = connection is not None
        connection = connection or (yield from pool.open(self.address, spares=self._spares))
        try:
            data = request()
            self.is_sent = True
            yield from connection.send(data)
            response = yield from self._receive(connection)
        except BaseException:
            connection.close()
            raise
        if response.is_reusable:
            pool.put(self.address, connection)
        else:
            connection.close()
        return response

    def _receive(self, connection: Connection) -> Progress[Response]:
        readable = Interest(connection.socket.fileno(), writes=False)
        yield readable
        while True:
            data = connection.receive()
            if data is None:
                yield readable
                continue
            if not data and not self._reader.received:
                raise ConnectionError("the connection was closed without a response")
            self._reader.add(data)
            if response := self._reader.response(is_closed=not data):
                return response


def failure_of(error: Exception, *, is_sent: bool, has_received: bool, is_reused: bool = False) -> Failure:
    """The meaning of an error on a connection."""
    if isinstance(error, SpeaksTls):
        return Failure(Fault.MISCONFIGURED, str(error))
    if isinstance(error, OSError) and error.errno == errno.EMFILE:
        return Failure(Fault.LOCAL, str(error))
    if isinstance(error, Garbage):
        return Failure(Fault.STRANGER, str(error))
    if isinstance(error, ssl.SSLCertVerificationError):
        return Failure(Fault.MISCONFIGURED, f"its certificate is not trusted: is LOCKSTEAD_CA right? ({error})")
    # The other kinds of `SSLError` mean only that the connection was lost.
    if type(error) is ssl.SSLError and not is_sent and "EOF" not in str(error):
        return Failure(Fault.MISCONFIGURED, f"it doesn't speak TLS: try http:// ({error})")
    if has_received and not isinstance(error, OSError):
        # The parser's own message quotes the response.
        what = "was cut off" if isinstance(error, IncompleteRead) else "is not valid HTTP"
        return Failure(Fault.PASSING, f"the response {what}")
    is_stale = is_reused and not has_received
    return Failure(Fault.STALE if is_stale else Fault.PASSING, str(error) or type(error).__name__)
