"""The number of requests that a client may have under way.

Like TCP's congestion window, it grows while answers are quick, and is halved when they are slow.
"""

from __future__ import annotations

import math

LIMIT_MIN = 16
LIMIT_FIRST = 64
LIMIT_MAX = 2048
# One quick answer adds this, so the limit grows by a quarter in each round trip.
LIMIT_STEP = 0.25
# An answer may always take this much longer than the quickest one without counting as slow.
DELAY_MIN = 0.1
# The quickest time rises by this much per second, so that a longer route becomes normal.
FORGETTING = 0.02
# The rise ends here. Otherwise a lasting overload would become normal too.
FORGOTTEN_MAX = 0.5
# An answer may take this many commits more. On a slow disk it waits for earlier ones too, however few are under way.
COMMITS_PER_ANSWER = 3
# The longest commit that counts. A repeated grant looks like a longer one.
COMMIT_MAX = 0.4


class Limit:
    """An estimate, so it does no harm if two threads update it at once and one update is lost."""

    def __init__(self) -> None:
        self.size: float = LIMIT_FIRST
        self._quickest = 0.0
        self._answered_at: float | None = None
        self._halved_at = -math.inf
        self._commit = 0.0

    def note_grant(self, ttl_ms: int, expires_in_ms: int) -> None:
        """Takes in how long a commit takes: that much of the TTL is gone when the node responds."""
        self._commit = min(max(ttl_ms - expires_in_ms, 0) / 1000, COMMIT_MAX)

    def note_answer(self, began: float, at: float, *, keeps_back: bool) -> None:
        """The limit passes its first size only while it keeps callers back: only then is all of it put to the test."""
        took = at - began
        if self._answered_at is None or took <= self._quickest:
            self._quickest = took
        else:
            risen = self._quickest + (at - self._answered_at) * FORGETTING
            self._quickest = max(self._quickest, min(took, risen, FORGOTTEN_MAX))
        self._answered_at = at
        if not self.halve_if_slow(began, at) and (keeps_back or self.size < LIMIT_FIRST):
            self.size = min(self.size + LIMIT_STEP, LIMIT_MAX)

    def halve_if_slow(self, began: float, at: float) -> bool:
        """Returns whether a request was slow. All that were under way together halve the limit only once."""
        delay = max(DELAY_MIN, self._quickest / 2) + COMMITS_PER_ANSWER * self._commit
        is_slow = at - began > self._quickest + delay
        if is_slow and began >= self._halved_at:
            self.size, self._halved_at = max(self.size / 2, LIMIT_MIN), at
        return is_slow
