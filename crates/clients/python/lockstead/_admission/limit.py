"""The number of requests that a client may have under way.

Like TCP's congestion window, it grows while answers are quick, and is halved when they are slow.
"""

import math

LIMIT_MIN = 16
LIMIT_FIRST = 64
LIMIT_MAX = 2048
# One quick answer adds this, so the limit grows by a quarter in each round trip.
LIMIT_STEP = 0.25
# An answer may always take this long. That leaves room for a route that gets longer, and is well below the second after
# which a request is sent again. On very long links, it may take 1.5 times as long as the quickest one.
SLOW_FROM = 0.5
# An answer may take this many commits more. On a slow disk it waits for earlier ones too, however few are under way.
COMMITS_PER_ANSWER = 3
# The longest commit that counts. A repeated grant looks like a longer one.
COMMIT_MAX = 0.4


class AdmissionLimit:
    """An estimate, so it does no harm if two threads update it at once and one update is lost."""

    def __init__(self) -> None:
        self.size: float = LIMIT_FIRST
        self._quickest: float | None = None
        self._halved_at = -math.inf
        self._commit = 0.0

    def note_grant(self, ttl_ms: int, expires_in_ms: int) -> None:
        """Takes in how long a commit takes: that much of the TTL is gone when the node responds."""
        self._commit = min(max(ttl_ms - expires_in_ms, 0) / 1000, COMMIT_MAX)

    def note_answer(self, began: float, at: float, blocked: float = 0.0, *, keeps_back: bool) -> None:
        """The limit passes its first size only while it keeps callers back: only then is all of it put to the test."""
        took = at - began
        if self._quickest is None or took < self._quickest:
            self._quickest = took
        if self._is_slow(took):
            self.halve_if_slow(began, at, blocked)
        elif keeps_back or self.size < LIMIT_FIRST:
            self.size = min(self.size + LIMIT_STEP, LIMIT_MAX)

    def halve_if_slow(self, began: float, at: float, blocked: float) -> None:
        """The time in which the program was `blocked` doesn't count. Requests that overlap halve the limit only once."""
        if self._is_slow(at - began - blocked) and began >= self._halved_at:
            self.size = max(self.size / 2, LIMIT_MIN)
            self._halved_at = at

    def _is_slow(self, took: float) -> bool:
        return took > max(SLOW_FROM, 1.5 * (self._quickest or 0.0)) + COMMITS_PER_ANSWER * self._commit
