"""Why a call failed."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any


class Error(Exception):
    """The base class of all errors here."""


class Held(Error):
    """Somebody else has the lock, or waits for it.

    `holders` says who, as in the JSON of the API. `expires_in` is in how many seconds the lock is free at the latest if
    nobody renews it, or None if that is unknown. `name` is the lock that is in the way. `holder_count` and
    `permits_taken` count all its holders, while `holders` has only the oldest 100 at most.

    With a `schedule`, `period` is the period that you asked for, and `holder_period` the one that the holder runs, if any.

    If an operator has paused the lock, `paused` is the reason, and nobody else gets the lock either. Otherwise it is None.
    """

    def __init__(
        self,
        message: str,
        holders: Sequence[dict[str, Any]] = (),
        expires_in: float | None = None,
        *,
        name: str | None = None,
        holder_count: int | None = None,
        permits_taken: int | None = None,
        period: datetime | None = None,
        holder_period: datetime | None = None,
        paused: str | None = None,
    ) -> None:
        super().__init__(message)
        self.holders = list(holders)
        self.expires_in = expires_in
        self.name = name
        self.holder_count = len(self.holders) if holder_count is None else holder_count
        self.permits_taken = self.holder_count if permits_taken is None else permits_taken
        self.period = period
        self.holder_period = holder_period
        self.paused = paused


class AlreadyDone(Held):
    """This `period` of a scheduled job, or a later one, has succeeded. The next one begins at `next_period`.

    `last_success` is that run, as in the JSON of the API: `fence`, `period`, `started_at`, `duration_ms` and `host`.

    A job that an operator has paused is refused in the same way. Then `paused` is the reason, and `last_success` is
    empty. Otherwise `paused` is None.
    """

    def __init__(
        self,
        message: str,
        *,
        name: str | None = None,
        period: datetime | None = None,
        next_period: datetime | None = None,
        last_success: dict[str, Any] | None = None,
        paused: str | None = None,
    ) -> None:
        super().__init__(message, name=name, period=period, paused=paused)
        self.next_period = next_period
        self.last_success = last_success or {}


class NotHolder(Error):
    """The lock isn't yours any more: it was lost, released or broken. Somebody else may have it."""


class Refused(Error):
    """The request is wrong, or the cluster grants nothing now. `code` says why, for programs."""

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


class Unavailable(Error):
    """No node could do it, or say whether it was done. The message says what each node did."""
