"""The checks of a caller's arguments. They run before anything is sent."""

import enum
import json
import numbers
import os
import uuid
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime

from .._jobs.zone import host_zone
from .._platform import log
from .._protocol.requests import Schedule, Share, Terms, Zone
from .._protocol.values import Duration, Json, boolean, finite, integer, ms, seconds, string, wrong_type

Labels = Mapping[str, str | float | enum.Enum | uuid.UUID | os.PathLike[str]]
Names = str | Iterable[str]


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
        delay_ms=ms(finite("delay", delay)),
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
    number = finite("overdue_after", overdue_after)
    if number < 0:
        raise ValueError(f"overdue_after must not be negative, but is {number:g} s")
    return {**request, "overdue_after_ms": ms(number)}


def _wait(wait: object) -> float:
    if wait is True:
        log.warn_once("wait=True waits for only one second: give a number of seconds, or math.inf to wait for ever")
    return max(0.0, seconds("wait", wait))


def ttl_ms(ttl: object) -> int:
    """A tiny TTL is not rounded to 0, because that means 30 s."""
    number = finite("ttl", ttl)
    return max(1, ms(number)) if number > 0 else 0


def keep_seconds(keep: object) -> float:
    number = finite("keep", keep)
    if number < 0:
        raise ValueError(f"keep must not be negative, but is {number:g} s")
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
