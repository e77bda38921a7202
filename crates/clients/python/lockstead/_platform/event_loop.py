"""Calls on an asyncio event loop.

The loop only says when to go on. The sockets belong to the client, so they can be kept from one loop to the next, and
whatever has arrived is read in the same turn in which a timer is noticed.
"""

import asyncio
import functools
import os
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from .forks import stop_in_child
from .steps import Interest, Steps, Wait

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
            watch = LoopWait(loop, wait, functools.partial(wake, woken))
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


class LoopWait:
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
