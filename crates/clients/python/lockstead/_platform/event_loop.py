"""Calls and renewals on an asyncio event loop.

The loop only says when to go on. The sockets belong to the client, so they can be kept from one loop to the next, and
whatever has arrived is read in the same turn in which a timer is noticed.
"""

import asyncio
import functools
import os
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from .._cluster import Cluster
from .._renewer.hold import Hold
from .._renewer.renewer import Renewer
from . import log
from .forks import stop_in_child
from .steps import NAP_MAX, Interest, Steps, Wait, now, ready

# The default loop of Windows can't watch sockets. There they are looked at this often.
POLL = 0.01


async def run[T](call: Steps[T]) -> T:
    """Runs a call to its end in this task. In a forked child it raises `Unavailable`."""
    loop = asyncio.get_running_loop()
    pid = os.getpid()
    try:
        while True:
            wait = next(call)
            stop_in_child(pid)  # A signal handler may fork in the middle of a step.
            woken: asyncio.Future[None] = loop.create_future()
            if wait.wakeup:
                wait.wakeup.listener = functools.partial(_wake_from_anywhere, woken)
            watch = _Watch(loop, wait, functools.partial(wake, woken))
            try:
                await woken
            finally:
                watch.cancel()
            stop_in_child(pid)
    except StopIteration as end:
        stop_in_child(pid)
        return cast(T, end.value)
    finally:
        call.close()


def wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


def _wake_from_anywhere(future: asyncio.Future[None]) -> None:
    """Within the loop, this saves a turn and two system calls."""
    if asyncio._get_running_loop() is future.get_loop():
        wake(future)
    else:
        call_soon(future.get_loop(), wake, future)


def call_soon(loop: asyncio.AbstractEventLoop, callback: Callable[..., object], *arguments: object) -> None:
    """From any thread. Does nothing if the loop is closed."""
    with suppress(RuntimeError):
        loop.call_soon_threadsafe(callback, *arguments)


class LoopRenewer:
    """Runs a renewer in callbacks, which take one turn of the loop where a task takes two.

    Locks are renewed only while their loop turns: a program that hangs loses them.
    """

    def __init__(self, cluster: Cluster, loop: asyncio.AbstractEventLoop) -> None:
        self._renewer = Renewer(cluster)
        self._loop = loop
        self._watch: _Watch | None = None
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
            self._watch = self._wait and _Watch(self._loop, self._wait, self._step)


class _Watch:
    """Calls back when a wait is over. Cancel it before any of its sockets is closed."""

    def __init__(self, loop: asyncio.AbstractEventLoop, wait: Wait, callback: Callable[[], None]) -> None:
        self._loop = loop
        self._watched: list[Interest] = []
        nap = wait.nap
        try:
            for socket in wait.sockets:
                self._watched.append(socket)
                (loop.add_writer if socket.writes else loop.add_reader)(socket.descriptor, callback)
        except NotImplementedError:
            self._watched, nap = [], min(nap, POLL)
        self._timer = loop.call_later(nap, callback)

    def cancel(self) -> None:
        self._timer.cancel()
        while self._watched:
            descriptor, writes = self._watched.pop()
            (self._loop.remove_writer if writes else self._loop.remove_reader)(descriptor)
