"""The checks of a caller's arguments. They run before anything is sent."""

import enum
import json
import math
import numbers
import operator
import os
import socket
import sys
import uuid
from collections.abc import Collection, Iterable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple, SupportsFloat

from .._jobs.zone import Zone, host_zone
from .._platform import log

Json = dict[str, Any]
Duration = float | timedelta
Labels = Mapping[str, str | float | enum.Enum | uuid.UUID | os.PathLike[str]]
Names = str | Iterable[str]

LABEL_BYTES_MAX = 256


class Share(NamedTuple):
    """How much of a lock to take. The default is all of it."""

    shared: bool = False
    limit: int | None = None
    permits: int | None = None

    @property
    def taken(self) -> int:
        return self.permits or 1

    @property
    def bound(self) -> float:
        """The most permits that all holders may take together."""
        return math.inf if self.shared else self.limit or 1

    def fields(self) -> Json:
        """The fields of a request, without unused ones."""
        fields = {"mode": "shared" if self.shared else None, "limit": self.limit, "permits": self.permits}
        return {field: value for field, value in fields.items() if value is not None}


class Schedule(NamedTuple):
    """The schedule of a job, and the caller's time if it gave one."""

    expression: str
    # None for the host's zone. That is read for each acquire, because a decorator may outlive the host's zone data.
    zone: Zone | None
    at: datetime | None

    def fields(self) -> Json:
        at = (self.at or datetime.now(UTC)).isoformat(timespec="milliseconds")
        return {"schedule": self.expression, **_zone(self.zone).fields(), "at": at}


class Terms(NamedTuple):
    """What an acquire asks for. Times are in seconds."""

    names: tuple[str, ...]
    share: Share
    ttl_ms: int
    wait: float
    owner: str | None
    delay_ms: int
    labels: dict[str, str]
    keep: float
    schedule: Schedule | None
    # It asks for any one of the names.
    is_pool: bool = False

    def narrowed_to(self, granted: str) -> Terms:
        """What was granted: for a pool, the terms of that one lock."""
        return self._replace(names=(granted,), is_pool=False) if self.is_pool else self

    def nests_in(self, other: Terms) -> bool:
        """Whether both have one owner and ask for the same, so that the cluster gives them one token."""
        mine, theirs = ((one.owner, set(one.names), one.share.taken, one.share.bound) for one in (self, other))
        return self.owner is not None and mine == theirs

    def fits_beside(self, holds: Collection[Terms]) -> bool:
        """Whether a lock that has only these holds would be granted. An owner can't hold it on two different terms."""
        if same_owner := [hold for hold in holds if hold.owner is not None and hold.owner == self.owner]:
            return any(map(self.nests_in, same_owner))
        shares = [self.share, *(hold.share for hold in holds)]
        return not holds or sum(share.taken for share in shares) <= min(share.bound for share in shares)

    def request(self) -> Json:
        """The body of the request. The labels say which program has the lock, unless the caller's own say that."""
        program = os.path.basename("".join(sys.argv[:1]))
        labels = {"host": socket.gethostname(), "pid": str(os.getpid()), "program": program, **self.labels}
        cut = {
            key: label.encode(errors="replace")[:LABEL_BYTES_MAX].decode(errors="ignore")
            for key, label in labels.items()
        }
        field = "any_of" if self.is_pool else "names"
        locks = {field: list(self.names)} if self.is_pool or len(self.names) > 1 else {"name": self.names[0]}
        body = {**locks, **self.share.fields(), "ttl_ms": self.ttl_ms, "owner": self.owner, "delay_ms": self.delay_ms}
        if self.owner is not None:  # So that no late release of an earlier use can end this one.
            body["new_use"] = True
        schedule = self.schedule.fields() if self.schedule else {}
        return {**body, **schedule, "metadata": cut, "unless_done": self.keep > 0}


def terms(
    name: str | None,
    ttl: Duration,
    wait: Duration = 0.0,
    owner: str | None = None,
    delay: Duration = 0.0,
    labels: Labels | None = None,
    keep: Duration = 0.0,
    *,
    shared: bool,
    limit: int | None,
    permits: int | None,
    also: Names | None,
    any_of: Iterable[str] | None = None,
    schedule: str | None = None,
    zone: str | Zone | None = None,
    at: datetime | None = None,
) -> Terms:
    further = _further_names(also)
    wanted = Terms(
        names=(string("name", name), *further) if any_of is None else _pool(any_of),
        share=_share(shared, limit, permits),
        ttl_ms=ttl_ms(ttl),
        wait=_wait(wait),
        owner=None if owner is None else string("owner", owner),
        delay_ms=ms(_finite("delay", delay)),
        labels=_labels(labels or {}),
        keep=keep_seconds(keep),
        schedule=_schedule(schedule, zone, at),
        is_pool=any_of is not None,
    )
    if wanted.is_pool:
        given = {
            "a name": name,
            "also": further or None,
            "owner": owner,
            "schedule": schedule,
            "keep": wanted.keep or None,
        }
        if used := [option for option, value in given.items() if value is not None]:
            raise ValueError(f"any_of can't be used with {' or '.join(used)}")
    if wanted.keep and wanted.share != Share():
        raise ValueError("keep needs an exclusive lock: it can't be used with shared or limit")
    others = {
        "keep": wanted.keep,
        "owner": owner is not None,
        "shared": shared,
        "limit": limit,
        "also": wanted.names[1:],
    }
    if wanted.schedule and (used := [option for option, value in others.items() if value]):
        raise ValueError(f"schedule can't be used with {' or '.join(used)}")
    return wanted


