"""The client for asyncio."""

from collections.abc import AsyncIterator, Callable, Iterable
from datetime import datetime
from typing import Any

from ._access import Path
from ._api.decorator import decorator
from ._api.inputs import Labels, Names, declaration, terms
from ._awaiting import AsyncLock, Taking, take, take_token
from ._calls import TIMEOUT, Calls
from ._platform.event_loop import run
from ._platform.interrupts import is_called_by_with
from ._protocol.values import Duration, Json
from ._route import Route
from ._watch import AsyncWatch

__all__ = ["AsyncClient", "AsyncLock", "AsyncWatch", "Taking"]


class AsyncClient:
    """`Client` for asyncio, with the same methods. Any of them can be cancelled.

    A task that is cancelled while it waits for a lock leaves the queue. If it got the lock at that very moment, it
    releases it.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        timeout: Duration = TIMEOUT,
        key: str | None = None,
        ca: Path | None = None,
        key_file: Path | None = None,
    ) -> None:
        # Job stores pickle clients, so this field must stay.
        self._route = Route(endpoints, timeout, key, key_file, ca)

    @property
    def _calls(self) -> Calls:
        return self._route.calls()

    def lock(
        self,
        name: str | None = None,
        *,
        any_of: Iterable[str] | None = None,
        ttl: Duration = 30.0,
        wait: Duration = 0.0,
        owner: str | None = None,
        delay: Duration = 0.0,
        labels: Labels | None = None,
        keep: Duration = 0.0,
        shared: bool = False,
        limit: int | None = None,
        permits: int | None = None,
        also: Names | None = None,
        schedule: str | None = None,
        zone: str | None = None,
        at: datetime | None = None,
    ) -> Taking:
        """As `Client.lock`: `async with client.lock(name) as lock`, or `lock = await client.lock(name)`."""
        wanted = terms(
            name,
            ttl,
            wait,
            owner,
            delay,
            labels,
            keep,
            shared=shared,
            limit=limit,
            permits=permits,
            also=also,
            any_of=any_of,
            schedule=schedule,
            zone=zone,
            at=at,
        )
        return Taking(take(self._calls, wanted, is_for_block=is_called_by_with()))

    def locked[F: Callable[..., Any]](
        self,
        name: str,
        *,
        ttl: Duration = 30.0,
        wait: Duration = 0.0,
        owner: str | None = None,
        delay: Duration = 0.0,
        labels: Labels | None = None,
        keep: Duration = 0.0,
        shared: bool = False,
        limit: int | None = None,
        permits: int | None = None,
        also: Names | None = None,
        schedule: str | None = None,
        zone: str | None = None,
        at: datetime | None = None,
    ) -> Callable[[F], F]:
        """As `Client.locked`. A function that is not `async` blocks while it takes the lock."""
        wanted = terms(
            name,
            ttl,
            wait,
            owner,
            delay,
            labels,
            keep,
            shared=shared,
            limit=limit,
            permits=permits,
            also=also,
            schedule=schedule,
            zone=zone,
            at=at,
        )
        return decorator(self._route, wanted)

    async def acquire(
        self,
        name: str,
        *,
        ttl: Duration = 30.0,
        wait: Duration = 0.0,
        shared: bool = False,
        limit: int | None = None,
        permits: int | None = None,
        also: Names | None = None,
    ) -> str:
        """As `Client.acquire`."""
        wanted = terms(name, ttl, wait, shared=shared, limit=limit, permits=permits, also=also)
        return await take_token(self._calls, wanted)

    async def acquire_as(
        self,
        name: str,
        owner: str,
        *,
        ttl: Duration = 30.0,
        shared: bool = False,
        limit: int | None = None,
        permits: int | None = None,
        also: Names | None = None,
    ) -> str:
        """As `Client.acquire_as`."""
        wanted = terms(name, ttl, owner=owner, shared=shared, limit=limit, permits=permits, also=also)
        return await take_token(self._calls, wanted)

    async def renew(self, name: str, token: str, *, ttl: Duration | None = None) -> None:
        """As `Client.renew`."""
        await run(self._calls.renew(name, token, ttl))

    async def release(self, name: str, token: str) -> None:
        """As `Client.release`."""
        await run(self._calls.release(name, token, blocks=False))

    async def get(self, name: str) -> Json | None:
        """As `Client.get`."""
        return await run(self._calls.get(name))

    async def job(self, name: str) -> Json | None:
        """As `Client.job`."""
        return await run(self._calls.job(name))

    async def declare_job(
        self, name: str, schedule: str, *, zone: str | None = None, overdue_after: Duration | None = None
    ) -> datetime:
        """As `Client.declare_job`."""
        return await run(self._calls.declare_job(declaration(name, schedule, zone, overdue_after)))

    async def list(self, prefix: str = "") -> AsyncIterator[Json]:
        """As `Client.list`."""
        after: str | None = ""
        while after is not None:
            page = await run(self._calls.page(prefix, after))
            for lock in page["locks"]:
                yield lock
            after = page["next"]

    def watch(
        self, name: str, *, renewals: bool = False, outages: bool = False, after: str | None = None
    ) -> AsyncWatch:
        """As `Client.watch`, for `async with` and `async for`."""
        return AsyncWatch(self._calls.watch("name", name, renewals, outages, after))

    def watch_prefix(
        self, prefix: str, *, renewals: bool = False, outages: bool = False, after: str | None = None
    ) -> AsyncWatch:
        """As `Client.watch_prefix`."""
        return AsyncWatch(self._calls.watch("prefix", prefix, renewals, outages, after))

    async def break_lock(self, name: str, fence: int, reason: str, *, holder_is_dead: bool = False) -> Json:
        """As `Client.break_lock`."""
        return await run(self._calls.break_lock(name, fence, reason, holder_is_dead))
