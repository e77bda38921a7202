"""The guards of this process, and its acquires and releases in flight, so that guards of one owner can share a token.

Invariants:
1. A token is released only when no guard has it, and no acquire in flight can give it to a guard.
2. An acquire with an owner is not sent while a release that could free its token is in flight.
3. Each decision is one change of the set of the lock's lowest name. Holds and claims are listed under all their names.
4. Any function may be interrupted, and called again.
"""

import functools
import math
from collections.abc import Callable, Iterable
from typing import NamedTuple

from .._cluster import Cluster
from .._platform.caller import Caller
from .._platform.steps import Steps, now
from .._protocol.requests import Terms
from .._renewer.hold import KEPT_MIN, Hold
from .table import Table


class Claim:
    """An acquire in flight."""

    def __init__(self, terms: Terms, cluster: Cluster, caller: Caller, *, is_for_guard: bool) -> None:
        self.terms, self.cluster, self.caller, self.is_for_guard = terms, cluster, caller, is_for_guard
        # Tokens whose release this process has begun since the request was made. That release may end a grant of one.
        self.freed: set[str] = set()


class Release:
    """A release in flight. Without a `hold` it is one by the bare token, whose owner may be anybody."""

    def __init__(self, cluster: Cluster, timeout: float, hold: Hold | None = None, sender: object = None) -> None:
        self.cluster, self.hold, self.sender = cluster, hold, sender
        # Nobody waits for it after this, in case an interruption has left it behind.
        self.until = now() + timeout
        # For one that was put off: how to send it, until somebody does.
        self.send_late: Callable[[Release], Steps[None]] | None = None


class DeferredRelease(NamedTuple):
    """The release that ended guards of one token have left to others. `hold` is that of the latest."""

    hold: Hold
    timeout: float
    send_late: Callable[[Release], Steps[None]]
    kept_until: float = -math.inf
    # Not after a guard of the token was lost or dropped: its work may go on, and the lock's `delay` protects that.
    # Nor after a caller has got the bare token.
    is_owed: bool = True


Entry = Hold | Claim | Release | DeferredRelease
Entries = frozenset[Entry]

_table: Table[Entry] = Table()


def holds(name: str, cluster: Cluster) -> list[Hold]:
    """The holds of a lock whose guards still hold."""
    found = [entry for entry in _table.get(name) if isinstance(entry, Hold)]
    return [hold for hold in found if hold.cluster.may_be(cluster) and hold.valid_for()]


def is_nested(claim: Claim) -> bool:
    """Whether a guard of this process holds the lock with the same owner and terms."""
    terms = claim.terms
    return terms.owner is not None and any(_is_twin(claim, hold) for hold in holds(terms.names[0], claim.cluster))


def begin(claim: Claim) -> None:
    """Counts an acquire as in flight, until `withdraw`."""
    if claim.terms.owner is not None:
        for name in claim.terms.names:
            _table.add(name, claim)


def must_wait(claim: Claim) -> bool:
    """Whether a release is in flight that could free the token which the acquire would get."""
    return claim.terms.owner is not None and any(
        entry.cluster.may_be(claim.cluster) if entry.hold is None else _is_twin(claim, entry.hold)
        for name in claim.terms.names
        for entry in _table.get(name)
        if isinstance(entry, Release) and now() < entry.until
    )


def add(hold: Hold) -> None:
    """Counts a guard. One with an owner counts until `leave`, `withdraw` or `forget`, also after it was given up."""
    hold.watchers.add(functools.partial(_ended, hold))
    for name in hold.terms.names:
        _table.add(name, hold)


def join_bare(claim: Claim, token: str) -> None:
    """Drops a release that was put off, because a caller without a guard gets the token."""
    for entry in _table.change(min(claim.terms.names), lambda entries: _without_owing(entries, token)):
        # Another thread may have just made it due, and not announced it yet.
        if isinstance(entry, Release) and entry.hold and now() < entry.until:
            claim.freed.add(entry.hold.token)


def forget(hold: Hold) -> None:
    """Stops counting a guard that won't release its lock: it is lost, or was garbage-collected."""
    if hold.terms.owner is None:
        _discard(hold.terms.names, hold)
    else:
        _change(hold, lambda entries: _without_guard(entries, hold))


def withdraw(claim: Claim, unused: Hold | None = None) -> list[Release]:
    """Ends an acquire, and drops a hold that got no guard. Returns the releases that were put off and are due now."""
    if claim.terms.owner is None:
        return []
    if unused:
        _discard(sorted(claim.terms.names)[1:], unused)
    entries = _change(claim, lambda entries: entries - {claim, unused})
    return [entry for entry in entries if isinstance(entry, Release) and entry.sender is claim and entry.send_late]


