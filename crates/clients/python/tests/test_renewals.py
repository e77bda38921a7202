"""Renewals in the background, and lost locks."""

import asyncio
import gc
import json
import logging
import time

import pytest
from support import TIMEOUT, eventually, forward, response, running_threads

import lockstead


def lasting(proxy, change=lambda asked, said: said.whole()):
    """Makes each lock due for renewal at once, although it has a minute left. RetryLoop for a TTL of 80 s."""

    def answer(asked):
        said = forward(asked)
        if asked.path.endswith("acquire"):
            said = said._replace(body=json.dumps({**json.loads(said.body), "expires_in_ms": 60_000}).encode())
        return change(asked, said)

    proxy.answer = answer
    return lockstead.Client(proxy.url, timeout=TIMEOUT)


def test_many_locks_need_one_thread_and_it_ends_with_them(client, name):
    before = running_threads()
    locks = [client.lock(f"{name}/{number}", ttl=3600) for number in range(50)]
    eventually(lambda: len(running_threads() - before) == 1)
    for lock in locks:
        lock.release()
    eventually(lambda: not running_threads() - before)


def test_stuck_renewals_do_not_hold_up_another(proxy, name, caplog):
    def change(asked, said):
        is_stuck = asked.path.endswith("batch") or (asked.path.endswith("renew") and asked.body["name"] != name)
        return proxy.hang() if is_stuck else said.whole()

    client = lasting(proxy, change)
    locks = [client.lock(each, ttl=80) for each in [*(f"{name}/{number}" for number in range(40)), name]]
    eventually(lambda: name in [body["name"] for body in proxy.bodies("renew")])
    for lock in locks:
        lock.release()
    assert len(caplog.records) < 10


@pytest.mark.parametrize("reason", ["not_holder", "wrong_cluster"])
def test_a_lock_says_why_it_was_lost(proxy, name, reason, caplog):
    def change(asked, said):
        refusal = rb'{"error": {"code": "%s", "message": "no\nmore"}}' % reason.encode()
        return (said._replace(status=409, body=refusal) if asked.path.endswith("renew") else said).whole()

    caplog.set_level(logging.DEBUG, "lockstead")
    lock = lasting(proxy, change).lock(name, ttl=80)
    assert lock.wait_until_lost(TIMEOUT)
    assert lock.lost_reason == reason
    with pytest.raises(lockstead.NotHolder, match=r"no\?more" if reason == "not_holder" else "another cluster"):
        lock.release()
    eventually(lambda: "was lost" in caplog.text)
    assert lock.token not in caplog.text


@pytest.mark.skipif(not hasattr(time, "CLOCK_BOOTTIME"), reason="needs the clock of Linux")
def test_a_lock_that_ran_out_during_a_suspend_stays_lost_and_names_the_last_trouble(proxy, name, monkeypatch):
    client = lasting(proxy, lambda asked, said: response(502, b"") if asked.path.endswith("renew") else said.whole())
    lock = client.lock(name, ttl=80)
    eventually(lambda: len(proxy.bodies("renew")) > 5)
    assert lock.lost_reason is None
    with monkeypatch.context() as suspended:
        suspended.setattr(time, "clock_gettime", lambda clock, real=time.clock_gettime: real(clock) + 3600)
        assert not lock.held
    assert (lock.held, lock.lost_reason) == (False, "expired")
    with pytest.raises(lockstead.NotHolder, match=r"expired.*HTTP 502"):
        lock.release()


def test_a_dropped_guard_is_warned_of_and_still_renewed(proxy, client, name):
    def drop():
        lasting(proxy).lock(name, ttl=80)
        gc.collect()

    with pytest.warns(ResourceWarning, match=name):
        drop()
    eventually(lambda: proxy.bodies("renew"))


def test_a_busy_event_loop_renews(proxy, name):
    async def main():
        async with lockstead.AsyncClient(proxy.url, timeout=TIMEOUT).lock(name, ttl=80) as lock:
            end = time.monotonic() + lock.valid_for
            # Only a renewal moves the end.
            while lock.held and time.monotonic() + lock.valid_for < end + 0.5:
                time.sleep(0.4)  # noqa: ASYNC251 - the point of this test
                await asyncio.sleep(0)

    lasting(proxy)
    asyncio.run(main())
