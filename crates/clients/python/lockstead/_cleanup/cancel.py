"""The cancel of an acquire, which is sent from here. An open copy could otherwise get a lock that no caller knows of."""

import functools
import os

from .._admission.admission import AdmissionEntry, Groups
from .._cluster import Cluster
from .._platform.steps import Steps
from .._protocol.responses import CANCEL, Answer
from .._protocol.values import Json
from .._retry.loop import ANSWER_MAX, Budget, RetryLoop
from ..errors import Unavailable
from .queue import CLEAN_UP_MAX, CleanupQueue

# A caller waits for its cancel for so many seconds, plus so many round trips.
CANCEL_WAIT = 0.5
CANCEL_ROUND_TRIPS = 4


class CleanupCancel:
    """The cancel of all copies of one request. The request's id is never used again once `run` was called."""

    def __init__(self, cluster: Cluster, request: Json, pid: int) -> None:
        self._request = request
        self._cluster = cluster
        self._pid = pid

    def run(self, queue: CleanupQueue, groups: Groups, except_fence: int | None, within: float) -> Steps[None]:
        """Waits a moment for the cancel. Without an answer it goes on in the background."""
        if os.getpid() != self._pid:  # A forked child must not cancel the request: its parent still counts on it.
            return
        send = functools.partial(self._send, except_fence)
        budget = Budget.of(max(self._timeout, CLEAN_UP_MAX))

        def with_place(entry: AdmissionEntry) -> Steps[None]:
            entry.note_answer((yield from send(budget)))

        def first_attempt() -> Steps[None]:
            try:  # A thousand tasks may be cancelled at once, and each cancel needs a connection.
                yield from groups.of_this_thread().acquires.run(budget.end, with_place)
            except Unavailable:
                queue.repeat(send)

        yield from queue.run(first_attempt, min(within, self._timeout))

    @property
    def _timeout(self) -> float:
        """How long a caller waits for the cancel."""
        round_trip = max(self._cluster.round_trips.copy().values(), default=0.0)
        return min(CANCEL_WAIT + CANCEL_ROUND_TRIPS * round_trip, ANSWER_MAX)

    def _send(self, except_fence: int | None, budget: Budget) -> Steps[Answer]:
        """Returns the answer to the cancel. After `Unavailable` it may be called again."""
        fields = ("name", "names", "any_of", "request_id")
        body = {field: self._request[field] for field in fields if field in self._request}
        if except_fence is not None:
            body["except_fence"] = except_fence
        # A second node is asked while the caller still waits.
        _, answer = yield from RetryLoop(self._cluster, CANCEL, body, budget, slow=self._timeout / 2).run()
        return answer
