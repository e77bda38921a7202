"""The clock on Linux. Each test has a copy of the module, so that the threads of other tests keep the real time."""

import importlib.util
import itertools
import sys
import time
from types import SimpleNamespace

import pytest

from lockstead._platform import steps

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs the clocks of Linux")


def now_with(clock_gettime):
    copy = importlib.util.module_from_spec(steps.__spec__)
    steps.__spec__.loader.exec_module(copy)
    copy.time = SimpleNamespace(**vars(time) | {"clock_gettime": clock_gettime})
    return copy.now


def test_a_suspend_counts_and_hides_no_later_slewing():
    readings = {}
    now = now_with(readings.get)
    for what, boot, monotonic, raw, expected in [
        ("at first", 100, 60, 50, 100),
        ("NTP slows the clock", 111, 71, 62, 112),
        ("the machine was suspended", 171, 71, 62, 172),
        ("NTP slows the clock after the suspend", 182, 82, 74, 184),
        ("both a suspend and a slowed clock", 253, 93, 86, 256),
    ]:
        readings.update({time.CLOCK_BOOTTIME: boot, time.CLOCK_MONOTONIC: monotonic, time.CLOCK_MONOTONIC_RAW: raw})
        assert now() == expected, what


@pytest.mark.parametrize("readings_before", [1, 2, 3, 4])
def test_a_switch_to_another_thread_between_two_readings_counts_once(readings_before):
    seconds = itertools.chain([0] * readings_before, itertools.repeat(1))
    now = now_with(lambda _: next(seconds))
    now()
    assert now() == 1
