"""The example for APScheduler, with the real library and the cluster at LOCKSTEAD_ENDPOINTS."""

from __future__ import annotations

import queue
import secrets
from datetime import datetime, timedelta, timezone
from typing import Any

import pytest
from apscheduler.events import EVENT_JOB_ERROR, EVENT_JOB_EXECUTED
from apscheduler.schedulers.background import BackgroundScheduler
from apscheduler.triggers.cron import CronTrigger
from apscheduler.triggers.interval import IntervalTrigger
from apscheduler_job import add_job_on_one_host, run_on_one_host, schedule_of, zone_of


def test_a_job_that_two_schedulers_start_runs_once() -> None:
    runs: list[str] = []
    ended: queue.Queue[Any] = queue.Queue()

    def job() -> None:
        runs.append("a run")

    job.__name__ = secrets.token_hex(8)
    for _ in range(2):
        scheduler = BackgroundScheduler()
        scheduler.add_listener(ended.put, EVENT_JOB_EXECUTED | EVENT_JOB_ERROR)
        scheduler.add_job(run_on_one_host, args=[job, 600])
        scheduler.start()
        assert ended.get(timeout=30).exception is None
        scheduler.shutdown()
    assert runs == ["a run"]


def test_a_late_run_counts_for_its_scheduled_time_in_the_trigger_s_zone(client) -> None:
    runs: list[str] = []
    ended: queue.Queue[Any] = queue.Queue()

    def job() -> None:
        runs.append("a run")

    job.__name__ = secrets.token_hex(8)
    # It ends after one time, so that the scheduler doesn't skip to today.
    trigger = CronTrigger(hour=3, timezone="Asia/Tokyo", end_date="2024-07-01 12:00:00")
    scheduled = datetime(2024, 6, 30, 18, tzinfo=timezone.utc)
    for _ in range(2):
        scheduler = BackgroundScheduler()
        scheduler.add_listener(ended.put, EVENT_JOB_EXECUTED | EVENT_JOB_ERROR)
        add_job_on_one_host(scheduler, job, trigger, next_run_time=scheduled, misfire_grace_time=None)
        scheduler.start()
        assert ended.get(timeout=30).exception is None
        scheduler.shutdown()
    assert runs == ["a run"]
    record = client.job(f"jobs/{job.__name__}")
    assert (record["zone"], record["done_period"]) == ("Asia/Tokyo", "2024-06-30T18:00:00.000Z")


@pytest.mark.parametrize(
    "fields",
    [
        {"day_of_week": 0},
        {"day_of_week": "fri-sun", "hour": 3},
        {"day_of_week": "*/3"},
        {"day": "1-7", "day_of_week": "mon,6"},
        {"day": "*/2", "day_of_week": "tue"},
        {"day": "last"},
        {"day": "15,last", "day_of_week": "wed-sat"},
        {"month": "feb-apr,10", "day": "10/9"},
        {"month": "*/5"},
        {"minute": "5/20", "second": "10-40/30"},
    ],
    ids=str,
)
def test_the_periods_of_a_translated_trigger_are_its_times(client, name, fields) -> None:
    trigger = CronTrigger(**fields, timezone="America/New_York")
    at = trigger.get_next_fire_time(None, datetime(2020, 1, 1, tzinfo=timezone.utc))
    for _ in range(8):
        following = trigger.get_next_fire_time(None, at + timedelta(seconds=1))
        for time in at, following - timedelta(seconds=1):
            lock = client.lock(name, schedule=schedule_of(trigger), zone=zone_of(trigger), at=time)
            lock.release()
            assert lock.period == at
        at = following


@pytest.mark.parametrize(
    ("trigger", "word"),
    [
        (IntervalTrigger(hours=1), "IntervalTrigger"),
        (CronTrigger(year=2040), "year"),
        (CronTrigger(week="*/2"), "week"),
        (CronTrigger(day="last fri"), "last fri"),
        (CronTrigger(hour=3, jitter=60), "jitter"),
        (CronTrigger(hour=3, timezone=timezone(timedelta(hours=2))), "IANA"),
    ],
)
def test_a_trigger_without_a_translation_is_refused_when_the_job_is_added(trigger, word) -> None:
    scheduler = BackgroundScheduler()
    with pytest.raises(ValueError, match=word):
        add_job_on_one_host(scheduler, print, trigger)
    assert scheduler.get_jobs() == []
