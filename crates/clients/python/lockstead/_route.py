"""The choice of a client's cluster: its own, or in a test with the pytest fixture, the cluster of that test.

A program often makes its client at import, before any fixture has run. So the choice is made at each call. A guard or a
watch stays with the cluster where it began.

Job stores pickle `Route` with a client, so its module, its name and its fields must stay. It belongs to `_api`.
"""

import ipaddress
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from ._access import Path
from ._address import DEFAULT, Address, parse
from ._calls import Calls
from ._protocol.values import Duration
from .errors import Unavailable


class Route:
    """A client's way to its cluster. It has the arguments of `Client`."""

    def __init__(
        self,
        endpoints: str | Iterable[str] | None,
        timeout: Duration | None,
        key: str | None,
        key_file: Path | None,
        ca: Path | None,
    ) -> None:
        self._own = Calls(endpoints, timeout, key, key_file, ca)
        self._timeout = timeout
        # The test cluster at which the client was pointed, if any.
        self._home = next((one for one in tests.clusters if one.is_among(self._own.endpoints)), None)
        # A test may also set LOCKSTEAD_ENDPOINTS itself, as to a proxy. Such a client stays there.
        self._follows = endpoints is None and (self._home is not None or not tests.clusters)
        self._stand_in: tuple[_TestCluster, Calls] | None = None

    def __getstate__(self) -> dict[str, Any]:
        """A process that a test spawns knows of no fixture, so it gets the choice that is made here."""
        return {**vars(self), "_own": self.calls(), "_home": None, "_stand_in": None}

    def calls(self) -> Calls:
        """Raises `Unavailable` if a test might otherwise reach a real cluster."""
        if not tests.clusters and not tests.needs_cluster:
            return self._own
        clusters, endpoints = tests.clusters.copy(), self._own.endpoints
        has_lost_home = self._home is not None and self._home not in clusters
        if not (self._follows or has_lost_home or tests.is_of_shell(endpoints)):
            _refuse_other_hosts(endpoints)
            return self._own
        if not clusters:
            raise Unavailable(
                "nothing was sent, because the cluster of this test has not started yet, or has ended: "
                "a fixture that uses a client must depend on `lockstead_endpoints`"
            )
        cluster, stand_in = clusters[-1], self._stand_in
        if stand_in is None or stand_in[0] is not cluster:
            # It shares nothing with the client's own calls: no key, no cluster id, no leader and no connection.
            stand_in = self._stand_in = cluster, Calls(cluster.endpoints, self._timeout, "", None, "")
        return stand_in[1]


class _TestCluster:
    """One run of `lockstead dev`. A later one may have the same port."""

    def __init__(self, endpoints: str) -> None:
        self.endpoints = endpoints
        self._places = _places_in(endpoints)

    def is_among(self, addresses: list[Address]) -> bool:
        return self._places == set(map(_place, addresses))


class _Tests:
    """What the pytest plugin has said about the tests of this process."""

    def __init__(self) -> None:
        # Those that run. The last one is that of the current test.
        self.clusters: list[_TestCluster] = []
        # The latest test uses the fixture. That counts from before its first fixture until the next test begins.
        self.needs_cluster = False
        self._of_shell: set[tuple[str, int]] = set()

    def expect_cluster(self) -> None:
        self._note_shell()
        self.needs_cluster = True

    @contextmanager
    def served_by(self, endpoints: str) -> Iterator[None]:
        """Call this before LOCKSTEAD_ENDPOINTS is changed."""
        self._note_shell()
        cluster = _TestCluster(endpoints)
        self.clusters.append(cluster)
        try:
            yield
        finally:
            self.clusters.remove(cluster)

    def is_of_shell(self, addresses: list[Address]) -> bool:
        return not self._of_shell.isdisjoint(map(_place, addresses))

    def _note_shell(self) -> None:
        if not self.clusters:
            self._of_shell |= _places_in(os.environ.get("LOCKSTEAD_ENDPOINTS", DEFAULT))


def _refuse_other_hosts(endpoints: list[Address]) -> None:
    """A test may well have a proxy or a second cluster, but on this machine."""
    for address in endpoints:
        if not _is_loopback(address.host):
            raise Unavailable(
                f"nothing was sent, because {address} may be a real cluster, and the tests use `lockstead_endpoints`: "
                "make the client without endpoints, or with those of the fixture"
            )


def _places_in(endpoints: str) -> set[tuple[str, int]]:
    return {_place(address) for address in map(parse, re.findall(r"[^,\s]+", endpoints)) if address}


def _place(address: Address) -> tuple[str, int]:
    return "localhost" if _is_loopback(address.host) else address.host, address.port


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


tests = _Tests()
