"""The copies of an acquire that may still get a lock which no caller knows of, and the cancel that ends them."""

import os

from .._cluster import Cluster
from .._platform.steps import Steps
from .._protocol.responses import CANCEL, Answer
from .._protocol.values import Json
from .._retry.loop import ANSWER_MAX, Budget, RetryLoop

# A caller waits for its cancel for so many seconds, plus so many round trips.
CANCEL_WAIT = 0.5
CANCEL_ROUND_TRIPS = 4


class CleanupCancel:
    """The cancel of all copies of one request. The request's id is never used again once `send` was called."""

    def __init__(self, cluster: Cluster, request: Json, pid: int) -> None:
        self._request = request
        self._cluster = cluster
        self._pid = pid

    @property
    def is_inherited(self) -> bool:
        """A forked child must not cancel the request: its parent still counts on it."""
        return os.getpid() != self._pid

    @property
    def timeout(self) -> float:
        """How long a caller waits for the cancel."""
        round_trip = max(self._cluster.round_trips.copy().values(), default=0.0)
        return min(CANCEL_WAIT + CANCEL_ROUND_TRIPS * round_trip, ANSWER_MAX)

    def send(self, except_fence: int | None, budget: Budget) -> Steps[Answer]:
        """Returns the answer to the cancel. After `Unavailable` it may be called again."""
        fields = ("name", "names", "any_of", "request_id")
        body = {field: self._request[field] for field in fields if field in self._request}
        if except_fence is not None:
            body["except_fence"] = except_fence
        # A second node is asked while the caller still waits.
        _, answer = yield from RetryLoop(self._cluster, CANCEL, body, budget, slow=self.timeout / 2).run()
        return answer
