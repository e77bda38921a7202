"""The state of a lock that was granted, as far as this program can tell without asking."""

import os
from collections.abc import Callable
from typing import Literal, NamedTuple

from .._cluster import Cluster
from .._platform import log
from .._platform.caller import Caller
from .._platform.steps import now
from .._protocol.requests import Terms
from .._protocol.responses import time_of
from .._protocol.values import Json, ms
from .._retry.loop import SLOW, Reply
from ..errors import NotHolder

# A lock can't be held for less.
KEPT_MIN = 0.1
# What a TTL of 0 stands for.
DEFAULT_TTL_MS = 30_000

LostReason = Literal["expired", "not_holder", "wrong_cluster"]

IN_WORDS: dict[LostReason, str] = {
    "expired": "it expired, because no renewal succeeded in time",
    "not_holder": "this program has released its token",
    "wrong_cluster": "the nodes that answer now belong to another cluster",
}


class Ending(NamedTuple):
    """How a hold is to end. The default is a plain release."""

    # Seconds after the grant for which nobody gets the lock.
    keep: float = 0.0
    # Only for a scheduled job.
    result: Literal["done", "failed"] | None = None


class Hold:
    """A grant. The guard that the caller has, and the renewer, both refer to it."""

    def __init__(self, terms: Terms, cluster: Cluster, caller: Caller, reply: Reply) -> None:
        grant = reply.answer.body
        self.name: str = grant["name"]
        self.terms, self.cluster, self.caller = terms.narrowed_to(self.name), cluster, caller
        self.token: str = grant["token"]
        self.fence: int = grant["fence"]
        # The grant of an owner may have the longer TTL of an earlier acquire.
        self.ttl: float = min(grant["ttl_ms"], terms.ttl_ms or DEFAULT_TTL_MS) / 1000
        # After this a renewal counts as slow.
        self.slow = min(SLOW, self.ttl / 8)
        self.is_scheduled = terms.schedule is not None
        # The cluster has lowered its longest TTL since the grant.
        self.is_ttl_refused = False
        self.period = time_of(grant.get("period"))
        self.granted = now()
        self.deadline = deadline_of(reply)
        self.lost_reason: LostReason | None = None
        # How the hold ended, if a node has said so.
        self._node_message = ""
        # Says what is wrong with the renewals, while something is.
        self.trouble: Callable[[], str] | None = None
        # A batch has brought an answer that only a single call can deal with.
        self.goes_alone = False
        # Each is called once, in any thread, when the lock is lost or given up.
        self.watchers: set[Callable[[], object]] = set()
        # Weak references with callbacks. They last as long as the lock is held.
        self.alarms: list[object] = []
        self._is_given_up = False
        self._pid = os.getpid()

    @property
    def is_active(self) -> bool:
        """Neither given up nor known to be lost. A forked child would release what its parent still needs."""
        return not self.is_given_up and self.lost_reason is None

    @property
    def is_given_up(self) -> bool:
        return self._is_given_up or self.is_inherited

    @property
    def is_inherited(self) -> bool:
        """Whether this is a forked child's copy."""
        return os.getpid() != self._pid

    @property
    def is_left_to_parent(self) -> bool:
        """Whether this is a forked child's copy of a lock that had not been given up at the fork."""
        return self.is_inherited and not self._is_given_up

    @property
    def after_failure(self) -> Ending:
        return Ending(result="failed" if self.is_scheduled else None)

    @property
    def renewal(self) -> Json:
        """The request. The lock's own TTL may be that of another guard of the token, or the length of a keep."""
        return {"name": self.name, "token": self.token, **({} if self.is_ttl_refused else {"ttl_ms": ms(self.ttl)})}

    def left_to_keep(self, ending: Ending) -> float:
        """For how long this ending would keep the lock. 0 if it is a release."""
        left = self.granted + ending.keep - now()
        return left if left >= KEPT_MIN else 0.0

    def valid_for(self) -> float:
        left = self.deadline - now()
        if left <= 0 and self.is_active:
            self.lose("expired")  # For good, even if a renewal is answered at this very moment.
        return left if left > 0 and self.is_active else 0.0

    def extend(self, renewal: Reply) -> None:
        self.deadline = max(self.deadline, deadline_of(renewal))
        self.trouble, self.goes_alone = None, False

    def lose(self, reason: LostReason, node_message: str = "") -> None:
        if self.lost_reason is None:
            self._node_message, self.lost_reason = node_message, reason
            try:  # The message is queued first, because a watcher may end the program.
                with log.deferred():  # This may be the thread that is about to stop the work.
                    log.warning("%s", self._loss())
            finally:
                self._ended()

    def give_up(self) -> None:
        """Ends the renewals."""
        self._is_given_up = True
        self._ended()

    def refuse_reuse(self) -> None:
        """A `with` block on a guard that has ended would run without the lock, and record nothing."""
        if self._is_given_up:
            raise NotHolder(f"the lock {self.name!r} has ended: take it again with `lock()` for each `with` block")
        if self.is_inherited:
            raise NotHolder(f"the lock {self.name!r} belongs to the parent of this forked process")

    def error(self) -> NotHolder:
        again = ", and the job may run again" if self.is_scheduled else ""
        return NotHolder(f"{self._loss()}. What you did last may overlap with its next holder{again}")

    def _loss(self) -> str:
        reason, trouble = self.lost_reason or "not_holder", self.trouble
        details = trouble() if trouble and reason == "expired" else ""
        why = f"the cluster says: {self._node_message}" if self._node_message else IN_WORDS[reason]
        return f"the lock {self.name!r} was lost: {why}" + (f" ({details})" if details else "")

    def _ended(self) -> None:
        self.alarms.clear()
        for watcher in self.watchers.copy():
            watcher()
        self.watchers.clear()


def deadline_of(reply: Reply) -> float:
    """Until when to count on a lock. The margin covers clocks that run at different rates."""
    answer = reply.answer.body
    # Only a grant has waited.
    waited_ms: int = answer["waited_ms"] if "token" in answer and type(answer.get("waited_ms")) is int else 0
    margin_ms = max(10, answer["ttl_ms"] / 100 + waited_ms / 1000)
    valid_ms: float = waited_ms + answer["expires_in_ms"] - margin_ms
    return reply.sent + valid_ms / 1000
