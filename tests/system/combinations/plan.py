"""The course that a row should take according to docs/exec.md. The test steers by it, and the rules refer to it."""

from tests.system.combinations.factors import FAILURES, INTERRUPTIONS, REFUSED, STREAMS, UNSTARTABLE, meets


def is_refused(row):
    return any(meets(row, pair) for pair in REFUSED)


def holds_several(row):
    return bool(row["also"]) or row["owner"] == "several"


def has_timer(row):
    return bool(row["schedule"] and row["repeat"])


def has_short_periods(row):
    """A period of a second has no room for a retry. With --catch-up, a long period can start at once instead."""
    return has_timer(row) and not (row["retries"] and row["catch-up"])


def repeats(row):
    """Whether one run follows another until exec is told to end."""
    if has_timer(row):
        return has_short_periods(row) and row["stdin"] not in STREAMS
    return bool(row["repeat"])


def runs_due(row):
    """The number of runs, without the one in which the test ends --repeat."""
    if is_refused(row) or row["rival"] == "stays" or row["owner"] == "released" or row["ending"] in UNSTARTABLE:
        return 0
    if repeats(row):
        return 2
    if not row["retries"] or row["stdin"] in STREAMS or row["ending"] not in (*FAILURES, "hangs"):
        return 1
    return 2 if row["ending"] == "fails-once" or row["signal"] in INTERRUPTIONS else 1 + int(row["retries"])


def signalled_run(row):
    """The signal comes in the second run if there is one. So it masks no retry, and still has one to prevent."""
    return min(2, runs_due(row))


def spares_leftover(row):
    return row["leftover"] == "shared-daemon" or (bool(row["leave"]) and row["leftover"] == "daemon")


def leftover_is_work(row):
    return row["leftover"] in ("child", "daemon") and not spares_leftover(row)
