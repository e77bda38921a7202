"""Scheduled jobs, beyond the cases that all clients share."""

import pickle
import time
from datetime import datetime, timezone

import pytest
from support import NODE, forward, output, response

import lockstead

NIGHTLY = {"schedule": "0 3 * * *", "zone": "UTC"}
FIRST, SECOND = (datetime(2024, 7, day, 3, tzinfo=timezone.utc) for day in (1, 2))


@pytest.mark.parametrize(
    ("options", "error", "words"),
    [
        ({"schedule": 3}, TypeError, "schedule must be a string"),
        ({**NIGHTLY, "zone": timezone.utc}, TypeError, "zone must be a string"),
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

    now = datetime.now(timezone.utc)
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
    future = datetime.fromtimestamp(time.time() + 3600, timezone.utc)
    with pytest.raises(lockstead.Refused) as refused:
        lockstead.Client([NODE, proxy.url], timeout=0.5).lock(name, wait=600, at=future, **NIGHTLY)
    assert refused.value.code == "clock_ahead"
