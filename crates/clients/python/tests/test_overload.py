"""The limits on acquires and releases under way, and their queues."""

import asyncio
import functools
import math
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from support import TIMEOUT, eventually, forward, output, refusal

import lockstead
from lockstead._admission.admission import QUIET_MAX, Admission
from lockstead._admission.limit import LIMIT_FIRST, LIMIT_MIN, AdmissionLimit
from lockstead._cleanup import cancel, queue
from lockstead._platform import steps
from lockstead._retry import loop


def stay(_entry):
    while True:
        yield steps.Wait(math.inf)


def occupy(admission, count):
    """Calls that keep their places until they are closed."""
    calls = [admission.run(math.inf, stay) for _ in range(count)]
    for one in calls:
        next(one)
    return calls


def names(proxy, call):
    return [body["name"] for body in proxy.bodies(call)]


def test_one_pause_halves_the_limit_once_and_a_quiet_client_gets_it_back():
    limit = AdmissionLimit()
    limit.note_answer(0, 0.001, keeps_back=False)
    for _ in range(LIMIT_FIRST):
        limit.note_answer(1, 5, keeps_back=True)
    assert limit.size == LIMIT_FIRST / 2
    for _ in range(1000):
        limit.note_answer(5, 5.001, keeps_back=False)
    assert limit.size == LIMIT_FIRST


def test_a_slow_disk_is_no_overload_but_an_old_grant_excuses_little():
    limit = AdmissionLimit()
    limit.note_answer(0, 0.001, keeps_back=False)
    limit.note_grant(30_000, 29_700)
    limit.note_answer(1, 1.95, keeps_back=True)
    assert limit.size > LIMIT_FIRST
    limit.note_grant(30_000, 20_000)
    limit.note_answer(2, 4, keeps_back=True)
    assert limit.size < LIMIT_FIRST


@pytest.mark.parametrize(("took", "is_normal"), [(0.3, True), (0.9, False)])
def test_a_longer_route_is_normal_but_a_lasting_overload_is_not(took, is_normal):
    limit = AdmissionLimit()
    limit.note_answer(0, 0.001, keeps_back=False)
    for second in range(1, 1000):
        limit.note_answer(second, second + took, keeps_back=True)
    assert limit.size > LIMIT_FIRST if is_normal else limit.size == LIMIT_MIN


def test_the_time_in_which_the_program_was_blocked_leaves_the_limit_as_it_is():
    limit = AdmissionLimit()
    limit.note_answer(0, 0.001, keeps_back=False)
    limit.note_answer(1, 5, 3.9, keeps_back=True)
    assert limit.size == LIMIT_FIRST


def test_a_queued_thread_sleeps_for_long_unless_it_has_a_check_to_run():
    admission = Admission("acquires")
    _holders, (plain, checking) = occupy(admission, LIMIT_FIRST), occupy(admission, 2)
    assert next(plain).nap > steps.NAP_MAX
    assert next(steps.checked(checking, lambda: None)).nap <= steps.NAP_MAX


def test_places_go_in_order_and_a_caller_that_leaves_as_it_gets_one_passes_it_on():
    admission = Admission("acquires", places_min=lambda: LIMIT_FIRST)
    holders, queued = occupy(admission, LIMIT_FIRST), occupy(admission, 4)
    wakeups = [next(call).wakeup for call in queued]
    queued[1].close()
    assert [wakeup.is_woken for wakeup in wakeups] == [False, False, False, False]
    holders[0].close()
    assert [wakeup.is_woken for wakeup in wakeups] == [True, False, False, False]
    queued[0].close()
    assert [wakeup.is_woken for wakeup in wakeups] == [True, False, True, False]


def test_a_queued_caller_is_woken_when_it_gets_a_place(kind, name, monkeypatch):
    async def main():
        client = kind(timeout=3600)
        acquires = client._calls.admissions(blocks=kind is lockstead.Client).acquires
        holders = occupy(acquires, LIMIT_FIRST)
        if kind is lockstead.Client:
            taking = asyncio.ensure_future(asyncio.to_thread(client.acquire, name))
        else:
            taking = asyncio.ensure_future(client.acquire(name))
        await asyncio.to_thread(eventually, lambda: acquires.queue[-1].admitted.listener)
        await asyncio.to_thread(holders.clear)
        await asyncio.wait_for(taking, TIMEOUT)

    monkeypatch.setattr(steps, "WAKEUP_NAP_MAX", 1.5 * TIMEOUT)
    asyncio.run(main())


def test_a_caller_that_is_turned_away_learns_of_the_trouble(proxy, name):
    async def main():
        client = lockstead.AsyncClient(proxy.url, timeout=0)
        with pytest.raises(lockstead.Unavailable, match="no node could"):
            await client.acquire(name)
        holders = occupy(client._calls.admissions(blocks=False).acquires, LIMIT_FIRST)
        with pytest.raises(lockstead.Unavailable, match=rf"^nothing was sent.*\({proxy.url}: "):
            await client.acquire(name)
        holders.clear()

    proxy.answer = lambda _: refusal(503, "no_leader")
    asyncio.run(main())


