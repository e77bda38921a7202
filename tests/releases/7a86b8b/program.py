"""A program written against the Python client of 7a86b8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS."""

import asyncio
import http.client
import json
import logging
import os
import queue
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from logging.handlers import BufferingHandler

import lockstead
import pytest
import pytest_lockstead
from apscheduler.schedulers.background import BackgroundScheduler
from apscheduler.triggers.cron import CronTrigger
from lockstead.apscheduler import add_job_on_one_host, run_on_one_host

PREFIX = "7a86b8b/python/"
NIGHTLY = "0 3 * * *"

logged = BufferingHandler(10_000)
logging.getLogger("lockstead").addHandler(logged)
client = lockstead.Client(timeout=30)


def was_warned_of(name: str) -> bool:
    return any(record.levelno == logging.WARNING and name in record.getMessage() for record in logged.buffer)


def pause(name: str) -> None:
    connection = http.client.HTTPConnection(os.environ["LOCKSTEAD_ENDPOINTS"].split(",")[0].removeprefix("http://"))
    body = json.dumps({"name": name, "reason": "moving"})
    connection.request("POST", "/v1/admin/jobs/pause", body, {"content-type": "application/json"})
    assert connection.getresponse().status == 200
    connection.close()


def pools(pool: list[str]) -> None:
    with client.lock(any_of=pool, ttl=60, labels={"try": 1}) as first, client.lock(any_of=iter(pool), wait=1) as second:
        assert [first.name, second.name] == pool
        with pytest.raises(lockstead.Held) as held:
            client.lock(any_of=pool)
        assert held.value.name == pool[0]
    with client.lock(any_of=pool, limit=2) as first, client.lock(any_of=pool, limit=2) as second:
        assert first.name == second.name == pool[0]


def owners(name: str) -> None:
    outer = client.lock(name, owner="web-3")
    with client.lock(name, owner="web-3") as inner:
        assert inner.fence == outer.fence
    assert outer.held
    assert client.get(name)
    client.release(name, outer.token)
    assert not outer.held


def jobs(name: str) -> None:
    begins = client.declare_job(name, NIGHTLY, zone="UTC", overdue_after=timedelta(seconds=90))
    assert begins.astimezone(UTC).hour == 3
    job = client.job(name)
    assert job
    assert (job["last_start"]["result"], job["overdue_after_ms"], job["paused"]) == ("declared", 90_000, None)

    @client.locked(name, schedule=NIGHTLY, zone="UTC")
    def only_returns_its_work() -> Iterator[int]:
        return (2 * number for number in range(3))

    with pytest.raises(TypeError):
        only_returns_its_work()
    pause(name)
    with pytest.raises(lockstead.AlreadyDone) as refused:
        client.lock(name, schedule=NIGHTLY, zone="UTC")
    assert (refused.value.paused, refused.value.last_success) == ("moving", {})
    client.declare_job(name + "/misleading", "*/90 * * * *", zone="UTC")
    assert was_warned_of(name + "/misleading")


def watches(name: str) -> None:
    for watch in client.watch, client.watch_prefix:
        with watch(name, outages=True) as events:
            event = next(events)
            assert (event.type, event.message) == ("state", "")


def with_apscheduler(name: str) -> None:
    results: queue.Queue[int] = queue.Queue()
    for _ in range(2):
        run_on_one_host(lambda: results.put(1), 600, lock_name=name + "/kept", client=client)
    assert (results.get_nowait(), results.empty()) == (1, True)

    async def multiply(number: int, *, factor: int) -> None:
        results.put(number * factor)

    scheduler, trigger = BackgroundScheduler(timezone="UTC"), CronTrigger(second="*", timezone="UTC")
    job = add_job_on_one_host(
        scheduler,
        multiply,
        trigger,
        args=[21],
        kwargs={"factor": 2},
        lock_name=name,
        overdue_after=90,
        client=client,
        id="a",
    )
    scheduler.start()
    assert (job.id, results.get(timeout=60)) == ("a", 42)
    scheduler.shutdown()
    assert client.job(name)


async def with_asyncio(name: str) -> None:
    client = lockstead.AsyncClient(timeout=30)
    async with client.lock(name), client.lock(any_of=[name, name + "/2"]) as lock:
        assert lock.name == name + "/2"
    assert isinstance(await client.declare_job(name, NIGHTLY, zone="UTC", overdue_after=90), datetime)
    for watch in client.watch, client.watch_prefix:
        async with watch(name, outages=True) as events:
            assert (await anext(events)).type == "state"


pools([PREFIX + "b", PREFIX + "a"])
owners(PREFIX + "owned")
jobs(PREFIX + "job")
watches(PREFIX + "watched")
with_apscheduler(PREFIX + "apscheduler")
asyncio.run(with_asyncio(PREFIX + "asyncio"))
assert callable(pytest_lockstead.lockstead_endpoints)
