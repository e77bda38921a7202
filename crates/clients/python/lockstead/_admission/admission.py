"""The queues that keep a client's acquires and releases within their limits. A queued call costs the cluster nothing.

Invariants:
1. The calls that have a place or want one are in one queue, in order of arrival. The first ones have the places.
2. Only a call itself joins the queue or leaves it, each in one operation. So no place is ever on its way between two
   calls, where an interruption could lose it.
3. A call that has a place waits for no lock, and for no other place of that queue.
"""

import _thread
import asyncio
from collections.abc import Callable

from .._platform import greenlets
from .._platform.steps import Steps, Wait, Wakeup, now
from .._protocol.responses import UNMISTAKABLE, Answer
from .._protocol.values import Json
from ..errors import Unavailable
from .limit import AdmissionLimit
from .stalls import TICK, StallMeter, Ticker, tick_in_hub, tick_in_loop, tick_in_thread
from .waiters import Waiters

# A client with more acquires open is busy.
QUIET_MAX = 8
# A queued call gives up while it has this much time left. A place would be wasted on one that leaves before the answer.
TIME_LEFT_MIN = 1.0


class Admission:
    """A limit and its queue. `what` names the calls, and `places_min` may give them more places than the limit does.

    With a `ticker`, the time in which the program is blocked counts neither against the cluster nor against a queued call.
    """

    def __init__(self, what: str, places_min: Callable[[], float] = lambda: 0, ticker: Ticker = lambda _: None) -> None:
        self.stalls = StallMeter(ticker, lambda: len(self.queue) > self.places)
        self.limit = AdmissionLimit()
        self.queue: list[AdmissionEntry] = []
        # The latest trouble of a call since the last answer.
        self.trouble = ""
        self._what, self._places_min = what, places_min
        # The calls in the queue, and those that have left it to wait at a node.
        self._open: set[AdmissionEntry] = set()

    @property
    def places(self) -> int:
        return int(max(self.limit.size, self._places_min()))

    def run[T](self, end: float, call: Callable[[AdmissionEntry], Steps[T]], *, is_strict: bool = False) -> Steps[T]:
        """Runs a call once it has a place. Raises `Unavailable` if it has none shortly before the time `end`.

        If that end `is_strict`, it stays even if the program is blocked.
        """
        entry = AdmissionEntry(self)
        try:
            try:
                self._open.add(entry)
                entry.is_busy = len(self._open) > QUIET_MAX
                self.queue.append(entry)
                yield from self._wait_for_place(entry, end, is_strict)
                entry.begin()
                return (yield from call(entry))
            finally:
                self._close(entry)
        finally:  # A signal handler may have raised in the first one.
            self._close(entry)

    def admit(self) -> None:
        """Wakes the calls that have moved up to a place."""
        for entry in self.queue[: self.places]:
            if not entry.admitted.is_woken:
                entry.admitted.wake()

    def _wait_for_place(self, entry: AdmissionEntry, end: float, is_strict: bool) -> Steps[None]:
        if len(self.queue) <= self.places:
            return entry.admitted.wake()
        # A call may always outlast its time by its last try, so even the shortest one can queue for a moment.
        give_up_at = max(end - TIME_LEFT_MIN, now() + TIME_LEFT_MIN)
        self.stalls.start()
        # The time comes first: after a stall, an owner's release must not be sent when nobody waits for it any more.
        while now() < (until := give_up_at if is_strict else give_up_at + entry.excused):
            if entry.admitted.is_woken or entry in self.queue[: self.places]:
                return entry.admitted.wake()
            yield Wait(max(until, now() + TICK), wakeup=entry.admitted)
        trouble = self.trouble
        raise Unavailable(
            "nothing was sent, because the cluster is overloaded or down: "
            f"it has not kept up with the earlier {self._what} of this client{f' ({trouble})' if trouble else ''}"
        )

    def _close(self, entry: AdmissionEntry) -> None:
        if entry.began is not None:
            self.limit.halve_if_slow(entry.began, now(), entry.blocked)
        self._open.discard(entry)
        entry.leave()


class AdmissionEntry:
    """One call in the queue of an admission, before and while it has a place."""

    def __init__(self, admission: Admission) -> None:
        # Many others were open when it came.
        self.is_busy = False
        self.admitted = Wakeup()
        # Since when it has used its place. None before and after that.
        self.began: float | None = None
        # What was `excused` of its time in the queue. The call gets that much more time.
        self.extra_time = 0.0
        self._admission = admission
        self._blocked_before = admission.stalls.blocked
        self._has_left = False

    @property
    def blocked(self) -> float:
        """For how long the program has been blocked since the call came, or since `begin`."""
        return self._admission.stalls.blocked - self._blocked_before

    @property
    def excused(self) -> float:
        """The part of `blocked` that doesn't count against the call."""
        return max(0.0, self._admission.stalls.excused - self._blocked_before)

    def begin(self) -> None:
        self.extra_time = self.excused
        self._blocked_before = self._admission.stalls.blocked
        self.began = now()

    def note_trouble(self, trouble: str) -> None:
        """Keeps the trouble for the calls that are turned away."""
        self._admission.trouble = trouble
        self._admission.stalls.note_trouble()

    def note_grant(self, grant: Json) -> None:
        self._admission.limit.note_grant(grant["ttl_ms"], grant["expires_in_ms"])

    def note_answer(self, answer: Answer) -> None:
        """Gives up the place, if the leader has decided the request. The time of other refusals says nothing."""
        admission = self._admission
        if self.began is not None and (answer.status == 200 or answer.code in UNMISTAKABLE):
            keeps_back = len(admission.queue) > admission.places
            admission.limit.note_answer(self.began, now(), self.blocked, keeps_back=keeps_back)
            admission.trouble = ""
            admission.stalls.note_answer()
            self.leave()

    def leave(self) -> None:
        """Gives up the place, or the wait for one. It may be called again."""
        if self._has_left:
            return
        self.began = None
        if self in self._admission.queue:
            self._admission.queue.remove(self)
        self._admission.admit()
        self._has_left = True


class Admissions:
    """The admissions of callers that share their limits."""

    def __init__(self, ticker: Ticker) -> None:
        self.waiters = Waiters()
        self.acquires = acquires = Admission("acquires", ticker=ticker)
        # Releases have more places than acquires, or they could fall behind for good.
        self.releases = Admission("releases", places_min=lambda: 2 * acquires.limit.size, ticker=ticker)


class Groups:
    """The admissions of one client in one process.

    Threads share theirs. The calls that take turns in one thread, such as the tasks of an event loop, have their own.
    They all stand still together, and their places must not be missing elsewhere then: a blocking call in an event
    loop would wait for tasks that it keeps from running.
    """

    def __init__(self) -> None:
        self.of_threads = Admissions(tick_in_thread)
        self._local = greenlets.original(_thread, "_local")()

    def of_loop(self, loop: asyncio.AbstractEventLoop) -> Admissions:
        """For the tasks of the loop that runs in this thread."""
        known: tuple[object, Admissions] | None = getattr(self._local, "of_loop", None)
        if known is None or known[0] is not loop:
            known = self._local.of_loop = loop, Admissions(tick_in_loop)
        return known[1]

    def of_this_thread(self) -> Admissions:
        """For the greenlets of this thread, or for the cleanup tasks of the background thread."""
        known: Admissions | None = getattr(self._local, "of_thread", None)
        if known is None:
            known = self._local.of_thread = Admissions(tick_in_hub)
        return known
