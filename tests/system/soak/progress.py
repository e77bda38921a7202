"""The rule that says whether a kind of work has stalled. Less work would also hide a leak."""

from collections import Counter

IDLE_WINDOWS_MAX = 3
# Contended locks are won at random, so a rate may fall this far by chance.
SLOWER_MAX = 4


class Progress:
    """How much of each kind was done in each window."""

    def __init__(self) -> None:
        self.windows: dict[str, list[int]] = {}

    def add(self, counts: list[Counter[str]]) -> None:
        """The counts of one window. They name each kind, also if none of it was done."""
        for kind in {kind for count in counts for kind in count}:
            self.windows.setdefault(kind, []).append(sum(count[kind] for count in counts))

    def stopped(self) -> list[str]:
        idle = [0] * IDLE_WINDOWS_MAX
        return sorted(kind for kind, done in self.windows.items() if done[-IDLE_WINDOWS_MAX:] == idle)

    def slowed(self) -> list[str]:
        """The kinds whose last quarter has far less than their first."""

        def has_slowed(done: list[int]) -> bool:
            quarter = len(done) // 4
            return sum(done[-quarter:]) * SLOWER_MAX < sum(done[:quarter])

        return sorted(kind for kind, done in self.windows.items() if has_slowed(done))

    def __str__(self) -> str:
        return ", ".join(f"{kind} {sum(done):,}" for kind, done in sorted(self.windows.items()))