def test_a_busy_client_tries_without_a_wait_and_then_waits_without_a_place(proxy, client, name):
    busy = lockstead.Client(proxy.url, timeout=TIMEOUT)
    acquires = busy._calls.admissions(blocks=True).acquires
    others = occupy(acquires, QUIET_MAX)
    with ThreadPoolExecutor() as threads, client.lock(name):
        taking = threads.submit(busy.acquire, name, wait=math.inf)
        # The node already shows a waiter after the first try, whose answer may still be on its way.
        eventually(lambda: any(body["wait_ms"] for body in proxy.bodies("acquire")))
        assert len(acquires.queue) == len(others)
    client.release(name, taking.result())
    first, *_, last = proxy.bodies("acquire")
    assert (first["wait_ms"], last["wait_ms"], last["request_id"]) == (0, 5_000, first["request_id"])


def test_a_blocking_call_does_not_wait_for_the_places_of_its_event_loop(name):
    async def main():
        client = lockstead.AsyncClient()
        holders = occupy(client._calls.admissions(blocks=False).acquires, LIMIT_FIRST)
        assert client.locked(name)(lambda: "done")() == "done"
        holders.clear()

    asyncio.run(main())


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_a_forked_child_has_all_its_places(name):
    code = f"""
        client = lockstead.Client()
        acquires = client._calls.admissions(blocks=True).acquires
        holders = [acquires.run(1e18, lambda _: iter([None])) for _ in range({LIMIT_FIRST})]
        for holder in holders: next(holder)
        if os.fork() == 0:
            with client.lock(name): print("taken")
        else: os.wait()
    """
    assert output(code, name) == "taken"


def test_a_pause_keeps_releases_in_the_client_and_they_all_succeed_after_it(proxy, name):
    resumed, count = threading.Event(), 2 * LIMIT_FIRST + 20

    async def main():
        client = lockstead.AsyncClient(proxy.url, timeout=TIMEOUT)
        await client.get(name)
        proxy.answer = lambda asked: resumed.wait(TIMEOUT) and forward(asked).whole()
        releases = [client.release(f"{name}/{number}", "0" * 32) for number in range(count)]
        outcomes = asyncio.gather(*releases, return_exceptions=True)
        await asyncio.to_thread(eventually, lambda: len(sent := names(proxy, "release")) > len(set(sent)))
        assert len(set(names(proxy, "release"))) <= 2 * LIMIT_FIRST
        resumed.set()
        assert not any(isinstance(outcome, lockstead.Unavailable) for outcome in await outcomes)

    asyncio.run(main())


def test_the_clean_up_after_cancelled_waits_is_limited_too(proxy, client, name, monkeypatch):
    resumed, count = threading.Event(), LIMIT_FIRST + 20

    def answer(asked):
        if asked.path.endswith("cancel"):
            resumed.wait(TIMEOUT)
        elif asked.body.get("wait_ms"):
            forward(asked._replace(body={**asked.body, "wait_ms": 0}))
            granted.add(asked.body["name"])
            return proxy.hang()
        elif asked.path.endswith("acquire"):
            return refusal(409, "held", name=asked.body["name"], holders=[], holder_count=0, permits_taken=0)
        return forward(asked).whole()

    async def main():
        busy = lockstead.AsyncClient(proxy.url, timeout=TIMEOUT)
        tasks = [asyncio.create_task(busy.acquire(f"{name}/{number}", ttl=3600, wait=3600)) for number in range(count)]
        await asyncio.to_thread(eventually, lambda: len(granted) == count)
        monkeypatch.setattr(cancel, "CLEAN_UP_MAX", TIMEOUT)  # No cancel makes room for the next one.
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)

    granted = set()
    proxy.answer = answer
    asyncio.run(main())
    eventually(lambda: len(sent := names(proxy, "cancel")) > len(set(sent)))
    assert len(set(names(proxy, "cancel"))) <= LIMIT_FIRST
    resumed.set()
    eventually(lambda: not list(client.list(name)))


def test_cleanup_tasks_are_bounded_take_turns_and_are_dropped_after_an_hour(monkeypatch):
    def attempt(number, _budget):
        tried.append(number)
        yield steps.Wait(math.inf)
        raise lockstead.Unavailable

    def step():
        workers[:] = [worker for worker in workers if next(worker, None)]

    tried, workers = [], []
    monkeypatch.setattr(queue, "QUEUED_MAX", 10)
    cleanup = queue.CleanupQueue(SimpleNamespace(add=workers.append))
    for number in range(11):
        cleanup.repeat(functools.partial(attempt, number))
    step()
    step()
    assert tried == [*range(8)]
    step()
    assert tried[8:] == [8, 9, *range(6)]
    monkeypatch.setattr(queue, "now", lambda: steps.now() + 3601)
    step()
    step()
    assert not workers


def test_a_release_does_not_pause_for_an_overloaded_node(proxy, client, name, monkeypatch):
    monkeypatch.setattr(loop, "ANSWER_MAX", 3600)
    overloaded = refusal(503, "overloaded", retry_after_ms=3_600_000)
    proxy.answer = lambda asked: overloaded if len(proxy.bodies("release")) == 1 else forward(asked).whole()
    lockstead.Client(proxy.url, timeout=TIMEOUT).release(name, client.acquire(name, ttl=3600))
    assert client.get(name) is None
