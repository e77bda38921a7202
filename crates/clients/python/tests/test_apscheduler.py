"""The adapter for APScheduler, with the real library and the cluster at LOCKSTEAD_ENDPOINTS."""

import asyncio
import functools
import logging
import pickle
import queue
import secrets
import sys
import threading
import zoneinfo
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

import pytest
from apscheduler.events import EVENT_JOB_ERROR, EVENT_JOB_EXECUTED, EVENT_JOB_MAX_INSTANCES, EVENT_JOB_MISSED
from apscheduler.jobstores.memory import MemoryJobStore
from apscheduler.schedulers.asyncio import AsyncIOScheduler
from apscheduler.schedulers.background import BackgroundScheduler
from apscheduler.triggers.cron import CronTrigger
from apscheduler.triggers.interval import IntervalTrigger
from support import TIMEOUT, Asked, eventually, forward, output, refusal, response

import lockstead
from lockstead.apscheduler import add_job_on_one_host, run_on_one_host
from lockstead.apscheduler._triggers import schedule_of, zone_of

FIRST, SECOND, THIRD = (datetime(2024, 7, day, 3, tzinfo=UTC) for day in (1, 2, 3))
YEARLY = CronTrigger(month=1, timezone="UTC")


def only(at: datetime) -> dict[str, Any]:
    """The options of a nightly job that is long due, and ends after this time."""
    return {"trigger": CronTrigger(hour=3, timezone="UTC", end_date=at), "next_run_time": at}


def waiters(client: lockstead.Client, name: str) -> int:
    return len((client.get(name) or {}).get("waiters", []))


class Host:
    """A scheduler, and how its runs have ended."""

    def __init__(self, scheduler: Any) -> None:
        self.scheduler = scheduler
        self.add = functools.partial(add_job_on_one_host, scheduler)
        self._events: queue.Queue[Any] = queue.Queue()
        ends = EVENT_JOB_EXECUTED | EVENT_JOB_ERROR | EVENT_JOB_MISSED | EVENT_JOB_MAX_INSTANCES
        scheduler.add_listener(self._events.put, ends)

    def outcome(self) -> Any:
        """What the next run has returned or raised."""
        event = self._events.get(timeout=TIMEOUT)
        assert event.code in (EVENT_JOB_EXECUTED, EVENT_JOB_ERROR), "a run was dropped"
        return event.exception or event.retval


@pytest.fixture
def new_host():
    hosts: list[Host] = []

    def new(*, is_started: bool = True, **options: Any) -> Host:
        hosts.append(Host(BackgroundScheduler(**options)))
        if is_started:
            hosts[-1].scheduler.start()
        return hosts[-1]

    yield new
    for host in hosts:
        if host.scheduler.running:
            host.scheduler.shutdown(wait=False)


@pytest.fixture
def host(new_host) -> Host:
    return new_host()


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


def test_a_late_run_counts_for_its_scheduled_time_in_the_trigger_s_zone(client, name) -> None:
    runs: list[str] = []
    ended: queue.Queue[Any] = queue.Queue()

    def job() -> None:
        runs.append("a run")

    # It ends after one time, so that the scheduler doesn't skip to today.
    trigger = CronTrigger(hour=3, timezone="Asia/Tokyo", end_date="2024-07-01 12:00:00")
    scheduled = datetime(2024, 6, 30, 18, tzinfo=UTC)
    for _ in range(2):
        scheduler = BackgroundScheduler()
        scheduler.add_listener(ended.put, EVENT_JOB_EXECUTED | EVENT_JOB_ERROR)
        add_job_on_one_host(scheduler, job, trigger, lock_name=name, next_run_time=scheduled, misfire_grace_time=None)
        scheduler.start()
        assert ended.get(timeout=30).exception is None
        scheduler.shutdown()
    assert runs == ["a run"]
    record = client.job(name)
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
    at = trigger.get_next_fire_time(None, datetime(2020, 1, 1, tzinfo=UTC))
    for _ in range(8):
        following = trigger.get_next_fire_time(None, at + timedelta(seconds=1))
        for time in at, following - timedelta(seconds=1):
            lock = client.lock(name, schedule=schedule_of(trigger), zone=zone_of(trigger).name, at=time)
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
        add_job_on_one_host(scheduler, print, trigger, lock_name="any")
    assert scheduler.get_jobs() == []


def test_the_package_works_without_apscheduler(name) -> None:
    assert output("print(client.job(name))", name, first="import sys; sys.modules['apscheduler'] = None") == "None"


