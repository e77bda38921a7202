"""The state that the acquires and releases of one client share."""

import asyncio
import os
import weakref
from collections.abc import Callable
from typing import Any

from .._admission.admission import AdmissionEntry, Admissions, Groups
from .._cleanup.queue import CleanupQueue
from .._cluster import Cluster
from .._platform import greenlets
from .._platform.steps import Steps
from .._protocol.requests import Terms
from .._protocol.responses import RENEW, keep_refused
from .._protocol.values import ms
from .._renewer.event_loop import LoopRenewer
from .._renewer.hold import KEPT_MIN, Hold
from .._renewer.thread import RenewerThread
from .._retry.loop import Budget, RetryLoop

# No lock is ever held with this token.
NO_TOKEN = "0" * 32


class Background:
    """A client's work in the background, and its calls under way. A forked child starts without any."""

    def __init__(self, cluster: Cluster) -> None:
        self.thread = RenewerThread(cluster)
        self.cleanup = CleanupQueue(self.thread)
        self.loops: dict[asyncio.AbstractEventLoop, LoopRenewer] = {}
        self.groups = Groups()
        weakref.finalize(self, self.thread.dismiss).atexit = False


class ClientState:
    """The base of `Calls`. Job stores pickle its fields, so they keep their names, and an old pickle lacks a new one."""

    def __init__(self, cluster: Cluster, timeout: float) -> None:
        self._timeout = timeout
        self._cluster = cluster
        self._keep_allowed = 0.0
        self._backgrounds: dict[int, Background] = {}

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_backgrounds": {}}

    @property
    def cluster(self) -> Cluster:
        return self._cluster

    @property
    def timeout(self) -> float:
        return self._timeout

    @property
    def background(self) -> Background:
        pid = os.getpid()
        return self._backgrounds.get(pid) or self._backgrounds.setdefault(pid, Background(self._cluster))

    def admissions(self, *, blocks: bool) -> Admissions:
        """Those of the caller. `blocks` says that it won't use asyncio."""
        background = self.background
        if not blocks and (loop := asyncio._get_running_loop()):
            return background.groups.of_loop(loop)
        if background.thread.is_current or greenlets.library():
            return background.groups.of_this_thread()
        return background.groups.of_threads

    def renew_in_thread(self, hold: Hold) -> None:
        self.background.thread.renew(hold)

    def renew_in_loop(self, hold: Hold) -> None:
        loops, loop = self.background.loops, asyncio.get_running_loop()
        if loop not in loops:
            for closed in [other for other in loops.copy() if other.is_closed()]:
                loops.pop(closed, None)
            loops[loop] = LoopRenewer(self._cluster, loop)
        loops[loop].renew(hold)

    def clean_up(self, task: Callable[[], Steps[None]]) -> Steps[None]:
        """Runs a cleanup task in the background, where nothing interrupts it, and waits a moment for it."""
        return self.background.cleanup.run(task)

    def check_keep(self, terms: Terms, budget: Budget, entry: AdmissionEntry) -> Steps[None]:
        """A keep that is refused only after the work would let every host do the work."""
        if terms.keep < KEPT_MIN or terms.keep <= self._keep_allowed:
            return
        request = {"name": terms.names[0], "token": NO_TOKEN, "ttl_ms": ms(terms.keep), "done": True}
        _, answer = yield from RetryLoop(self._cluster, RENEW, request, budget, on_trouble=entry.note_trouble).run()
        if answer.code == "invalid_ttl":
            raise keep_refused(terms.keep, answer)
        if answer.code == "not_holder":  # The acquire meets any other refusal too.
            self._keep_allowed = max(self._keep_allowed, terms.keep)
