"""The iterators that `watch` returns, for threads and for asyncio."""

import asyncio
import os
from contextlib import suppress
from typing import final

from .._events import WatchEvent
from .._platform import event_loop, steps
from .._platform.forks import stop_in_child
from .._platform.steps import Steps
from .watcher import Watcher, Watching


class _Events:
    """A watcher's events, one for each call. A call that is cancelled leaves the stream open.

    Nothing refers back to this object, so the connection closes as soon as the caller drops the watch.
    """

    def __init__(self, watcher: Watcher) -> None:
        self._watcher = watcher
        self._watching: Watching[None] = watcher.run()
        self._is_reading = False
        self._is_closed = False
        # The process that has asked for the first event.
        self._pid: int | None = None

    def next(self) -> Steps[WatchEvent | None]:
        """None if the watch is closed."""
        self._pid = self._pid or os.getpid()
        if not self._is_closed:
            stop_in_child(self._pid)
        if self._is_reading:
            raise RuntimeError("another thread or task is already reading this watch")
        try:
            self._is_reading = True
            while not self._is_closed:
                step = next(self._watching, None)
                if step is None:  # An exception has ended it, and the caller asks again.
                    self._watching = self._watcher.run()
                elif isinstance(step, WatchEvent):
                    return step
                else:
                    yield step
            return None
        finally:
            self._is_reading = False
            if self._is_closed:
                self.close()

    def close(self) -> None:
        """A socket must not be closed while a reader waits for it. So the reader is woken, and does that itself."""
        self._is_closed = True
        if self._is_reading:
            self._watcher.interrupt()
        else:
            with suppress(ValueError):  # Another thread is closing it just now.
                self._watching.close()


@final
class Watch:
    """An iterator of `WatchEvent`s that waits for each. Use it in a `with` block, or call `close`."""

    def __init__(self, watcher: Watcher) -> None:
        self._events = _Events(watcher)

    def close(self) -> None:
        """Closes the connection, and ends the iteration. Any thread or signal handler may call this."""
        self._events.close()

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> WatchEvent:
        event = steps.run(self._events.next())
        if event is None:
            raise StopIteration
        return event

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()


@final
class AsyncWatch:
    """`Watch` for asyncio. If the wait for an event is cancelled, as by a timeout, the next wait gets that event."""

    def __init__(self, watcher: Watcher) -> None:
        self._events = _Events(watcher)

    async def aclose(self) -> None:
        """Closes the connection, and ends the iteration. Any task may call this."""
        self._events.close()

    def __aiter__(self) -> AsyncWatch:
        return self

    async def __anext__(self) -> WatchEvent:
        await asyncio.sleep(0)  # Otherwise a backlog of events would keep the loop from renewing locks.
        event = await event_loop.run(self._events.next())
        if event is None:
            raise StopAsyncIteration
        return event

    async def __aenter__(self) -> AsyncWatch:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.aclose()
