"""Plain values, and the checks that an argument is one. They run before anything is sent."""

import math
import operator
import os
from datetime import timedelta
from typing import Any, SupportsFloat

Json = dict[str, Any]
Duration = float | timedelta


def string(option: str, value: object) -> str:
    if not isinstance(value, str):
        raise wrong_type(option, "a string", value)
    return value


def integer(option: str, value: Any) -> int:
    if isinstance(value, bool) or not hasattr(value, "__index__"):
        raise wrong_type(option, "an integer", value)
    return operator.index(value)


def boolean(option: str, value: object) -> bool:
    if value is not None and not isinstance(value, bool):
        raise wrong_type(option, "True or False", value)
    return bool(value)


def path(option: str, value: object) -> str:
    if not isinstance(value, (str, bytes, os.PathLike)):
        raise wrong_type(option, "the path of a file", value)
    return os.fsdecode(value)


def seconds(option: str, value: object) -> float:
    """A duration, which may be negative or infinite."""
    if isinstance(value, timedelta):
        value = value.total_seconds()
    # The check for a protocol is slow, so the usual types come before it.
    if isinstance(value, (str, bytes, complex)) or not isinstance(value, (float, int, SupportsFloat)):
        raise wrong_type(option, "a number of seconds or a timedelta", value)
    try:
        number = float(value)
    except OverflowError:
        raise ValueError(f"{option} is too large") from None
    if math.isnan(number):
        raise ValueError(f"{option} must be a number of seconds, not NaN")
    return number


def keep_after_work(keep: object) -> float:
    """A period that has ended during the work leaves nothing to keep."""
    return max(0.0, finite("keep", keep))


def ms(duration: float) -> int:
    return round(duration * 1000)


def wrong_type(option: str, wanted: str, value: object) -> TypeError:
    """The message leaves the value out, because it may be a secret."""
    return TypeError(f"{option} must be {wanted}, not {type(value).__name__}")


def finite(option: str, value: object) -> float:
    number = seconds(option, value)
    if math.isinf(number * 1000):
        raise ValueError(f"{option} must be a finite number of seconds, not {number:g}")
    return number
