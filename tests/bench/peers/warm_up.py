"""The warm-up of a system: it runs under load until its rate has stopped rising."""

import time
from collections.abc import Callable
from statistics import mean
from typing import NamedTuple

# A JVM compiles beside its work for about this long. Meanwhile its rate can stand still, and then rise again.
JAVA_SECONDS_MIN = 30
SECONDS_MAX = 90
# A rate that rises by less than this factor is flat.
RISE_MAX = 1.05


class WarmUp(NamedTuple):
    seconds: float
    is_flat: bool


def until_flat(step: Callable[[], float], seconds_min: float = 0) -> WarmUp:
    """Repeats a step that returns a rate, until the last third of the steps is hardly faster than the third before."""
    began = time.monotonic()
    rates: list[float] = []
    while True:
        rates.append(step())
        seconds = time.monotonic() - began
        third = len(rates) // 3
        is_flat = third > 0 and mean(rates[-third:]) <= RISE_MAX * mean(rates[-2 * third : -third])
        if seconds >= seconds_min and (is_flat or seconds >= SECONDS_MAX):
            return WarmUp(seconds, is_flat)


def warning(what: str, seconds: float) -> str:
    """The line of a report for a system that never got flat."""
    return f"**Not warm:** {what} still got faster after {seconds:.0f} s, so its figures may be too low."
