"""The rule for work that stalls."""

from collections import Counter

from tests.system.soak.progress import Progress


def after(names):
    progress = Progress()
    for done in names:
        progress.add([Counter({"names": done}), Counter({"waits": 5, "names": 0})])
    return progress.stopped(), progress.slowed()


def test_uneven_work_with_idle_windows_is_progress():
    assert after([9, 20, 0, 0, 14, 3, 8, 11, 30, 12, 0, 0]) == ([], [])


def test_three_idle_windows_in_a_row_are_a_stop():
    assert after([9, 20, 0, 0, 0])[0] == ["names"]


def test_work_that_only_trickles_has_slowed():
    assert after([20_000] * 9 + [250] * 3) == ([], ["names"])
