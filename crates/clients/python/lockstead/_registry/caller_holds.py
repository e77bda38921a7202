"""The header `lockstead-holds`, which tells the leader what the caller of a waiting acquire holds.

Invariants:
1. A hold is stated as a fact only to the thread, greenlet or task whose own `with` statement has it.
2. A context has only the numbers of its latest holds. So it keeps no client alive, and is cheap to search.
3. A number means nothing once its hold has ended, or in a forked child.
"""

import functools
import inspect
import itertools
import os
import re
from collections import defaultdict
from contextvars import ContextVar
from types import FrameType

from .._cluster import Cluster
from .._platform.caller import Caller
from .._platform.interrupts import is_entering_with
from .._renewer.hold import Hold

FENCES_MAX = 32
# A word of LOCKSTEAD_EXEC whose fencing token is above 0.
EXEC_WORD = re.compile(r"(?<!\S)[0-9]+:([1-9][0-9]{0,18})(?!\S)")

_numbers = itertools.count()


class _OpenHolds:
    """The open holds of one kind, each with its caller."""

    def __init__(self, kind: str) -> None:
        self._by_pid: defaultdict[int, dict[int, tuple[Hold, Caller]]] = defaultdict(dict)
        self._latest: ContextVar[tuple[int, ...]] = ContextVar(f"lockstead_{kind}", default=())

    @property
    def of_process(self) -> dict[int, tuple[Hold, Caller]]:
        return self._by_pid[os.getpid()]

    def of_context(self, cluster: Cluster) -> list[tuple[Hold, Caller]]:
        entries = filter(None, map(self.of_process.get, self._latest.get()))
        return [(hold, caller) for hold, caller in entries if hold.cluster.may_be(cluster)]

    def add(self, hold: Hold, caller: Caller) -> int:
        number = next(_numbers)
        entries = self.of_process
        remove = functools.partial(entries.pop, number, None)
        hold.watchers.add(remove)
        entries[number] = hold, caller
        if not hold.is_active:  # Its watchers may have been called already.
            remove()
        self._latest.set((number, *filter(entries.get, self._latest.get()))[:FENCES_MAX])
        return number


_blocks = _OpenHolds("blocks")
_guards = _OpenHolds("guards")
_has_asked_for_token = False


class Listing:
    """The entry of one guard. One that `is_for_block` has none until then, so that other callers need not guess."""

    def __init__(self, hold: Hold, *, is_for_block: bool) -> None:
        self._hold = hold
        self._guard_number = None if is_for_block else _guards.add(hold, hold.caller)

    def enter(self, frame: FrameType | None) -> None:
        """`frame` is the one that has called `__enter__`, or awaits `__aenter__`."""
        caller = Caller(blocks=self._hold.caller.blocks)
        if self._guard_number is not None:
            _guards.of_process.pop(self._guard_number, None)
        kind = _blocks if frame and _is_own_block(frame, caller) else _guards
        kind.add(self._hold, caller)


def note_bare_token() -> None:
    global _has_asked_for_token
    _has_asked_for_token = True


def header(caller: Caller, cluster: Cluster) -> str:
    """Call this in the caller's context. A task inherits that of its parent, which may not wait for it."""
    blocks = _blocks.of_context(cluster)
    guards = _guards.of_context(cluster)
    facts = [hold.fence for hold, holder in blocks if holder.is_same(caller)]
    facts += map(int, EXEC_WORD.findall(os.environ.get("LOCKSTEAD_EXEC", "")))
    fences = list(dict.fromkeys(facts + [hold.fence for hold, _ in blocks + guards]))
    items = [str(fence) if fence in facts else f"{fence}?" for fence in fences[:FENCES_MAX]]
    if _has_asked_for_token or len(_guards.of_process) > len(guards) or len(fences) > FENCES_MAX:
        items.append("?")
    return ",".join(items) or "none"


def _is_own_block(frame: FrameType, caller: Caller) -> bool:
    """An `ExitStack`, a generator or a coroutine outside asyncio can leave a block open while its thread serves others."""
    suspends = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR | (0 if caller.is_task else inspect.CO_COROUTINE)
    return not frame.f_code.co_flags & suspends and is_entering_with(frame)
