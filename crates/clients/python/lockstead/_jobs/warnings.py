"""The warnings about a job's schedule or zone, from the answers of nodes."""

from .._platform import log
from .._protocol.requests import Terms
from .._protocol.responses import Answer, warnings_of

# A job that starts later than this in its period was probably started by another schedule.
LATE_MS = 5 * 60_000


def pass_on_warnings(name: str, answer: Answer) -> None:
    for text in warnings_of(answer):
        log.warn_once(f"the job {name!r}: {text}")


def warn_of_other_schedule(terms: Terms, refusal: Answer) -> None:
    """A job whose schedules disagree is skipped without anybody noticing."""
    if refusal.code != "already_done" or terms.schedule is None:
        return
    name, expression = terms.names[0], terms.schedule.expression
    other, late_ms = refusal.body.get("other_schedule"), refusal.body.get("late_ms")
    if other:
        log.warning(
            "the job %r last ran with the schedule %r, not %r: use the same on all hosts", name, other, expression
        )
    if terms.schedule.at is None and isinstance(late_ms, int) and late_ms > LATE_MS:
        message = (
            "the job %r was started %d min into a period that is done: check that %r is the schedule that starts it"
        )
        log.warning(message, name, late_ms // 60_000, expression)
