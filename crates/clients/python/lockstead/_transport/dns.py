"""The IP addresses of host names. The last ones are kept, so that a DNS outage costs no lock.

Each new connection still asks for its name, so a node that has moved is found at once. All endpoints are looked up ahead
of time: after a failover, a client needs a node to which it has never connected.
"""

import math
import socket
from collections.abc import Generator
from typing import Any

from .._address import Address
from .._platform import greenlets
from .._platform.interrupts import is_from_handler, start_thread
from .._platform.steps import now

# How long a look-up may take before the last addresses are used.
HEAD_START = 0.25
# How often a client that sends requests looks up all its endpoints.
REFRESH_EVERY = 30.0

# Each is an address family, and what its sockets connect to.
Targets = list[tuple[int, Any]]


class HostNames:
    """The look-ups of one client in one process. They note what they find in `last_found`."""

    def __init__(self, endpoints: list[Address], last_found: dict[Address, Targets]) -> None:
        self._named = [address for address in endpoints if not _as_ip_address(address)]
        self._last_found = last_found
        self._lookups: dict[Address, _Lookup] = {}
        self._refresh_at = -math.inf

    def refresh(self) -> None:
        """Looks up all endpoints in the background, unless that was done lately."""
        if self._named and now() >= self._refresh_at:
            self._refresh_at = now() + REFRESH_EVERY
            for address in self._named:
                self._begin(address)

    def resolve(self, address: Address) -> Generator[None, None, Targets]:
        """Yields until it knows where to connect."""
        if targets := _as_ip_address(address):
            return targets
        lookup = self._begin(address)
        if not lookup.has_thread and address not in self._last_found:
            lookup.run()
        while not lookup.has_ended and (address not in self._last_found or now() < lookup.began + HEAD_START):
            yield None
        if address not in self._last_found:
            raise OSError(lookup.error)
        return self._last_found[address]

    def _begin(self, address: Address) -> _Lookup:
        lookup = self._lookups.get(address)
        if lookup is None or lookup.has_ended or not lookup.has_thread:
            lookup = _Lookup(address, self._last_found)
            self._lookups[address] = lookup
        return lookup


class _Lookup:
    """A look-up of a name, in a thread because it may block for long. All tries at that name share it."""

    def __init__(self, address: Address, last_found: dict[Address, Targets]) -> None:
        self.began = now()
        self.has_ended = False
        self.has_thread = True
        self.error = "the name has no address"
        self._address = address
        self._last_found = last_found
        try:
            start_thread("lockstead-lookup", self.run)
        except RuntimeError as error:  # No thread starts while the interpreter shuts down.
            if is_from_handler(error):
                raise
            self.has_thread = False

    def run(self) -> None:
        try:
            if targets := _look_up(self._address):
                self._last_found[self._address] = targets
        except (OSError, ValueError) as error:
            self.error = str(error)
        finally:
            self.has_ended = True


def _as_ip_address(address: Address) -> Targets:
    """Empty if the host is a name."""
    try:
        return _look_up(address, socket.AI_NUMERICHOST)
    except socket.gaierror, UnicodeError:
        return []


def _look_up(address: Address, flags: int = 0) -> Targets:
    getaddrinfo = greenlets.original(socket, "getaddrinfo")
    found = getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM, flags=flags)
    return [(family, target) for family, _, _, _, target in found]
