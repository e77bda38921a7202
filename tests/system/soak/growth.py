"""The rule that says whether a series keeps growing.

A run has four quarters, and the first is the warm-up. The level of each other quarter is its lower quartile: the
floor of a sawtooth, which neither peaks nor a busy machine raise. A series keeps growing if either holds:

1. Its level rises by more than the tolerance twice in a row. A cache that fills up rises only once.
2. Its level rises by more than four tolerances in all, up to the last quarter or up to the last sixteenth of the run.
   That finds a leak that begins late, or that grows in rare steps.
"""

from collections.abc import Sequence
from statistics import quantiles
from typing import NamedTuple

# Three for each quarter.
SAMPLES_MIN = 12
TOLERANCES_IN_ALL = 4


class Tolerance(NamedTuple):
    """The rise from one quarter to the next that is no growth: an amount, or a share of the first level if that is more."""

    amount: float
    share: float = 0


class Trend(NamedTuple):
    """The levels of the last three quarters and of the end, and the rise that is allowed from one quarter to the next."""

    levels: tuple[float, float, float, float]
    allowed: float

    @property
    def keeps_growing(self) -> bool:
        first, second, third, end = self.levels
        rises_twice = min(second - first, third - second) > self.allowed
        return rises_twice or max(third, end) - first > TOLERANCES_IN_ALL * self.allowed

    def __str__(self) -> str:
        return f"{', '.join(f'{level:.1f}' for level in self.levels)} (tolerance {self.allowed:.1f})"


def trend(series: Sequence[float], tolerance: Tolerance) -> Trend:
    """The samples must be about evenly spaced in time. Too few raise `ValueError`."""
    if len(series) < SAMPLES_MIN:
        raise ValueError(f"{len(series)} samples show no trend: {SAMPLES_MIN} are needed")

    first, second, third = (level(series[len(series) * n // 4 : len(series) * (n + 1) // 4]) for n in (1, 2, 3))
    end = level(series[-max(len(series) // 16, SAMPLES_MIN // 4) :])
    return Trend((first, second, third, end), max(tolerance.amount, tolerance.share * first))


def level(samples: Sequence[float]) -> float:
    return quantiles(samples, n=4, method="inclusive")[0]
