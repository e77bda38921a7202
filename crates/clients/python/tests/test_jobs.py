"""Scheduled jobs, beyond the cases that all clients share."""

import asyncio
import itertools
import json
import pickle
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
from support import NODE, Asked, forward, output, response

import lockstead
from lockstead._platform import log

NIGHTLY = {"schedule": "0 3 * * *", "zone": "UTC"}
FIRST, SECOND = (datetime(2024, 7, day, 3, tzinfo=UTC) for day in (1, 2))


@pytest.mark.parametrize(
    ("options", "error", "words"),
    [
        ({"schedule": 3}, TypeError, "schedule must be a string"),
        ({**NIGHTLY, "zone": UTC}, TypeError, "zone must be a string"),
        ({**NIGHTLY, "at": "today"}, TypeError, "at must be a datetime"),
        ({**NIGHTLY, "at": FIRST.replace(tzinfo=None)}, ValueError, "with a time zone"),
        ({**NIGHTLY, "owner": "me", "limit": 2}, ValueError, "with owner or limit"),
        ({"at": FIRST}, ValueError, "at needs a schedule"),
    ],
)
def test_wrong_options_are_refused_before_anything_is_sent(kind, name, options, error, words):
    with pytest.raises(error, match=words):
        kind().locked(name, **options)


def test_an_ending_that_does_not_fit_is_refused_and_the_lock_stays_held(kind, result, name):
    scheduled, plain = result(kind().lock(name, **NIGHTLY)), result(kind().lock(f"{name}/2"))
    for end in lambda: scheduled.keep(60), plain.done, plain.failed:
        with pytest.raises(ValueError, match="schedule"):
            result(end())
    for lock in scheduled, plain:
        assert lock.held
        result(lock.release())


def test_a_decorated_function_sends_the_time_of_each_call(proxy, name):
    job = lockstead.Client(proxy.url).locked(name, **NIGHTLY)(lambda: 1 / 0)
    for _ in range(2):
        with pytest.raises(ZeroDivisionError):
            job()
    assert len({body["at"] for body in proxy.bodies("acquire")}) == 2


def test_an_exit_from_a_signal_handler_is_a_failure(client, name):
    code = """
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        with client.lock(name, schedule="@daily", zone="UTC") as lock:
            print(lock.fence)
            signal.raise_signal(signal.SIGTERM)
    """
    fence = int(output(code, name))
    record = client.job(name)
    assert (record["last_success"], record["last_failure"]["fence"]) == (None, fence)


def test_the_errors_name_the_periods_and_can_be_pickled(client, name):
    earlier = pytest.raises(lockstead.Held, match="earlier period 2024-07-01")
    with client.lock(name, **NIGHTLY, at=FIRST, labels={"host": "web-3"}), earlier:
        client.lock(name, **NIGHTLY, at=SECOND)
    with pytest.raises(lockstead.AlreadyDone, match="already done: web-3 ran it at") as done:
        client.lock(name, **NIGHTLY, at=FIRST)
    copy = pickle.loads(pickle.dumps(done.value))
    assert (copy.period, copy.next_period, copy.last_success["host"]) == (FIRST, SECOND, "web-3")


def test_a_skipped_run_warns_if_the_schedules_seem_to_disagree(client, name, caplog):
    def warnings(**options):
        caplog.clear()
        with pytest.raises(lockstead.AlreadyDone):
            client.lock(name, zone="UTC", **options)
        return " ".join(caplog.messages)

    now = datetime.now(UTC)
    twelve_hours_ago = f"0 {(now.hour + 12) % 24} * * *"
    client.lock(name, schedule=twelve_hours_ago, zone="UTC").done()
    assert warnings(schedule=twelve_hours_ago, at=now) == ""
    assert "min into a period" in warnings(schedule=twelve_hours_ago)
    assert "last ran with the schedule" in warnings(schedule="@yearly", at=FIRST)


