"""A job that APScheduler starts on several hosts each night, and that one of them does.

Start this on all of them, after `pip install apscheduler lockstead`.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, timezone
from typing import Any

from apscheduler.executors.pool import ThreadPoolExecutor
from apscheduler.schedulers.blocking import BlockingScheduler
from apscheduler.triggers.cron import CronTrigger

import lockstead

WAIT = 2 * 3600
EXECUTOR = "lockstead"
WEEK = [date.fromisocalendar(2024, 1, day) for day in range(1, 8)]

client = lockstead.Client()


def add_job_on_one_host(scheduler: Any, job: Callable[[], object], trigger: CronTrigger, **options: Any) -> Any:
    """Adds a job that succeeds once for each time of the trigger, on one host. The options are those of `add_job`.

    Raises `ValueError` if Lockstead has no schedule like this trigger.
    """
    arguments = [job, schedule_of(trigger), zone_of(trigger)]
    with suppress(ValueError):  # An earlier job has added it.
        scheduler.add_executor(ScheduledTimeExecutor(), EXECUTOR)
    options = {"name": job.__name__, **options}
    return scheduler.add_job(
        run_period, trigger, arguments, executor=EXECUTOR, coalesce=True, max_instances=1, **options
    )


class ScheduledTimeExecutor(ThreadPoolExecutor):  # type: ignore[misc]
    """Passes the scheduled time as `at`, so that a run that starts late still counts for its own period."""

    def _do_submit_job(self, job: Any, run_times: list[datetime]) -> None:
        # `coalesce` leaves one time, and with `max_instances=1` no other run reads the arguments now.
        job.kwargs = {"at": run_times[-1]}
        super()._do_submit_job(job, run_times)


def run_period(job: Callable[[], object], schedule: str, zone: str, at: datetime | None = None) -> None:
    """Runs the job, unless another host runs this period or has done it. If that one fails, this one runs it."""
    try:
        lock = client.lock(f"jobs/{job.__name__}", wait=WAIT, schedule=schedule, zone=zone, at=at)
    except lockstead.AlreadyDone:
        return
    except lockstead.Held as held:
        if held.period and held.holder_period and held.holder_period >= held.period:
            return
        raise  # Nobody runs this period. An earlier run may hang.
    with lock:
        job()


def run_on_one_host(job: Callable[[], object], keep: float) -> None:
    """For other triggers: runs the job, unless another host has done so within the last `keep` seconds."""
    try:
        lock = client.lock(f"jobs/{job.__name__}", wait=WAIT, keep=keep)
    except lockstead.Held:
        return
    with lock:
        job()


def schedule_of(trigger: CronTrigger) -> str:
    """The trigger as a cron expression in Lockstead's dialect."""
    if not isinstance(trigger, CronTrigger):
        raise untranslatable(f"a trigger of the type {type(trigger).__name__}")
    if trigger.jitter:
        raise untranslatable("jitter")
    fields = {field.name: field for field in trigger.fields}
    text = {name: str(field) for name, field in fields.items()}
    for name in "year", "week":
        if text[name] != "*":
            raise untranslatable(f"{name}={text[name]!r}")
    if " " in text["day"]:  # As in "2nd fri".
        raise untranslatable(f"day={text['day']!r}")

    weekdays = "*"
    if text["day_of_week"] != "*":
        # APScheduler counts from Monday as 0, and cron from Sunday.
        matching = [day for day in WEEK if fields["day_of_week"].get_next_value(day) == day.weekday()]
        weekdays = ",".join(str(day.isoweekday() % 7) for day in matching)
        # In APScheduler both day fields must match. In cron one is enough, unless there is a plus.
        weekdays = weekdays if text["day"] == "*" else f"+{weekdays}"
    seconds = [] if text["second"] == "0" else [text["second"]]
    return " ".join([*seconds, text["minute"], text["hour"], text["day"].replace("last", "L"), text["month"], weekdays])


def zone_of(trigger: CronTrigger) -> str:
    """The IANA name of the trigger's time zone, which is from `zoneinfo` or from `pytz`."""
    zone = trigger.timezone
    name = "UTC" if zone == timezone.utc else getattr(zone, "key", None) or getattr(zone, "zone", None)
    if name in (None, "local"):
        raise ValueError(f"the trigger's time zone {zone} has no IANA name: pass one, as in timezone='Europe/Berlin'")
    return str(name)


def untranslatable(what: str) -> ValueError:
    return ValueError(f"a Lockstead schedule can't express {what}: use a CronTrigger without it, or run_on_one_host")


def nightly() -> None:
    print("this host does the job")


if __name__ == "__main__":
    scheduler = BlockingScheduler()
    add_job_on_one_host(scheduler, nightly, CronTrigger(hour=3))
    scheduler.start()
