"""A table of sets that threads and signal handlers can change without a mutex.

A version of the table is never changed. A change builds the next one, and links it with one `dict.setdefault`. If
another change was faster, it starts again. So an interruption leaves a change either whole or undone.
"""

import os
from collections.abc import Callable

# A change copies only one part of the table.
PARTS = 256


class _Version[T]:
    def __init__(self, sets: dict[str, frozenset[T]]) -> None:
        self.sets = sets
        self.link: dict[None, _Version[T]] = {}


class Table[T]:
    """A set for each name. Empty sets take no room, and in a forked child all are empty."""

    def __init__(self) -> None:
        # A recent version of each part, by process.
        self._parts: dict[tuple[int, int], _Version[T]] = {}

    def get(self, name: str) -> frozenset[T]:
        return self._latest(_part_of(name)).sets.get(name, frozenset())

    def add(self, name: str, item: T) -> None:
        self.change(name, lambda items: items | {item})

    def discard(self, name: str, item: T) -> None:
        self.change(name, lambda items: items - {item})

    def change(self, name: str, change: Callable[[frozenset[T]], frozenset[T]]) -> frozenset[T]:
        """Replaces a set in one step, and returns the new one. `change` may be called more than once."""
        part = _part_of(name)
        while True:
            old = self._latest(part)
            items = change(old.sets.get(name, frozenset()))
            new = _Version({**old.sets, name: items})
            if not items:
                del new.sets[name]
            if old.link.setdefault(None, new) is new:
                self._parts[part] = new
                return items

    def _latest(self, part: tuple[int, int]) -> _Version[T]:
        version = self._parts.get(part) or self._parts.setdefault(part, _Version({}))
        while later := version.link.get(None):
            version = later
        return version


def _part_of(name: str) -> tuple[int, int]:
    return os.getpid(), hash(name) % PARTS