def test_a_success_is_repeated_for_longer_than_the_timeout(proxy, client, name):
    lock = lockstead.Client(proxy.url, timeout=0).lock(name, **NIGHTLY)
    proxy.answer = lambda asked: forward(asked).whole() if len(proxy.bodies("release")) > 3 else response(502, b"")
    lock.done()
    assert client.job(name)["last_success"]["fence"] == lock.fence


def test_a_success_that_stays_unconfirmed_is_a_lost_lock(proxy, name):
    lost = pytest.raises(lockstead.NotHolder, match=r"HTTP 502.* the job may run again")
    with lost, lockstead.Client(proxy.url, timeout=0).lock(name, ttl=2, **NIGHTLY):
        proxy.answer = lambda _: response(502, b"")


def test_a_node_that_is_down_does_not_hide_a_wrong_clock_for_the_whole_wait(proxy, name):
    proxy.answer = lambda _: response(502, b"")
    future = datetime.fromtimestamp(time.time() + 3600, UTC)
    with pytest.raises(lockstead.Refused) as refused:
        lockstead.Client([NODE, proxy.url], timeout=0.5).lock(name, wait=600, at=future, **NIGHTLY)
    assert refused.value.code == "clock_ahead"


def test_a_node_s_warning_goes_to_stderr_once_for_each_name(name):
    code = """
        for job in name, name, name + "/2":
            client.lock(job, schedule="*/90 * * * *", zone="UTC").release()
    """
    first, second = output(code, name).splitlines()
    assert first.startswith(f"lockstead: the job '{name}': ")
    assert second == first.replace(name, f"{name}/2")


def test_warnings_of_grants_refusals_and_declarations_are_logged_and_escaped(kind, result, proxy, name, caplog):
    def with_warnings(asked):
        said = forward(asked)
        body = json.loads(said.body)
        part = body.get("error", body)
        part["warnings"] = [f"{part.get('code', asked.path)}\x1b[2J\n", 7, None]
        return said._replace(body=json.dumps(body).encode()).whole()

    proxy.answer, client = with_warnings, kind(proxy.url)
    result(client.declare_job(name, **NIGHTLY))
    lock = result(client.lock(name, **NIGHTLY, at=FIRST))
    for _ in range(2):
        with pytest.raises(lockstead.Held):
            result(client.lock(name, **NIGHTLY, at=FIRST))
        result(lock.done())
    texts = ["/v1/jobs/declare", "/v1/locks/acquire", "held", "already_done"]
    assert caplog.messages == [f"the job '{name}': {text}\\x1b[2J\\n" for text in texts]


def test_the_memory_of_warnings_is_bounded(monkeypatch, name):
    monkeypatch.setattr(log, "WARNED_MAX", 3)
    for number in range(10):
        log.warn_once(f"{name} {number}")
    assert 1 <= len(log._warned) <= 3


def test_a_paused_job_says_so(kind, result, client, name):
    client.lock(name, **NIGHTLY, at=FIRST).done()
    with pytest.raises(lockstead.AlreadyDone) as done:
        result(kind().lock(name, **NIGHTLY, at=FIRST))
    assert done.value.paused is None
    assert forward(Asked("/v1/admin/jobs/pause", {"name": name, "reason": "new disks"}, 0)).status == 200
    with pytest.raises(lockstead.AlreadyDone, match=r"paused.*new disks") as paused:
        result(kind().lock(name, **NIGHTLY, at=SECOND))
    copy = pickle.loads(pickle.dumps(paused.value))
    assert (copy.paused, copy.period, copy.last_success) == ("new disks", SECOND, {})
    assert "done" not in str(copy)


def test_a_declared_job_has_a_record_before_its_first_run(kind, result, client, name):
    before = datetime.now(UTC)
    first = result(kind().declare_job(name, "@yearly", zone="UTC", overdue_after=timedelta(minutes=5)))
    assert first == datetime(before.year + 1, 1, 1, tzinfo=UTC)
    record = client.job(name)
    assert (record["schedule"], record["overdue_after_ms"], record["last_success"]) == ("@yearly", 300_000, None)