def test_a_job_gets_its_arguments(host, client, name) -> None:
    def job(*args, **kwargs):
        return args, kwargs

    kwargs = {"at": 1, "work": 2, "self": 3}
    added = host.add(job, **only(FIRST), lock_name=name, id="report", name="The report", args=[7], kwargs=kwargs)
    assert host.outcome() == ((7,), kwargs)
    assert (added.id, added.name) == ("report", "The report")
    assert client.job(name)["last_success"]


def steps():
    yield


@pytest.mark.parametrize(
    ("job", "options", "words"),
    [
        (steps, {}, "generator"),
        ("module:function", {}, "must be a function"),
        (print, {"lock_name": None}, "lock_name must be a string"),
        (lambda: None, {"args": [1]}, "positional arguments"),
        (print, {"args": "ab"}, "args must be a list"),
        (print, {"overdue_after": "1h"}, "overdue_after"),
        (print, {"client": "http://node"}, "client must be"),
        (print, {"max_instances": 2}, "sets max_instances itself"),
    ],
)
def test_wrong_options_are_refused_when_the_job_is_added(job, options, words) -> None:
    scheduler = BackgroundScheduler()
    with pytest.raises((TypeError, ValueError), match=words):
        add_job_on_one_host(scheduler, job, YEARLY, **{"lock_name": "any"} | options)
    assert scheduler.get_jobs() == []


def test_run_on_one_host_needs_a_lock_name_for_a_job_without_a_name() -> None:
    with pytest.raises(ValueError, match="pass lock_name"):
        run_on_one_host(functools.partial(print), 600)


@pytest.mark.parametrize("is_started", [False, True])
def test_a_lock_name_belongs_to_one_job_until_that_is_replaced_or_removed(new_host, name, is_started) -> None:
    host = new_host(is_started=is_started)
    host.add(print, YEARLY, lock_name=name, id="invoices")
    for options in {}, {"id": "cleanup", "replace_existing": True}:
        with pytest.raises(ValueError, match="another lock_name"):
            host.add(print, YEARLY, lock_name=name, **options)
    host.scheduler.remove_job("invoices")
    host.add(print, YEARLY, lock_name=name, id="cleanup")
    host.add(print, YEARLY, lock_name=name, id="cleanup", replace_existing=True)


def test_fifty_late_jobs_all_run_at_once_on_three_hosts(new_host, name) -> None:
    hosts, together = [new_host(is_started=False) for _ in range(3)], threading.Barrier(50, timeout=TIMEOUT)
    for host in hosts:
        for number in range(50):
            host.add(together.wait, **only(FIRST), lock_name=f"{name}/{number}")
    for host in hosts:
        host.scheduler.start()
    outcomes = [host.outcome() for host in hosts for _ in range(50)]
    assert (set(outcomes), outcomes.count(None)) == ({None, *range(50)}, 100)


def test_a_host_that_stands_by_runs_a_job_that_has_failed(host, client, name) -> None:
    other = client.lock(name, schedule="0 3 * * *", zone="UTC", at=FIRST)
    host.add(lambda: "ran", **only(FIRST), lock_name=name)
    eventually(lambda: waiters(client, name))
    assert client.get(name)["waiters"][0]["metadata"]["standby"] == "true"
    other.failed()
    assert host.outcome() == "ran"


def test_the_last_time_that_comes_during_a_run_is_run_after_it(host, client, name) -> None:
    end = threading.Event()
    add = functools.partial(host.add, end.wait, args=[TIMEOUT], lock_name=name, id="one", replace_existing=True)
    add(**only(FIRST))
    eventually(lambda: client.get(name))
    add(**only(SECOND))
    eventually(lambda: waiters(client, name))
    add(**only(THIRD))
    assert "still runs the earlier period" in str(host.outcome())
    end.set()
    assert [host.outcome(), host.outcome()] == [True, True]
    assert client.job(name)["done_period"] == "2024-07-03T03:00:00.000Z"


def test_a_shutdown_waits_for_a_run_but_not_for_another_host(host, client, name) -> None:
    end = threading.Event()
    with client.lock(name, schedule="0 3 * * *", zone="UTC", at=FIRST):
        host.add(lambda: "ran", **only(FIRST), lock_name=name)
        host.add(lambda: end.wait(TIMEOUT), **only(FIRST), lock_name=f"{name}/own")
        eventually(lambda: waiters(client, name) and client.get(f"{name}/own"))
        shutdown = threading.Thread(target=host.scheduler.shutdown)
        shutdown.start()
        assert host.outcome() is None
        assert shutdown.is_alive()
        end.set()
        shutdown.join()
        assert client.job(f"{name}/own")["last_success"]


