"""The streams of one watch: which node is asked when, and where the next stream resumes.

Invariants:
1. The next stream resumes after the last whole block that the caller was given, or that was skipped.
2. Nothing is read until the caller asks for an event.
3. Only the endpoints are asked, in turn. The leader's hint and the cluster id play no part.
"""

import itertools
import math
import random
from collections import Counter
from collections.abc import Generator
from http.client import HTTPException
from urllib.parse import quote

from .._address import Address
from .._cluster import Cluster
from .._events import BlockReader, Disconnected, WatchEvent
from .._platform import log
from .._platform.interrupts import is_from_handler
from .._platform.steps import Wait, now
from .._protocol import responses
from .._protocol.outcomes import Failure, Fault, Response
from .._protocol.responses import WATCH
from .._retry.loop import PAUSE_MIN, SLOW
from .._transport.http import encode
from ..errors import Refused, Unavailable
from .stream import SILENCE_MAX, Stream

# Steps that also yield events.
type Watching[T] = Generator[Wait | WatchEvent, None, T]

# A stream that lasts this long ends an outage.
STEADY = 1.0
WRONG_PATH = Failure(Fault.PASSING, "it doesn't know the path of the watch")


class Watcher:
    """Follows the locks that `query` names, from one node to the next."""

    def __init__(self, cluster: Cluster, timeout: float, query: str, after: str, *, reports_outages: bool) -> None:
        self._cluster, self._timeout, self._query = cluster, timeout, query
        self._after = quote(after, safe="")
        self._last_event_id = after
        self._reports_outages = reports_outages
        self._stream = Stream()
        self._has_opened = False
        # Whether the current try has given a whole block.
        self._has_delivered = False
        # The rest describes the current outage.
        self._failure_counts: Counter[Address] = Counter()
        self._not_before: dict[Address, float] = {}
        # The endpoints that were tried since the last whole block, and have given none.
        self._in_vain: dict[Address, Failure] = {}
        self._is_disconnected = False
        self._has_warned = False
        self._failures: dict[Address, Failure] = {}
        self._refused_keys: set[str] = set()

    def run(self) -> Watching[None]:
        """Ends only with an error."""
        endpoints, end = self._cluster.endpoints, now() + self._timeout
        first = random.randrange(len(endpoints))
        for address in itertools.cycle(endpoints[first:] + endpoints[:first]):
            while now() < self._not_before.get(address, -math.inf):
                yield Wait(self._not_before[address])
            # A silent node is left soon. Each further try there has a longer timeout.
            timeout = min(self._doubled(SLOW, address), SILENCE_MAX)
            self._has_delivered = False
            failure = yield from self._try(
                address, timeout if self._has_opened else min(timeout, max(SLOW, end - now()))
            )
            yield Wait(-math.inf)  # If `interrupt` has ended the stream, the watch is closed here, without a warning.
            if failure.fault is Fault.STALE:
                continue
            self._failed(address, failure)
            self._give_up_if_hopeless(end)
            is_outage = len(self._in_vain) == len(endpoints)
            if is_outage and self._reports_outages and not self._is_disconnected:
                self._is_disconnected = True
                yield Disconnected("disconnected", self._last_event_id, message=_in_words(self._in_vain))

    def interrupt(self) -> None:
        self._stream.interrupt()

    def _doubled(self, seconds: float, address: Address) -> float:
        """Twice as long for each try that has failed at this address."""
        return seconds * (1 << min(self._failure_counts[address], 8))

    def _try(self, address: Address, timeout: float) -> Watching[Failure]:
        """Yields the events of one stream, and returns why there are no more."""
        key, stream = self._cluster.access.key, Stream()
        self._stream = stream
        path = f"{WATCH}?{self._query}" + (f"&after={self._after}" if self._after else "")
        try:
            instead = yield from stream.open(
                self._cluster.pool, address, encode(address, path, None, None, key), timeout
            )
            if instead is not None:
                return instead if isinstance(instead, Failure) else self._judge(instead, key)
            return (yield from self._read(stream))
        except (OSError, HTTPException, ValueError) as error:
            if is_from_handler(error):
                raise
            return stream.failure(error)
        finally:
            stream.close()

    def _read(self, stream: Stream) -> Watching[Failure]:
        self._has_opened, steady_at, blocks = True, now() + STEADY, BlockReader()
        self._failures.clear()
        self._refused_keys.clear()
        try:
            while True:
                for block in blocks.add((yield from stream.read())):
                    event = block.event()
                    self._has_delivered = True
                    self._in_vain.clear()
                    if self._is_disconnected:
                        self._is_disconnected = False
                        yield WatchEvent("reconnected", self._last_event_id)
                    self._after = quote(block.id, safe="") or self._after
                    if event:
                        self._last_event_id = event.id
                        yield event
        finally:
            if now() >= steady_at:
                self._failure_counts.clear()
                self._has_warned = False

    def _judge(self, response: Response, key: str) -> Failure:
        """Raises if a node's refusal decides."""
        answer = responses.read(WATCH, None, response, key)
        if isinstance(answer, Failure):
            return answer
        if not answer.decides or answer.status == 429 or answer.code == "overloaded":
            return responses.as_failure(answer)
        if answer.code == "not_found":
            return WRONG_PATH
        if answer.code in ("unauthenticated", "forbidden"):
            self._refused_keys.add(key)
            if self._cluster.access.replace_key(self._refused_keys):
                return Failure(Fault.STALE, "the key was refused")
        raise responses.as_error(answer)

    def _failed(self, address: Address, failure: Failure) -> None:
        self._not_before[address] = now() + min(self._doubled(PAUSE_MIN, address), SLOW) * random.uniform(0.5, 1.0)
        self._failure_counts[address] += 1
        if self._has_opened and not self._has_delivered:
            self._in_vain[address] = failure
        self._failures[address] = failure
        if self._has_opened and not self._has_warned:
            self._has_warned = True
            log.warning(
                "the watch of %s is interrupted, and will resume: %s: %s", self._query, address, failure.message
            )
        else:
            log.debug("%s: trying again after %s: %s", WATCH, address, failure.message)

    def _give_up_if_hopeless(self, end: float) -> None:
        failures = [self._failures.get(address) for address in self._cluster.endpoints]
        if all(failure is WRONG_PATH for failure in failures):
            raise Refused("no node knows the path of the watch: check the paths of the endpoints", "not_found")
        is_misconfigured = all(failure and failure.fault is Fault.MISCONFIGURED for failure in failures)
        if not self._has_opened and (is_misconfigured or now() >= end):
            raise Unavailable(f"no node could serve the request: {_in_words(self._failures)}")


def _in_words(failures: dict[Address, Failure]) -> str:
    return "; ".join(f"{address}: {failure.message}" for address, failure in failures.items())
