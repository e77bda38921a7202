"""The rule for growth, with the soak's tolerances, on synthetic series of a short run and of a long one."""

import random

import pytest

from tests.system.soak.growth import SAMPLES_MIN, Tolerance, trend
from tests.system.soak.limits import tolerances

# The minutes and the samples of each run.
RUNS = pytest.mark.parametrize(("minutes", "count"), [(6, 16), (90, 240), (1_440, 3_840)])


def verdicts(column, minutes, count, value):
    """Of 50 noisy series. `value` gets the part of the run that is over, the sample's number, and dice."""
    series = ([value(n / count, n, dice) for n in range(count)] for dice in map(random.Random, range(50)))
    return {trend(one, tolerances(minutes)[column]).keeps_growing for one in series}


def sawtooth(n, dice):
    return 40 + 8 * (n % 3) + dice.uniform(0, 1)


def jitter(dice):
    """A third either way, and one sample in five is a failover."""
    return dice.uniform(0.67, 1.33) * (30 if dice.random() < 0.2 else 1)


@RUNS
def test_a_sawtooth_is_flat(minutes, count):
    assert verdicts("disk_mib_1", minutes, count, lambda _, n, dice: sawtooth(n, dice)) == {False}


@RUNS
def test_a_sawtooth_whose_floor_rises_grows(minutes, count):
    assert verdicts("disk_mib_1", minutes, count, lambda at, n, dice: sawtooth(n, dice) + 100 * at) == {True}


@RUNS
def test_a_cache_that_fills_in_the_warm_up_is_flat(minutes, count):
    assert verdicts("memory_mib_1", minutes, count, lambda at, *_: 20 + 400 * min(at, 0.25)) == {False}


@RUNS
def test_the_tallies_of_a_leader_are_flat_whenever_its_term_begins(minutes, count):
    def memory(at, _, dice, begin):
        return 80 + 12 * min(max(at - begin, 0) * minutes / 60, 1) + dice.uniform(0, 1)

    for begin in 0, 0.25, 0.5:
        assert verdicts("memory_mib_1", minutes, count, lambda *args, begin=begin: memory(*args, begin)) == {False}


@RUNS
def test_two_more_segments_are_flat(minutes, count):
    assert verdicts("disk_mib_1", minutes, count, lambda at, *_: 40 + 16 * (at >= 0.5)) == {False}
    assert verdicts("disk_mib_1", minutes, count, lambda at, *_: 40 + 8 * (at >= 0.5) + 8 * (at >= 0.75)) == {False}


@RUNS
def test_a_leak_of_60_bytes_for_each_lock_grows(minutes, count):
    leaked_mib = 60 * 1_000 * 60 * minutes / 2**20
    assert verdicts("memory_mib_1", minutes, count, lambda at, _, dice: 80 + leaked_mib * at + dice.random()) == {True}


@RUNS
def test_a_leak_that_begins_late_or_comes_in_one_step_grows(minutes, count):
    assert verdicts("descriptors_1", minutes, count, lambda at, *_: 40 + 400 * max(at - 0.7, 0)) == {True}
    assert verdicts("memory_mib_1", minutes, count, lambda at, *_: 80 + 80 * (at > 0.6)) == {True}


@pytest.mark.parametrize(("minutes", "count"), [(90, 240), (1_440, 3_840)])
def test_a_leak_in_the_last_tenth_grows(minutes, count):
    assert verdicts("memory_mib_2", minutes, count, lambda at, *_: 80 + 1_000 * max(at - 0.9, 0)) == {True}


@RUNS
def test_one_descriptor_for_each_window_grows(minutes, count):
    assert verdicts("descriptors_1", minutes, count, lambda _, n, __: 40 + n) == {True}


@RUNS
def test_a_machine_that_gets_slower_by_a_third_twice_is_flat(minutes, count):
    assert verdicts("p99_ms", minutes, count, lambda at, *_: 30 * 1.33 ** ((at >= 0.5) + (at >= 0.75))) == {False}


def test_failovers_and_jitter_are_flat():
    assert verdicts("p99_ms", 90, 240, lambda _, __, dice: 30 * jitter(dice)) == {False}


def test_a_latency_that_rises_with_the_work_done_grows():
    assert verdicts("p99_ms", 90, 240, lambda at, _, dice: (10 + 200 * at) * dice.uniform(0.9, 1.1)) == {True}


def test_a_latency_that_doubles_in_each_quarter_grows_despite_failovers_and_jitter():
    assert verdicts("p99_ms", 90, 240, lambda at, _, dice: 10 * 16**at * jitter(dice)) == {True}


def test_too_few_samples_are_no_success():
    with pytest.raises(ValueError, match="no trend"):
        trend([1] * (SAMPLES_MIN - 1), Tolerance(1))