def test_an_exit_waits_for_a_run_but_not_for_another_host(client, name) -> None:
    code = """
        import threading
        from datetime import datetime
        from apscheduler.schedulers.background import BackgroundScheduler
        from apscheduler.triggers.cron import CronTrigger
        from lockstead.apscheduler import add_job_on_one_host

        def job():
            threading.main_thread().join()
            assert not threading.current_thread().daemon

        scheduler, trigger = BackgroundScheduler(), CronTrigger(month=1, timezone="UTC")
        for lock_name in name, name + "/own":
            add_job_on_one_host(scheduler, job, trigger, lock_name=lock_name, next_run_time=datetime.now())
        scheduler.start()
        while not (client.get(name)["waiters"] and client.get(name + "/own")):
            time.sleep(0.01)
    """
    with client.lock(name, schedule="0 0 1 1 *", zone="UTC"):
        assert output(code, name) == ""
    assert client.job(f"{name}/own")["last_success"]


def test_a_paused_job_is_skipped(host, client, name, caplog) -> None:
    caplog.set_level(logging.INFO, "lockstead")
    client.declare_job(name, "0 3 * * *", zone="UTC")
    forward(Asked("/v1/admin/jobs/pause", {"name": name, "reason": "new disks"}, 0))
    host.add(lambda: "ran", **only(FIRST), lock_name=name)
    assert host.outcome() is None
    assert "new disks" in caplog.text


async def divide(divisor: int) -> Any:
    await asyncio.sleep(0)
    return 1 // divisor, asyncio.get_running_loop()


@pytest.mark.parametrize("job", [divide, lambda divisor: divide(divisor)])
def test_a_coroutine_runs_in_the_scheduler_s_loop(client, name, job) -> None:
    async def main():
        host = Host(AsyncIOScheduler())
        host.scheduler.start()
        host.add(job, **only(FIRST), args=[0], lock_name=f"{name}/0")
        assert isinstance(await asyncio.to_thread(host.outcome), ZeroDivisionError)
        host.add(job, **only(FIRST), args=[1], lock_name=f"{name}/1", client=lockstead.AsyncClient())
        assert await asyncio.to_thread(host.outcome) == (1, asyncio.get_running_loop())
        host.scheduler.shutdown()

    asyncio.run(main())
    assert [bool(client.job(f"{name}/{divisor}")["last_success"]) for divisor in (0, 1)] == [False, True]


def test_a_coroutine_gets_a_loop_if_the_scheduler_has_none(host, name) -> None:
    host.add(divide, **only(FIRST), args=[1], lock_name=name)
    assert host.outcome()[0] == 1
    with pytest.raises(ZeroDivisionError):
        run_on_one_host(lambda: divide(0), 600, lock_name=f"{name}/kept")


def test_a_shutdown_cancels_a_coroutine_which_keeps_the_lock_until_it_has_ended(client, name) -> None:
    async def main():
        host, started, held = Host(AsyncIOScheduler()), asyncio.Event(), []

        async def job():
            try:
                started.set()
                await asyncio.Event().wait()
            finally:
                with pytest.raises(lockstead.Held):
                    await lockstead.AsyncClient().lock(name, wait=0.5)
                held.append(True)

        host.add(job, **only(FIRST), lock_name=name)
        host.scheduler.start()
        await asyncio.wait_for(started.wait(), TIMEOUT)
        host.scheduler.shutdown()
        assert isinstance(await asyncio.to_thread(host.outcome), asyncio.CancelledError)
        assert held

    asyncio.run(main())
    assert client.job(name)["last_failure"]


def test_a_coroutine_whose_loop_is_closed_has_failed(client, name) -> None:
    loop = asyncio.new_event_loop()
    host, started = Host(AsyncIOScheduler(event_loop=loop)), loop.create_future()

    async def job():
        started.set_result(None)
        await loop.create_future()

    host.add(job, **only(FIRST), lock_name=name)
    host.scheduler.start()
    loop.run_until_complete(asyncio.wait_for(started, TIMEOUT))
    loop.close()
    assert "loop ended" in str(host.outcome())
    assert client.job(name)["last_success"] is None


def test_lazy_work_that_a_job_returns_is_a_failure(host, client, name) -> None:
    host.add(lambda: steps(), **only(FIRST), lock_name=name)
    assert isinstance(host.outcome(), TypeError)
    assert client.job(name)["last_success"] is None


@pytest.mark.parametrize("changes", [{"executor": "default"}, {"args": [1]}, {"func": print}])
def test_a_job_that_was_modified_out_of_its_lock_fails(new_host, name, changes) -> None:
    host = new_host(is_started=False)
    host.add(print, **only(FIRST), lock_name=name).modify(**changes)
    host.scheduler.start()
    assert "add_job_on_one_host" in str(host.outcome())