def declaration(name: str, schedule: str, zone: str | Zone | None, overdue_after: Duration | None) -> Json:
    """The request that declares a job."""
    request: Json = {"name": string("name", name), "schedule": string("schedule", schedule), **_zone(zone).fields()}
    if overdue_after is None:
        return request
    number = _finite("overdue_after", overdue_after)
    if number < 0:
        raise ValueError(f"overdue_after must not be negative, but is {number:g} s")
    return {**request, "overdue_after_ms": ms(number)}


def string(option: str, value: object) -> str:
    if not isinstance(value, str):
        raise wrong_type(option, "a string", value)
    return value


def integer(option: str, value: Any) -> int:
    if isinstance(value, bool) or not hasattr(value, "__index__"):
        raise wrong_type(option, "an integer", value)
    return operator.index(value)


def boolean(option: str, value: object) -> bool:
    if value is not None and not isinstance(value, bool):
        raise wrong_type(option, "True or False", value)
    return bool(value)


def path(option: str, value: object) -> str:
    if not isinstance(value, (str, bytes, os.PathLike)):
        raise wrong_type(option, "the path of a file", value)
    return os.fsdecode(value)


def seconds(option: str, value: object) -> float:
    """A duration, which may be negative or infinite."""
    if isinstance(value, timedelta):
        value = value.total_seconds()
    # The check for a protocol is slow, so the usual types come before it.
    if isinstance(value, (str, bytes, complex)) or not isinstance(value, (float, int, SupportsFloat)):
        raise wrong_type(option, "a number of seconds or a timedelta", value)
    try:
        number = float(value)
    except OverflowError:
        raise ValueError(f"{option} is too large") from None
    if math.isnan(number):
        raise ValueError(f"{option} must be a number of seconds, not NaN")
    return number


def _wait(wait: object) -> float:
    if wait is True:
        log.warn_once("wait=True waits for only one second: give a number of seconds, or math.inf to wait for ever")
    return max(0.0, seconds("wait", wait))


def ttl_ms(ttl: object) -> int:
    """A tiny TTL is not rounded to 0, because that means 30 s."""
    number = _finite("ttl", ttl)
    return max(1, ms(number)) if number > 0 else 0


def keep_seconds(keep: object) -> float:
    number = _finite("keep", keep)
    if number < 0:
        raise ValueError(f"keep must not be negative, but is {number:g} s")
    return number


def keep_after_work(keep: object) -> float:
    """A period that has ended during the work leaves nothing to keep."""
    return max(0.0, _finite("keep", keep))


def ms(duration: float) -> int:
    return round(duration * 1000)


def wrong_type(option: str, wanted: str, value: object) -> TypeError:
    """The message leaves the value out, because it may be a secret."""
    return TypeError(f"{option} must be {wanted}, not {type(value).__name__}")


def _finite(option: str, value: object) -> float:
    number = seconds(option, value)
    if math.isinf(number * 1000):
        raise ValueError(f"{option} must be a finite number of seconds, not {number:g}")
    return number


def _further_names(also: object) -> list[str]:
    """A string is one name."""
    if also is None:
        return []
    if isinstance(also, str):
        return [also]
    if isinstance(also, (bytes, bytearray)) or not isinstance(also, Iterable):
        raise wrong_type("also", "a list of names", also)
    return [string("each name in also", name) for name in also]


def _pool(any_of: object) -> tuple[str, ...]:
    if isinstance(any_of, (str, bytes, bytearray)) or not isinstance(any_of, Iterable):
        raise wrong_type("any_of", "a list of names", any_of)
    if names := tuple(string("each name in any_of", name) for name in any_of):
        return names
    raise ValueError("any_of is empty: it needs at least one name")


def _share(shared: object, limit: object, permits: object) -> Share:
    share = Share(boolean("shared", shared), _count("limit", limit), _count("permits", permits))
    if share.shared and (share.limit or share.permits):
        raise ValueError("shared can't be used with limit or permits: a shared lock has no limit")
    if share.permits and not share.limit:
        raise ValueError("permits needs a limit")
    return share


def _schedule(expression: object, zone: object, at: object) -> Schedule | None:
    if expression is None:
        if zone is not None or at is not None:
            raise ValueError(f"{'at' if zone is None else 'zone'} needs a schedule")
        return None
    time = None if at is None else _in_utc("at", at)
    checked = Schedule(string("schedule", expression), _zone(zone), time)
    return checked._replace(zone=None) if zone is None else checked


def _zone(zone: object) -> Zone:
    if isinstance(zone, Zone):  # From an adapter, which knows what its scheduler follows.
        return zone
    return host_zone() if zone is None else Zone(string("zone", zone))


def _in_utc(option: str, value: object) -> datetime:
    if not isinstance(value, datetime):
        raise wrong_type(option, "a datetime", value)
    if value.utcoffset() is None:
        raise ValueError(f"{option} must be a datetime with a time zone: for local time, call its astimezone()")
    return value.astimezone(UTC)


def _count(option: str, value: object) -> int | None:
    if value is None:
        return None
    count = integer(option, value)
    if count < 1:
        raise ValueError(f"{option} must be at least 1, but is {count}")
    return count


def _labels(labels: object) -> dict[str, str]:
    if not isinstance(labels, Mapping):
        raise wrong_type("labels", "a dict", labels)
    return {_label("a key of labels", key): _label(f"labels[{key!r}]", value) for key, value in labels.items()}


def _label(option: str, value: object) -> str:
    if isinstance(value, enum.Enum):
        value = value.value
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return json.dumps(value)
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if isinstance(value, (numbers.Number, uuid.UUID)):
        return str(value)
    raise wrong_type(option, "a string, a number or a boolean", value)
