"""The thread, greenlet or task that takes a lock, so that its own holds can be told from the others."""

import asyncio
import weakref
from collections.abc import Callable

from . import greenlets


class Caller:
    """The caller at this moment. It keeps no task or greenlet alive, because those refer to their guards."""

    def __init__(self, *, blocks: bool) -> None:
        self.blocks = blocks
        self._thread = greenlets.thread_mark()
        self._greenlet = _weakly(greenlets.spawned_greenlet())
        loop = asyncio._get_running_loop()
        self._task = _weakly(loop and asyncio.current_task(loop))

    @property
    def kind(self) -> str:
        return "task" if not self.blocks else "thread" if self._greenlet is None else "greenlet"

    @property
    def is_task(self) -> bool:
        return self._task is not None

    def is_same(self, other: Caller) -> bool:
        return other._thread is self._thread and other._greenlet == self._greenlet and other._task == self._task

    def holds_up(self, holder: Caller) -> bool:
        """Whether `holder` stands still while this caller waits. A blocking call stops all tasks of its thread."""
        if not self.blocks and holder._task is not None:
            return holder._task == self._task
        return holder._thread is self._thread and holder._greenlet == self._greenlet


def _weakly(target: object) -> Callable[[], object] | None:
    return None if target is None else weakref.ref(target)