def test_a_job_is_declared_at_the_start_and_when_it_is_rescheduled(new_host, client, name, caplog) -> None:
    caplog.set_level(logging.INFO, "lockstead")
    host = new_host(is_started=False)
    job = host.add(lambda: "ran", YEARLY, lock_name=name, overdue_after=90)
    assert client.job(name) is None
    host.scheduler.start()
    eventually(lambda: f"'{name}' is declared, and runs first at {job.next_run_time.isoformat()}" in caplog.text)
    assert (client.job(name)["schedule"], client.job(name)["overdue_after_ms"]) == ("0 0 1 1 *", 90_000)
    job.reschedule(CronTrigger(month=2, timezone="UTC"))
    eventually(lambda: client.job(name)["schedule"] == "0 0 1 2 *")
    job.modify(**only(FIRST))
    assert host.outcome() == "ran"
    assert client.job(name)["done_period"] == "2024-07-01T03:00:00.000Z"


def test_a_job_that_is_not_meant_to_run_yet_is_not_declared(host, client, name) -> None:
    paused = host.add(print, YEARLY, lock_name=f"{name}/paused", next_run_time=None)
    host.add(print, CronTrigger(hour=3, timezone="UTC", start_date="2100-01-01"), lock_name=f"{name}/later")
    host.add(print, YEARLY, lock_name=name)
    eventually(lambda: client.job(name))  # Declarations are sent in order.
    assert (client.job(f"{name}/paused"), client.job(f"{name}/later")) == (None, None)
    paused.resume()
    eventually(lambda: client.job(f"{name}/paused"))


def test_a_job_with_a_start_date_is_declared_at_its_first_run(host, client, name) -> None:
    start = datetime.now(UTC) + timedelta(seconds=0.5)
    host.add(lambda: None, CronTrigger(second="*", timezone="UTC", start_date=start), lock_name=name, overdue_after=90)
    eventually(lambda: (client.job(name) or {}).get("overdue_after_ms") == 90_000)


def test_a_declaration_is_repeated_until_a_node_answers_or_the_job_is_gone(host, client, proxy, name, caplog) -> None:
    proxy.answer = lambda asked: response(502, b"") if asked.body else forward(asked).whole()
    impatient = lockstead.Client(proxy.url, timeout=0)
    gone = host.add(print, YEARLY, lock_name=f"{name}/gone", client=impatient)
    host.add(print, YEARLY, lock_name=name, client=impatient)
    eventually(lambda: f"'{name}/gone' is not declared yet" in caplog.text)
    gone.remove()
    eventually(lambda: [body["name"] for body in proxy.bodies("declare")].count(name) >= 2)
    proxy.answer = lambda asked: forward(asked).whole()
    eventually(lambda: client.job(name))
    eventually(lambda: all(thread.name != "lockstead-declarer" for thread in threading.enumerate()))
    assert client.job(f"{name}/gone") is None
    assert caplog.text.count(f"'{name}' is not declared yet") == 1


def test_a_refused_declaration_stops_no_job(host, client, proxy, name, caplog):
    refused = refusal(409, "other_zone")
    proxy.answer = lambda asked: refused if asked.path.endswith("declare") else forward(asked).whole()
    job = host.add(lambda: "ran", YEARLY, lock_name=name, client=lockstead.Client(proxy.url))
    host.add(print, YEARLY, lock_name=f"{name}/next")
    eventually(lambda: client.job(f"{name}/next"))
    words = "could not be declared: it says other_zone"
    assert [words in message for message in caplog.messages if name in message] == [True]
    job.modify(next_run_time=datetime.now(UTC))
    assert host.outcome() == "ran"


def stored(*jobs: Any) -> dict[str, Any]:
    """The job stores of a later process, to which a database has given these jobs."""
    store = MemoryJobStore()
    for job in jobs:
        copy = pickle.loads(pickle.dumps(job))
        copy._scheduler, copy._jobstore_alias = job._scheduler, "default"
        store.add_job(copy)
    return {"default": store}


def test_a_job_from_a_job_store_runs_under_its_lock_and_has_no_client(new_host, client, proxy, name) -> None:
    job = new_host().add(divide, YEARLY, args=[1], lock_name=name, client=lockstead.Client(proxy.url))
    assert b"127.0.0.1" not in pickle.dumps(job)
    host = new_host(jobstores=stored(job))
    with pytest.raises(ValueError, match="another lock_name"):
        host.add(print, YEARLY, lock_name=name)
    host.add(print, YEARLY, lock_name=f"{name}/other")
    host.scheduler.modify_job(job.id, next_run_time=datetime.now(UTC))
    assert host.outcome()[0] == 1
    assert client.job(name)["last_success"]


