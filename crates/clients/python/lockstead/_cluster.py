"""A client's knowledge of its cluster: which one it is, who leads, and which addresses work.

Job stores pickle `Cluster` with a client, so its module, its name and its fields must stay. It belongs to `_retry`.
"""

import math
import os
from typing import Any

from ._access import Access
from ._address import Address, parse
from ._platform.steps import now
from ._transport.connections import Pool
from ._transport.dns import HostNames, Targets

# For so long a failure outweighs that an address is the leader's, or was given by the caller.
FAILURE_COUNTS_FOR = 5.0


class Cluster:
    """What all calls of a client have learnt, so that each of them need not learn it again."""

    def __init__(self, endpoints: list[Address], access: Access) -> None:
        self.endpoints = endpoints
        self.access = access
        self.id: str | None = None
        # The leader's address, if it is none of the endpoints. From here it may lead anywhere.
        self.hint: Address | None = None
        # The hint, once a node of this cluster has answered there.
        self.verified: Address | None = None
        self.round_trips: dict[Address, float] = {}
        self.no_batches_until: dict[Address, float] = {}
        # Since when every batch has failed at an address, and when a single renewal was last served there.
        self.batches_fail_since: dict[Address, float] = {}
        self.served_alone: dict[Address, float] = {}
        self._leader: Address | None = None
        self._leader_header: str | None = None
        self._failed: dict[Address, float] = {}
        self._pools: dict[int, Pool] = {}
        # A forked child inherits these, unlike the look-ups that are under way.
        self._last_found: dict[Address, Targets] = {}

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_pools": {}}

    def __setstate__(self, state: dict[str, Any]) -> None:
        """An earlier release may have pickled it."""
        vars(self).update({"_last_found": {}, **state})

    @property
    def pool(self) -> Pool:
        """The connections of this process."""
        pid = os.getpid()
        return self._pools.get(pid) or self._pools.setdefault(
            pid, Pool(self.access.tls, HostNames(self.endpoints, self._last_found))
        )

    def may_be(self, other: Cluster) -> bool:
        """False only if the two are known to be different clusters."""
        return self.id is None or other.id is None or self.id == other.id

    def addresses(self) -> list[Address]:
        """Where a request may go, the best first. Of those that failed, the best is the one that failed first."""

        def rank(address: Address) -> tuple[int, float]:
            failed = self._failed.get(address, -math.inf)
            if self.is_failing(address):
                return 3, failed
            return 0 if address == self._leader else 1 if address in self.endpoints else 2, failed

        return sorted(self.unranked(), key=rank)

    def unranked(self) -> list[Address]:
        """As `addresses`, in any order."""
        verified = self.verified
        return self.endpoints if verified is None else [*self.endpoints, verified]

    def is_failing(self, address: Address) -> bool:
        return now() < self._failed.get(address, -math.inf) + FAILURE_COUNTS_FOR

    def has_failed(self, address: Address) -> None:
        """The address has not answered, or is slow."""
        self._failed[address] = now()
        if address == self.verified:
            self.verified = None

    def pass_over(self, address: Address) -> None:
        """Puts an address last. It leads again only once a response says so, however late the next call comes."""
        self._failed[address] = now()
        if address == self._leader:
            self._leader = self._leader_header = None

    def has_slowed(self, address: Address, silence: float) -> None:
        """A try has had no answer for `silence` seconds."""
        self.has_failed(address)
        # If a firewall has forgotten its connection, it has forgotten the idle ones too.
        self.pool.close_older(address, silence)

    def has_served(self, address: Address) -> None:
        self._failed.pop(address, None)

    def learn_leader(self, header: str | None) -> None:
        if header == self._leader_header:
            return
        self._leader_header = header
        leader = parse(header) if header and "://" in header and header.isprintable() else None
        self._leader = leader if leader in self.endpoints else None
        # Only our own CA vouches for any node. A certificate that every system trusts is easy to get.
        is_safe = self.access.tls is None or self.access.has_own_ca
        if leader is not None and leader != self.hint:
            is_hint = is_safe and leader not in self.endpoints and leader.scheme == self.endpoints[0].scheme
            self.hint, self.verified = leader if is_hint else None, None
