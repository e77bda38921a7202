"""Why a call failed."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any


class Error(Exception):
    """The base class of all errors here."""


class Held(Error):
    """Somebody else has the lock, or waits for it.

    `holders` says who, as in the JSON of the API. `expires_in` is in how many seconds the lock is free at the latest if
    nobody renews it, or None if that is unknown. `name` is the lock that is in the way. `holder_count` and
    `permits_taken` count all its holders, while `holders` has only the oldest 100 at most.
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
    ) -> None:
        super().__init__(message)
        self.holders = list(holders)
        self.expires_in = expires_in
        self.name = name
        self.holder_count = len(self.holders) if holder_count is None else holder_count
        self.permits_taken = self.holder_count if permits_taken is None else permits_taken


class NotHolder(Error):
    """The lock isn't yours any more: it was lost, released or broken. Somebody else may have it."""


class Refused(Error):
    """The request is wrong, or the cluster grants nothing now. `code` says why, for programs."""

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


class Unavailable(Error):
    """No node could do it, or say whether it was done. The message says what each node did."""
