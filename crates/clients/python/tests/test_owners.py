"""Guards that share a token, and callers that wait for themselves, beyond the cases that all clients share."""

import asyncio
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import TIMEOUT, eventually, forward, output, program

import lockstead
from lockstead._registry import registry

MINE = {"owner": "me", "ttl": 3600}


def hold_back(proxy, call):
    """The next such call takes effect, but is answered only after the second event. The first says that it has."""
    is_decided, may_answer = threading.Event(), threading.Event()

    def answer(asked):
        said = forward(asked)
        if asked.path.endswith(call) and not may_answer.is_set():
            is_decided.set()
            may_answer.wait(TIMEOUT)
        return said.whole()

    proxy.answer = answer
    return is_decided, may_answer


def test_threads_of_one_owner_never_release_under_each_other(client, name):
    def work(_):
        for _ in range(25):
            with client.lock(name, **MINE) as lock:
                client.renew(name, lock.token)

    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(work, range(3)))
    finally:
        sys.setswitchinterval(interval)
    eventually(lambda: client.get(name) is None)


def test_a_cancelled_acquire_sends_the_release_that_was_left_to_it(proxy, client, name):
    async def main():
        first = await lockstead.AsyncClient().lock(name, **MINE)
        second = asyncio.ensure_future(lockstead.AsyncClient(proxy.url, timeout=TIMEOUT).lock(name, limit=1, **MINE))
        assert await asyncio.to_thread(is_decided.wait, TIMEOUT)
        await first.release()
        assert client.get(name) is not None
        second.cancel()
        await asyncio.wait({second})

    is_decided, may_answer = hold_back(proxy, "acquire")
    asyncio.run(main())
    eventually(lambda: client.get(name) is None)
    may_answer.set()


def test_a_grant_whose_token_was_released_on_its_way_is_asked_for_again(proxy, client, name):
    token = client.acquire_as(name, **MINE)
    is_decided, may_answer = hold_back(proxy, "acquire")
    with ThreadPoolExecutor() as pool:
        taking = pool.submit(lockstead.Client(proxy.url, timeout=TIMEOUT).lock, name, wait=TIMEOUT, **MINE)
        assert is_decided.wait(TIMEOUT)
        client.release(name, token)
        may_answer.set()
        with taking.result() as lock:
            assert lock.token != token


def test_the_wait_for_a_release_counts_towards_the_timeout(proxy, client, name):
    lock = lockstead.Client(proxy.url, timeout=TIMEOUT).lock(name, **MINE)
    is_decided, may_answer = hold_back(proxy, "release")
    with ThreadPoolExecutor() as pool:
        releasing = pool.submit(lock.release)
        assert is_decided.wait(TIMEOUT)
        try:
            with pytest.raises(lockstead.Unavailable, match="release"):
                lockstead.Client(timeout=0.2).acquire_as(name, "me")
        finally:
            may_answer.set()
        releasing.result()


def test_a_release_by_the_bare_token_loses_a_guard_without_an_owner(client, name):
    lock = client.lock(name, also=f"{name}/2", ttl=3600)
    lockstead.Client().release(f"{name}/2", lock.token)
    assert lock.lost_reason == "not_holder"


def test_renewals_of_the_outer_guard_do_not_prolong_what_the_inner_one_has_kept(proxy, client, name):
    with lockstead.Client(proxy.url, timeout=TIMEOUT).lock(name, owner="me", ttl=12):
        client.lock(name, owner="me", ttl=12).keep(3600)
        before = len(proxy.bodies("renew"))
        eventually(lambda: proxy.bodies("renew")[before:])
    assert proxy.bodies("renew")[-1]["ttl_ms"] == 12_000
    assert client.get(name)["holders"][0]["done"]


def test_the_last_guard_releases_once_the_time_to_keep_is_over(client, name):
    with client.lock(name, **MINE) as outer:
        client.lock(name, **MINE).keep(0.5)
        assert not outer.wait_until_lost(0.5)
    assert client.get(name) is None


