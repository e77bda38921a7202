"""The renewer of the locks that were taken on an asyncio event loop."""

import asyncio
import os

from .._cluster import Cluster
from .._platform import log
from .._platform.event_loop import LoopWait, call_soon
from .._platform.steps import NAP_MAX, Wait, now, ready
from .hold import Hold
from .renewer import Renewer


class LoopRenewer:
    """Runs a renewer in callbacks, which take one turn of the loop where a task takes two.

    Locks are renewed only while their loop turns: a program that hangs loses them.
    """

    def __init__(self, cluster: Cluster, loop: asyncio.AbstractEventLoop) -> None:
        self._renewer = Renewer(cluster)
        self._loop = loop
        self._watch: LoopWait | None = None
        self._wait: Wait | None = None
        self._pid = os.getpid()

    def renew(self, hold: Hold) -> None:
        """Renews a lock until it is lost or given up."""
        hold.watchers.add(lambda: self._tell(hold))
        self._tell(hold)

    def _tell(self, hold: Hold) -> None:
        self._renewer.inbox.append(hold)
        if asyncio._get_running_loop() is self._loop:
            # Waking the loop is a system call. For each of many losses, it would hand the GIL to any busy thread.
            self._loop.call_soon(self._read_inbox)
        else:
            call_soon(self._loop, self._read_inbox)

    def _read_inbox(self) -> None:
        if self._renewer.inbox:
            self._step()

    def _step(self) -> None:
        if self._watch:
            self._watch.cancel()
        if os.getpid() != self._pid:  # A forked child may go on running the loop, but renews nothing for its parent.
            return
        found = ready(self._wait.sockets) if self._wait else set()
        self._wait = Wait(now() + NAP_MAX)  # In case a signal handler raises in the step.
        try:
            with log.deferred():
                self._wait = self._renewer.step(found)
        finally:
            self._watch = self._wait and LoopWait(self._loop, self._wait, self._step)