def test_the_errors_of_a_declaration_reach_the_caller(kind, result, proxy, name):
    for options, error in [({"overdue_after": -1}, ValueError), ({"overdue_after": "1h"}, TypeError)]:
        with pytest.raises(error, match="overdue_after"):
            result(kind(proxy.url).declare_job(name, **NIGHTLY, **options))
    assert proxy.asked == []
    with pytest.raises(lockstead.Refused) as malformed:
        result(kind().declare_job(name, "at three", zone="UTC"))
    assert malformed.value.code == "invalid_field"


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    "lazy", [lambda: map(print, "ab"), lambda: itertools.starmap(print, ["ab"]), lambda: (print() for _ in "ab")]
)
def test_lazy_work_that_a_job_returns_is_a_failure(client, result, name, lazy, is_async):
    async def lazy_async():
        return lazy()

    with pytest.raises(TypeError, match=r"lazy|generator"):
        result(client.locked(name, **NIGHTLY)(lazy_async if is_async else lazy)())
    assert client.job(name)["last_success"] is None


async def fail():
    raise ZeroDivisionError


@pytest.mark.parametrize("start", [fail, lambda: asyncio.ensure_future(fail())])
def test_an_awaitable_that_an_async_job_returns_is_awaited(client, name, start):
    @client.locked(name, **NIGHTLY)
    async def job():
        return start()

    with pytest.raises(ZeroDivisionError):
        asyncio.run(job())
    assert client.job(name)["last_success"] is None


def test_a_future_that_a_job_returns_decides_its_result(client, name):
    with ThreadPoolExecutor() as pool:
        job = client.locked(name, **NIGHTLY)(lambda divisor: pool.submit(divmod, 1, divisor))
        with pytest.raises(ZeroDivisionError):
            job(0)
        assert job(1).result(timeout=0) == (1, 0)


def test_a_task_that_a_blocking_job_returns_is_refused_only_if_it_would_count_as_a_success(client, name):
    async def main():
        tasks = []

        def start():
            tasks.append(asyncio.ensure_future(asyncio.sleep(0, "ran")))
            return tasks[-1]

        with pytest.raises(TypeError, match="awaitable"):
            client.locked(name, keep=600)(start)()
        assert await client.locked(name)(start)() == "ran"
        assert tasks[0].cancelled()

    asyncio.run(main())


@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_ends_with_the_last_future_that_it_returns(client, result, name, is_async):
    def slow():
        with pytest.raises(lockstead.Held):
            client.lock(name, wait=0.5)

    with ThreadPoolExecutor() as pool:
        futures = []

        def job():
            futures.extend([pool.submit(divmod, 1, 0), pool.submit(slow)])
            return futures

        async def job_async():
            return job()

        with pytest.raises(ZeroDivisionError):
            result(client.locked(name, **NIGHTLY)(job_async if is_async else job)())
        futures[1].result(timeout=0)
    assert client.job(name)["last_success"] is None


def test_a_list_of_coroutines_is_a_success_only_once_they_have_run(client, name):
    @client.locked(name, **NIGHTLY)
    async def job(*parts):
        return parts

    with pytest.raises(TypeError, match="awaitable"):
        client.locked(name, **NIGHTLY)(lambda: [fail(), fail()])()
    with pytest.raises(ZeroDivisionError):
        asyncio.run(job(fail()))
    ended = asyncio.sleep(0)
    asyncio.run(ended)
    assert asyncio.run(job(7, ended)) == (7, ended)


def test_the_lock_of_one_run_does_not_start_another(client, name):
    lock = client.lock(name, **NIGHTLY)
    with pytest.raises(ZeroDivisionError), lock:
        divmod(1, 0)
    with pytest.raises(lockstead.NotHolder, match="take it again"), lock:
        pytest.fail("it ran without the lock")


def test_the_async_lock_of_one_run_does_not_start_another(name):
    async def main():
        async with lockstead.AsyncClient().lock(name, **NIGHTLY) as lock:
            pass
        async with lock:
            pytest.fail("it ran without the lock")

    with pytest.raises(lockstead.NotHolder, match="take it again"):
        asyncio.run(main())
