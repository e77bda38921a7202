"""The streams of one watch: which node is asked when, and where the next stream resumes.

Invariants:
1. The next stream resumes after the last whole block that the caller was given, or that was skipped.
2. Nothing is read until the caller asks for an event.
3. Only the endpoints are asked, in turn. The leader's hint and the cluster id play no part.
"""

from __future__ import annotations

import itertools
import math
import random
from collections.abc import Generator
from http.client import HTTPException
from typing import Union
from urllib.parse import quote

from . import _answers
from ._address import Address
from ._answers import WATCH
from ._ask import PAUSE_MIN, SLOW
from ._cluster import Cluster
from ._events import BlockReader, WatchEvent
from ._exchange import Fault, Trouble
from ._http import Response, encode
from ._interrupts import is_from_handler
from ._steps import T, Wait, log, now
from ._stream import SILENCE_MAX, Stream
from .errors import Refused, Unavailable

# Steps that also yield events.
Following = Generator[Union[Wait, WatchEvent], None, T]

# A stream that lasts this long ends an outage.
STEADY = 1.0
TOO_OLD = Trouble(Fault.PASSING, "it is too old for watch")


class Follower:
    """Follows the locks that `query` names, from one node to the next."""

    def __init__(self, cluster: Cluster, timeout: float, query: str, after: str) -> None:
        self._cluster, self._timeout, self._query = cluster, timeout, query
        self._after = quote(after, safe="")
        self._stream = Stream()
        self._has_opened = False
        # These four describe the current outage.
        self._failures = 0
        self._has_warned = False
        self._troubles: dict[Address, Trouble] = {}
        self._refused_keys: set[str] = set()

    def run(self) -> Following[None]:
        """Ends only with an error."""
        endpoints, end = self._cluster.endpoints, now() + self._timeout
        first = random.randrange(len(endpoints))
        for address in itertools.cycle(endpoints[first:] + endpoints[:first]):
            # A silent node is left soon. Each round through the endpoints is more patient.
            patience = min(self._doubled(SLOW), SILENCE_MAX, math.inf if self._has_opened else max(SLOW, end - now()))
            trouble = yield from self._try(address, patience)
            yield Wait(-math.inf)  # If `interrupt` has ended the stream, the watch is closed here, without a warning.
            if trouble.fault is Fault.STALE:
                continue
            resume_at = now() + min(self._doubled(PAUSE_MIN), SLOW) * random.uniform(0.5, 1.0)
            self._failed(address, trouble)
            self._give_up_if_hopeless(end)
            while now() < resume_at:
                yield Wait(resume_at)

    def interrupt(self) -> None:
        self._stream.interrupt()

    def _doubled(self, seconds: float) -> float:
        """Twice as long for each round that has failed."""
        return seconds * (1 << min(self._failures // len(self._cluster.endpoints), 8))

    def _try(self, address: Address, patience: float) -> Following[Trouble]:
        """Yields the events of one stream, and returns why there are no more."""
        key, stream = self._cluster.access.key, Stream()
        self._stream = stream
        path = f"{WATCH}?{self._query}" + (f"&after={self._after}" if self._after else "")
        try:
            instead = yield from stream.open(
                self._cluster.pool, address, encode(address, path, None, None, key), patience
            )
            if instead is not None:
                return instead if isinstance(instead, Trouble) else self._judge(instead, key)
            return (yield from self._read(stream))
        except (OSError, HTTPException, ValueError) as error:
            if is_from_handler(error):
                raise
            return stream.trouble(error)
        finally:
            stream.close()

    def _read(self, stream: Stream) -> Following[Trouble]:
        self._has_opened, steady_at, blocks = True, now() + STEADY, BlockReader()
        self._troubles.clear()
        self._refused_keys.clear()
        try:
            while True:
                for block in blocks.add((yield from stream.read())):
                    event = block.event()
                    self._after = quote(block.id, safe="") or self._after
                    if event:
                        yield event
        finally:
            if now() >= steady_at:
                self._failures, self._has_warned = 0, False

    def _judge(self, response: Response, key: str) -> Trouble:
        """Raises if a node's refusal decides."""
        answer = _answers.read(WATCH, None, response, key)
        if isinstance(answer, Trouble):
            return answer
        if not answer.decides or answer.status == 429 or answer.code == "overloaded":
            return _answers.as_trouble(answer)
        if answer.code == "not_found":
            return TOO_OLD
        if answer.code in ("unauthenticated", "forbidden"):
            self._refused_keys.add(key)
            if self._cluster.access.replace_key(self._refused_keys):
                return Trouble(Fault.STALE, "the key was refused")
        raise _answers.as_error(answer)

    def _failed(self, address: Address, trouble: Trouble) -> None:
        self._failures += 1
        self._troubles[address] = trouble
        if self._has_opened and not self._has_warned:
            self._has_warned = True
            log.warning(
                "the watch of %s is interrupted, and will resume: %s: %s", self._query, address, trouble.message
            )
        else:
            log.debug("%s: trying again after %s: %s", WATCH, address, trouble.message)

    def _give_up_if_hopeless(self, end: float) -> None:
        troubles = [self._troubles.get(address) for address in self._cluster.endpoints]
        if all(trouble is TOO_OLD for trouble in troubles):
            raise Refused("the nodes are too old for watch: upgrade them", "not_found")
        is_misconfigured = all(trouble and trouble.fault is Fault.MISCONFIGURED for trouble in troubles)
        if not self._has_opened and (is_misconfigured or now() >= end):
            said = "; ".join(f"{address}: {trouble.message}" for address, trouble in self._troubles.items())
            raise Unavailable(f"no node could serve the request: {said}")
