"""Locks between programs on different machines, kept by a Lockstead cluster.

    client = lockstead.Client()  # of the cluster at LOCKSTEAD_ENDPOINTS

    with client.lock("jobs/nightly", wait=10) as lock:
        write_report(fence=lock.fence)

`AsyncClient` is the same for asyncio. All times are in seconds.

PYTEST_DONT_REWRITE: because of the pytest plugin, pytest would otherwise warn if this package was imported before it.
"""

from ._events import WatchEvent
from .aio import AsyncClient, AsyncLock, AsyncWatch
from .client import Client, Lock, Watch
from .errors import AlreadyDone, Error, Held, NotHolder, Refused, Unavailable

__all__ = [
    "AlreadyDone",
    "AsyncClient",
    "AsyncLock",
    "AsyncWatch",
    "Client",
    "Error",
    "Held",
    "Lock",
    "NotHolder",
    "Refused",
    "Unavailable",
    "Watch",
    "WatchEvent",
]
