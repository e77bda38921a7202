"""The terms of an acquire, and the bodies and queries of requests."""

import math
import os
import socket
import sys
from collections.abc import Callable, Collection
from datetime import UTC, datetime
from typing import NamedTuple
from urllib.parse import quote, urlencode

from .values import Json, string, wrong_type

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


class Zone(NamedTuple):
    """An IANA name. With a POSIX `rule`, the name is a guess, and the node checks it against the rule."""

    name: str
    rule: str | None = None

    def fields(self) -> dict[str, str]:
        return {"zone": self.name, **({"zone_rule": self.rule} if self.rule else {})}


class Schedule(NamedTuple):
    """The schedule of a job, and the caller's time if it gave one."""

    expression: str
    # None for the host's zone. That is read for each acquire, because a decorator may outlive the host's zone data.
    zone: Zone | None
    at: datetime | None

    def fields(self, host_zone: Callable[[], Zone]) -> Json:
        at = (self.at or datetime.now(UTC)).isoformat(timespec="milliseconds")
        return {"schedule": self.expression, **(self.zone or host_zone()).fields(), "at": at}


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

    def request(self, host_zone: Callable[[], Zone]) -> Json:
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
        schedule = self.schedule.fields(host_zone) if self.schedule else {}
        return {**body, **schedule, "metadata": cut, "unless_done": self.keep > 0}


def proof(name: str, token: str) -> Json:
    return {"name": string("name", name), "token": string("token", token)}


def query(**fields: object) -> str:
    for field, value in fields.items():
        if value is None:
            raise wrong_type(field, "a string", value)
    return urlencode(fields, quote_via=quote)
