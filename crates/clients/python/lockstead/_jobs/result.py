"""The report of a job's success, and the record that shows whether it has counted."""

from contextlib import suppress

from .._cluster import Cluster
from .._platform.steps import Steps, now
from .._protocol import values
from .._protocol.requests import query
from .._protocol.responses import JOB, RELEASE, as_error, body_of
from .._protocol.values import Json
from .._renewer.hold import Hold
from .._retry.loop import Budget, RetryLoop, ask
from ..errors import Error, Unavailable


def record_success(hold: Hold, release: Json, timeout: float) -> Steps[bool]:
    """Repeats the release until the lease ends. If no node confirms it, the record says whether a copy counted.

    Returns whether the success is recorded. If not, the hold is lost.
    """
    retry = RetryLoop(hold.cluster, RELEASE, release, Budget.of(hold.deadline - now()), ttl=hold.ttl)
    answer = None
    with suppress(Unavailable):
        _, answer = yield from retry.run()
    if answer and answer.code not in ("not_holder", "not_held"):
        body_of(answer)
        return True
    with suppress(Error):
        job = yield from job_record(hold.cluster, timeout, hold.name)
        if job and (job["last_success"] or {}).get("fence") == hold.fence:
            return True
    hold.trouble = retry.troubles
    if answer:
        hold.lose("not_holder", str(as_error(answer)))
    else:
        hold.lose("expired")
    return False


def job_record(cluster: Cluster, timeout: float, name: str) -> Steps[Json | None]:
    answer = yield from ask(cluster, timeout, f"{JOB}?{query(name=values.string('name', name))}")
    return None if answer.code == "unknown_job" else body_of(answer)