def leave(deferred: DeferredRelease) -> Release | None:
    """Ends a guard with an owner. Returns the release if this guard has to send it; call `finish` after that."""
    hold = deferred.hold
    holds(hold.name, hold.cluster)  # This drops those that have expired unnoticed.

    def with_deferred(entries: Entries) -> Entries:
        if hold not in entries:
            return entries
        earlier = _deferred_of(entries, hold.token)
        kept_until = max(one.kept_until for one in [deferred, *earlier])
        return entries.difference([hold], earlier) | {deferred._replace(kept_until=kept_until)}

    entries = _change(hold, with_deferred)
    return next((entry for entry in entries if isinstance(entry, Release) and entry.hold is hold is entry.sender), None)


def announce_release(hold: Hold) -> None:
    """Tells the acquires of a bare token about a guard's release. It isn't put off for them, so it may cross a grant."""
    for entry in _table.get(hold.name):
        if isinstance(entry, Claim) and _is_twin(entry, hold):
            entry.freed.add(hold.token)


def finish(release: Release) -> None:
    """Lets the acquires go on that wait for a guard's release."""
    assert release.hold
    _table.discard(min(release.hold.terms.names), release)


def free(name: str, token: str, release: Release) -> None:
    """Prepares a release by the bare token: no guard holds that token afterwards. Call `finish_freeing` in any case."""
    _table.add(name, release)
    # In this order: a claim adds its hold first, and then looks at `freed`.
    for entry in _table.get(name):
        if isinstance(entry, Claim):
            entry.freed.add(token)
    for entry in _table.get(name):
        if isinstance(entry, Hold) and entry.token == token and entry.valid_for():
            entry.lose("not_holder")


def finish_freeing(name: str, release: Release) -> None:
    _table.discard(name, release)


def _ended(hold: Hold) -> None:
    if hold.lost_reason or hold.terms.owner is None:
        forget(hold)


def _discard(names: Iterable[str], entry: Entry) -> None:
    for name in names:
        _table.discard(name, entry)


def _change(sender: Hold | Claim, change: Callable[[Entries], Entries]) -> Entries:
    """Takes `sender` off the lists of its further names, and decides under its lowest one."""
    lowest, *further = sorted(set(sender.terms.names))
    _discard(further, sender)
    return _table.change(lowest, lambda entries: _settled(change(entries), sender))


def _settled(entries: Entries, sender: Hold | Claim) -> Entries:
    """Gives `sender` each deferred release that nobody can take over any more, or drops it."""
    for entry in entries:
        # Only interruptions leave these two behind.
        if isinstance(entry, Hold) and (entry.lost_reason or (entry.is_given_up and entry.deadline < now())):
            entries = _without_guard(entries, entry)
        elif isinstance(entry, Release) and entry.until < now():
            entries -= {entry}
    for deferred in entries:
        if isinstance(deferred, DeferredRelease) and not any(_may_take_over(entry, deferred.hold) for entry in entries):
            entries -= {deferred}
            # After the guard's deadline, another program with that owner may have the token.
            is_in_time = deferred.hold is sender or now() < deferred.hold.deadline
            if deferred.is_owed and is_in_time and deferred.kept_until - now() < KEPT_MIN:
                release = Release(deferred.hold.cluster, deferred.timeout, deferred.hold, sender)
                release.send_late = deferred.send_late
                entries |= {release}
    return entries


def _without_guard(entries: Entries, hold: Hold) -> Entries:
    return _without_owing(entries - {hold}, hold.token) if hold in entries else entries


def _without_owing(entries: Entries, token: str) -> Entries:
    found = _deferred_of(entries, token)
    return entries.difference(found).union(deferred._replace(is_owed=False) for deferred in found)


def _deferred_of(entries: Entries, token: str) -> list[DeferredRelease]:
    return [entry for entry in entries if isinstance(entry, DeferredRelease) and entry.hold.token == token]


def _may_take_over(entry: Entry, hold: Hold) -> bool:
    if isinstance(entry, Hold):
        return entry.token == hold.token
    return isinstance(entry, Claim) and entry.is_for_guard and _is_twin(entry, hold)


def _is_twin(claim: Claim, hold: Hold) -> bool:
    """Whether the cluster would answer the acquire with the token of this hold."""
    return claim.terms.nests_in(hold.terms) and claim.cluster.may_be(hold.cluster)
