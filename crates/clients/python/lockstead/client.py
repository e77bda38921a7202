"""The client for programs without asyncio."""

from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from typing import Any

from ._access import Path
from ._acquire.call import AcquireCall
from ._api.decorator import decorator
from ._api.inputs import Labels, Names, declaration, terms
from ._blocking import Lock, take, take_token
from ._calls import TIMEOUT, Calls
from ._platform.interrupts import is_called_by_with
from ._platform.steps import run
from ._protocol.values import Duration, Json
from ._route import Route
from ._watch import Watch

__all__ = ["Client", "Lock", "Watch"]


class Client:
    """A client of one cluster. Threads can share it.

    `endpoints` are the addresses of its nodes, as a list or as in `http://10.0.0.1:7401,http://10.0.0.2:7401`, by
    default LOCKSTEAD_ENDPOINTS of the environment, or else `http://127.0.0.1:7401`. If no node can serve a call, the
    client tries again for `timeout` seconds, and then raises `Unavailable`. Every duration may also be a `timedelta`.

    Nodes at `https://` addresses may want a `key`, or one from a `key_file`: by default LOCKSTEAD_KEY of the
    environment, or else LOCKSTEAD_KEY_FILE. `ca` is a PEM file with the certificates to trust in place of those of the
    system, by default LOCKSTEAD_CA.

    The dictionaries that calls return are the JSON of the API, so their times are in milliseconds. Until you configure
    logging, warnings about declaring a job go to stderr.

    You may patch for gevent or eventlet before or after the import. A call that waits blocks only its own greenlet. One
    real thread renews all locks, so it goes on while a C call blocks all greenlets. The limits on requests in flight
    apply to all threads together, but per event loop with asyncio, and per thread with greenlets.

    An interrupted call waits up to a second for its release, and then leaves that to a background thread. An
    interrupted acquire with an `owner` leaves the queue, but releases nothing.

    A call or a watch that is under way at a fork goes on in the parent, and raises `Unavailable` in the child. To use
    `AsyncClient` in a child, start a new event loop.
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
    ) -> Lock:
        """Takes a lock that renews itself until the end of a `with` block, or until `Lock.release`.

        If somebody else still has it after `wait` seconds (`math.inf`: for ever), this raises `Held`. If the program
        dies, the lock becomes free after `ttl` seconds. It then stays taken for `delay` more, so that what was begun
        can end. Everyone can see the `labels`, of up to 256 bytes each: `host`, `pid` and `program` are there unless
        you set them.

        An `owner` who has the lock already gets it again, and this process releases it with its last guard. Threads that
        share an owner don't exclude each other.

        `keep` is for work that is to be done once in so many seconds: see `Lock.keep`. It takes the place of the
        release at the end of the `with` block, unless that raises. As soon as somebody else has done the work, the wait
        is over, and this raises `Held`. If the cluster keeps no lock for so long, this raises `Refused` at once.

        A `shared` lock has any number of holders, as long as nobody has it exclusively. With a `limit`, the lock is a
        semaphore: you take `permits` (by default 1) of that many. Neither works with `keep`. `also` names further
        locks: you get all of them or none, on the same terms and with one fence.

        `any_of` takes the place of `name`: a pool of 1 to 64 different locks, in order of preference. You get the first
        that is free, or else wait for whichever becomes free first. `Lock.name` says which. A `limit` applies to each
        of them, and `Held` describes the first. `any_of` doesn't work with `keep`, `owner`, `also` or `schedule`.

        `schedule` is a cron expression, for a job that is to succeed once in each of its periods. The period is the one
        that `at` (by default now) falls into, in the IANA time `zone` (by default this host's). If it has succeeded,
        also while you wait, this raises `AlreadyDone`. The `with` block ends with `Lock.done`, or with `Lock.failed` if
        it raises. `schedule` doesn't work with `keep`, `owner`, `shared`, `limit` or `also`.

        `at` needs a time zone. `sys.exit(0)` in the block is a success, except in a signal handler, in a callback of
        `loop.add_signal_handler`, or in `except KeyboardInterrupt`.
        """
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
        call = AcquireCall(self._calls, wanted, blocks=True, is_for_guard=True)
        try:
            return take(call, is_for_block=is_called_by_with())
        except BaseException:  # A signal handler may also raise just after `take` has returned.
            run(call.undo())
            raise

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
        """A decorator: each call of the function runs in a `with` block of `lock`, and may raise its errors.

        For an `async def`, the lock is taken as `AsyncClient` does. There is no `any_of`, because the function could
        not tell which lock it has.

        The function can't be a generator. With `schedule` or `keep`, only finished work counts. So the decorator waits
        for a returned future or list of futures, and for any awaitable that an `async def` returns. It raises
        `TypeError` for a lazy iterator such as `map`, and if a plain `def` returns something that needs an event loop.
        """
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

    def acquire(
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
        """Takes a lock and returns its token. It expires after `ttl` seconds unless you renew it.

        The other options are those of `lock`. Any one of the names renews or releases them all. There is no `any_of`,
        because a token doesn't tell which lock it is for.
        """
        wanted = terms(name, ttl, wait, shared=shared, limit=limit, permits=permits, also=also)
        return take_token(self._calls, wanted)

    def acquire_as(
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
        """Renews the lock if this owner has it, takes it if it is free, and raises `Held` otherwise.

        Only a hold with the same names, permits and limit is renewed. On other terms it is in the way.
        """
        wanted = terms(name, ttl, owner=owner, shared=shared, limit=limit, permits=permits, also=also)
        return take_token(self._calls, wanted)

    def renew(self, name: str, token: str, *, ttl: Duration | None = None) -> None:
        """Makes a lock last for `ttl` seconds from now, by default as long as when it was taken. Never shortens it."""
        run(self._calls.renew(name, token, ttl))

    def release(self, name: str, token: str) -> None:
        """Releases a lock at once. The guards of this process that have the token are lost."""
        run(self._calls.release(name, token, blocks=True))

    def get(self, name: str) -> Json | None:
        """Says who holds a lock and who waits for it, as the API does. None if nobody does."""
        return run(self._calls.get(name))

    def job(self, name: str) -> Json | None:
        """The record of a scheduled job, as in the API: its last start, success and failure. None if it has none."""
        return run(self._calls.job(name))

    def declare_job(
        self, name: str, schedule: str, *, zone: str | None = None, overdue_after: Duration | None = None
    ) -> datetime:
        """Makes a job known before its first run, so that it becomes overdue if it never runs. Safe to repeat.

        Returns when its next period begins. `schedule` and `zone` are those of `lock`. `overdue_after` is how long after
        the start of a period the job is overdue without a success.
        """
        return run(self._calls.declare_job(declaration(name, schedule, zone, overdue_after)))

    def list(self, prefix: str = "") -> Iterator[Json]:
        """The locks that are held and whose names begin with `prefix`, in the order of their names."""
        after: str | None = ""
        while after is not None:
            page = run(self._calls.page(prefix, after))
            yield from page["locks"]
            after = page["next"]

    def watch(self, name: str, *, renewals: bool = False, outages: bool = False, after: str | None = None) -> Watch:
        """Follows a lock: first its state, then each change. A watch may lag, so it protects nothing.

        With `renewals`, each renewal is an event too. With the `id` of an event as `after`, the watch goes on from
        there, or begins with a state if the node can't.

        It connects when you ask for the first event, and raises `Unavailable` if no node serves it within the client's
        `timeout`. After that it reconnects for ever, and loses or repeats no event, unless a new state replaces them.
        A node's refusal raises `Refused` at any time. With `outages`, an event "disconnected" says that every endpoint
        was tried in vain, and "reconnected" that this is over.
        """
        return Watch(self._calls.watch("name", name, renewals, outages, after))

    def watch_prefix(
        self, prefix: str, *, renewals: bool = False, outages: bool = False, after: str | None = None
    ) -> Watch:
        """As `watch`, for all locks whose names begin with `prefix`, which may be empty."""
        return Watch(self._calls.watch("prefix", prefix, renewals, outages, after))

    def break_lock(self, name: str, fence: int, reason: str, *, holder_is_dead: bool = False) -> Json:
        """Takes the lock away from the holder with this fence.

        Nobody else gets it for `free_in_ms` of the answer, while the holder may still count on it. `holder_is_dead`
        frees it at once.
        """
        return run(self._calls.break_lock(name, fence, reason, holder_is_dead))
