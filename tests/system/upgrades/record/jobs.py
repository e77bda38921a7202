"""The records of scheduled jobs."""

import time

from tests.support.cluster import Node
from tests.support.expect import PATIENCE, eventually, require
from tests.system.upgrades.record.calls import ACQUIRE, BREAK, DAY_MS, DECLARE, NIGHTLY, RELEASE, Json, Requests

PAUSE, RESUME = "/v1/admin/jobs/pause", "/v1/admin/jobs/resume"


def store_jobs(node: Node) -> Requests:
    """A job that has succeeded, one that has failed, and one that runs."""
    due = {"schedule": "0 3 * * *", "zone": "Europe/Berlin", "at": "2026-01-15T02:00:01Z", "ttl_ms": DAY_MS}
    runs = {
        result: node.ok(ACQUIRE, due | {"name": f"nightly/{result}", "metadata": {"host": "web-3"}})
        for result in ("done", "failed", "running")
    }
    for result in "done", "failed":
        node.ok(RELEASE, {"name": f"nightly/{result}", "token": runs[result]["token"], "result": result})
    return [
        *((f"/v1/jobs/get?name=nightly/{result}", None) for result in runs),
        ("/v1/jobs?prefix=nightly/", None),
        *((ACQUIRE, due | {"name": f"nightly/{result}"}) for result in ("done", "running")),
        (ACQUIRE, due | {"name": "nightly/done", "zone": "Asia/Tokyo"}),
        (RELEASE, {"name": "nightly/running", "token": runs["running"]["token"], "result": "done"}),
    ]


def run_job(node: Node, name: str, due: Json, **end: object) -> None:
    run = node.ok(ACQUIRE, due | {"name": name, "metadata": {"host": "web-3"}})
    node.ok(RELEASE, {"name": name, "token": run["token"], **end})


def store_failures(node: Node, prefix: str) -> None:
    """A failed job for each cause."""
    run_job(node, f"{prefix}exit-code", NIGHTLY, result="failed", exit_code=3)
    run_job(node, f"{prefix}timed-out", NIGHTLY, result="timed_out")
    run = node.ok(ACQUIRE, NIGHTLY | {"name": f"{prefix}broken"})
    breaking = {"name": run["name"], "fence": run["fence"], "reason": "it hangs", "holder_is_dead": True}
    node.ok(BREAK, breaking)
    node.ok(ACQUIRE, NIGHTLY | {"name": f"{prefix}expired", "ttl_ms": 1_000})
    eventually("the run expires", lambda: node.ok(f"/v1/jobs/get?name={prefix}expired")["last_failure"], PATIENCE)


def store_job_settings(node: Node, prefix: str) -> Requests:
    """Declared, paused and resumed jobs. The resumed one has missed only a period that began during its pause."""
    node.ok(DECLARE, NIGHTLY | {"name": f"{prefix}declared"})
    node.ok(DECLARE, NIGHTLY | {"name": f"{prefix}own-limit", "overdue_after_ms": 90_000})
    begins = int(time.time()) + 10
    soon = {"schedule": time.strftime("%S %M %H * * *", time.gmtime(begins))}
    for name, due in (f"{prefix}paused", NIGHTLY), (f"{prefix}resumed", soon):
        run_job(node, name, due, result="done")
        node.ok(PAUSE, {"name": name, "reason": "the database is being moved"})
    require(time.time() < begins - 1, "the pause came too late: try again on an idle machine")
    time.sleep(begins + 1 - time.time())
    node.ok(RESUME, {"name": f"{prefix}resumed"})
    return [
        (ACQUIRE, NIGHTLY | {"name": f"{prefix}paused", "at": "2026-01-15T03:00:01Z"}),
        (DECLARE, NIGHTLY | {"name": f"{prefix}declared"}),
        (RESUME, {"name": f"{prefix}paused"}),
    ]


def store_missed_periods(node: Node, prefix: str) -> None:
    """Two jobs that have missed a period. Then one was paused and resumed, and the other got a new schedule."""
    begins = int(time.time()) + 10
    soon = {"schedule": time.strftime("%S %M %H * * *", time.gmtime(begins)), "zone": "UTC", "overdue_after_ms": 1_000}
    resumed = {"name": f"{prefix}missed-before-pause"}
    rescheduled = {"name": f"{prefix}missed-before-schedule"}
    for job in resumed, rescheduled:
        node.ok(DECLARE, job | soon)
    require(time.time() < begins - 1, "the declaration came too late: try again on an idle machine")
    time.sleep(begins + 2 - time.time())
    node.ok(PAUSE, resumed | {"reason": "the database is being moved"})
    node.ok(RESUME, resumed)
    node.ok(DECLARE, rescheduled | NIGHTLY)
    jobs = node.ok(f"/v1/jobs?prefix={prefix}missed-")["jobs"]
    require([job["overdue"] for job in jobs] == [True, True], f"a missed period was excused: {jobs}")