def test_a_stored_job_with_the_lock_name_of_another_gets_a_warning(new_host, name, caplog) -> None:
    host = new_host(is_started=False, jobstores=stored(new_host().add(print, YEARLY, lock_name=name)))
    host.add(print, YEARLY, lock_name=name)
    host.scheduler.start()
    assert f"two jobs have the lock name '{name}'" in caplog.text


def test_the_periods_are_the_trigger_s_times_on_a_host_whose_zone_has_a_wrong_name(host, client, localtime, name):
    def run_at_three(zone: zoneinfo.ZoneInfo, lock_name: str) -> str:
        at = datetime(2024, 7, 1, 3, tzinfo=zone)
        host.add(lambda: "ran", CronTrigger(hour=3, timezone=zone, end_date=at), lock_name=lock_name, next_run_time=at)
        assert host.outcome() == "ran"
        return client.job(lock_name)["done_period"]

    assert run_at_three(zoneinfo.ZoneInfo.no_cache("Etc/UTC"), f"{name}/true") == "2024-07-01T03:00:00.000Z"
    zoneinfo.reset_tzpath([localtime.with_name("zoneinfo")])
    try:
        assert run_at_three(zoneinfo.ZoneInfo.no_cache("Etc/UTC"), f"{name}/mounted") == "2024-06-30T18:00:00.000Z"
    finally:
        zoneinfo.reset_tzpath()


def test_the_periods_stay_the_trigger_s_times_after_an_update_of_the_zone_data(new_host, client, localtime, name):
    host = new_host(is_started=False)
    zoneinfo.reset_tzpath([localtime.with_name("zoneinfo")])
    try:
        at = datetime(2024, 7, 1, 3, tzinfo=zoneinfo.ZoneInfo.no_cache("Etc/UTC"))
        host.add(lambda: "ran", CronTrigger(hour=3, timezone=at.tzinfo, end_date=at), lock_name=name, next_run_time=at)
        localtime.write_bytes(b"TZif2\nCST-8\n")
        host.scheduler.start()
        assert host.outcome() == "ran"
    finally:
        zoneinfo.reset_tzpath()
    assert client.job(name)["done_period"] == "2024-06-30T18:00:00.000Z"


def test_a_run_that_is_skipped_because_the_zone_data_differs_gets_a_warning(host, client, localtime, name, caplog):
    with localtime.open("rb") as tokyo:
        an_hour_ahead = zoneinfo.ZoneInfo.from_file(tokyo, key="Asia/Shanghai")
    at = datetime(2024, 7, 2, 3, tzinfo=an_hour_ahead)
    client.lock(name, schedule="0 3 * * *", zone="Asia/Shanghai", at=FIRST).done()
    # The first run is one by hand, at a time that the trigger doesn't have.
    for zone in "Asia/Shanghai", an_hour_ahead:
        assert "zone data" not in caplog.text
        host.add(lambda: "ran", CronTrigger(hour=3, timezone=zone, end_date=at), lock_name=name, next_run_time=at)
        assert host.outcome() is None
    assert "zone data" in caplog.text


def test_a_coroutine_that_returns_when_a_shutdown_cancels_it_has_failed(client, name) -> None:
    async def main():
        host, started = Host(AsyncIOScheduler()), asyncio.Event()

        async def job():
            with suppress(asyncio.CancelledError):
                started.set()
                await asyncio.Event().wait()

        host.add(job, **only(FIRST), lock_name=name)
        host.scheduler.start()
        await asyncio.wait_for(started.wait(), TIMEOUT)
        host.scheduler.shutdown()
        return await asyncio.to_thread(host.outcome)

    outcome = asyncio.run(main())
    assert client.job(name)["last_success"] is None
    assert "cancelled" in str(outcome)


def test_an_argument_that_one_run_uses_up_gets_a_warning(new_host, name, caplog) -> None:
    host = new_host(is_started=False)
    host.add(print, YEARLY, lock_name=name, args=iter([[1], range(2)]), kwargs={"file": sys.stderr})
    assert "iterator" not in caplog.text
    host.add(print, YEARLY, lock_name=f"{name}/1", args=[steps()])
    host.add(print, YEARLY, lock_name=f"{name}/2", kwargs={"end": map(str, "ab")})
    assert caplog.text.count("gets an iterator") == 2