def test_a_dropped_guard_does_not_count_and_nothing_stays_behind(client, name):
    with client.lock(name, **MINE):
        with pytest.warns(ResourceWarning):
            client.lock(name, **MINE)
        client.lock(name, **MINE).release()
        assert client.get(name) is not None
    assert client.get(name) is None
    assert not registry._table.get(name)


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_a_forked_child_does_not_count_the_guards_of_its_parent(name):
    code = """
        import warnings; warnings.simplefilter("ignore", DeprecationWarning)
        outer = client.lock(name, owner="me", ttl=3600)
        if os.fork() == 0:
            client.lock(name, owner="me").release()
            print(client.get(name))
            os._exit(0)
        os.wait()
    """
    assert output(code, name) == "None"


@pytest.mark.parametrize("interrupted", ["inner", "outer"])
def test_the_count_is_right_wherever_a_handler_raises(client, name, interrupted):
    code = f"""
        client.get(name)
        def strike_at_a_new_place(frame, event, _):
            if event in ("call", "c_return") and frame.f_globals["__name__"].startswith("lockstead"):
                if (frame.f_code, frame.f_lasti) not in seen:
                    seen.add((frame.f_code, frame.f_lasti))
                    raise KeyboardInterrupt
        seen = set()
        sys.unraisablehook = lambda _: None
        for number in range(5000):
            before, each = len(seen), f"{{name}}/{{number}}"
            other = client.lock(each, owner="me", ttl=3600, also=each + "/2")
            try:
                sys.setprofile(strike_at_a_new_place)
                with client.lock(each, owner="me", ttl=3600, also=each + "/2"):
                    if {interrupted == "outer"}:
                        sys.setprofile(None)
                        other.release()
                        client.renew(each, other.token)
                        sys.setprofile(strike_at_a_new_place)
            except KeyboardInterrupt:
                pass
            sys.setprofile(None)
            if other.held:
                client.renew(each, other.token)
                other.release()
            if len(seen) == before:
                break
        print(number > 100)
        input()
    """
    with program(code, name) as process:
        assert process.stdout.readline() == "True\n"
        eventually(lambda: list(client.list(name)) == [])
        process.communicate("\n", TIMEOUT)


def test_only_the_thread_or_task_that_holds_a_lock_is_warned(client, name, caplog):
    def wait():
        with pytest.raises(lockstead.Held):
            client.acquire(f"{name}/2", also=name, wait=0.01)

    async def wait_in_task():
        with pytest.raises(lockstead.Held):
            await lockstead.AsyncClient().lock(name, wait=0.01)

    async def main():
        async with lockstead.AsyncClient().lock(name):
            await asyncio.create_task(wait_in_task())
            await wait_in_task()

    with client.lock(name), ThreadPoolExecutor() as pool:
        pool.submit(wait).result()
        wait()
    asyncio.run(main())
    advice = "which now waits for itself; give both calls the same owner and terms to nest them"
    expected = [f'the lock "{name}" is already held by this {kind}, {advice}' for kind in ("thread", "task")]
    assert [message for message in caplog.messages if name in message] == expected


@pytest.mark.parametrize("setup", ["", "logging.basicConfig()"])
def test_the_warning_is_shown_once_with_or_without_logging(name, setup):
    code = f"""
        import logging; {setup}
        with client.lock(name, limit=3), client.lock(name, limit=3, wait=60):
            try: client.lock(name, limit=3, permits=2, wait=0.01)
            except lockstead.Held: pass
    """
    assert output(code, name).count("waits for itself") == 1


def test_a_nested_acquire_sends_no_labels(proxy, name):
    client = lockstead.Client(proxy.url, timeout=TIMEOUT)
    with client.lock(name, **MINE):
        client.acquire_as(name, "me")
    client.acquire_as(name, "me")
    bodies = {body["request_id"]: body for body in proxy.bodies("acquire")}.values()
    assert ["metadata" in body for body in bodies] == [True, False, True]
