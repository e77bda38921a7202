"""Renewals outlast a lack of memory, and a log handler that raises or hangs."""

import asyncio
import logging
import threading

import pytest
from support import TIMEOUT, eventually, output, refusal
from test_renewals import lasting

import lockstead
from lockstead._platform import log
from lockstead._renewer import batch, renewer, thread


def fail_once(monkeypatch, owner, attribute, when=lambda *_: True):
    """Returns an event that is set when the function raises its `MemoryError`."""
    real = getattr(owner, attribute)
    failed = threading.Event()

    def failing(*arguments):
        if failed.is_set() or not when(*arguments):
            return real(*arguments)
        failed.set()
        raise MemoryError

    monkeypatch.setattr(owner, attribute, failing)
    return failed


def expect_renewal(*locks):
    """Only a renewal gives a lock of `lasting` more than a minute."""
    eventually(lambda: all(lock.valid_for > 60 for lock in locks))
    for lock in locks:
        lock.release()


@pytest.mark.parametrize(("owner", "attribute"), [(renewer, "_Task"), (thread, "Waker")])
def test_renewals_go_on_even_if_their_failure_cannot_be_logged(proxy, name, monkeypatch, owner, attribute):
    fail_once(monkeypatch, owner, attribute)
    failed = fail_once(monkeypatch, log, "failure")
    expect_renewal(lasting(proxy).lock(name, ttl=80))
    assert failed.is_set()


def test_the_locks_of_a_batch_that_could_not_be_built_are_renewed(proxy, name, monkeypatch):
    failed = fail_once(monkeypatch, batch, "Batch")
    client = lasting(proxy)
    with monkeypatch.context() as held_back:  # The thread finds both locks due when it starts.
        held_back.setattr(thread, "start_thread", lambda *_: None)
        first = client.lock(f"{name}/1", ttl=80)
    expect_renewal(first, client.lock(f"{name}/2", ttl=80))
    assert failed.is_set()


def test_a_host_is_looked_up_if_there_was_no_memory_for_a_named_thread(proxy, name, monkeypatch):
    failed = fail_once(monkeypatch, threading.Thread, "start", lambda thread: thread.name == "lockstead-lookup")
    assert lockstead.Client(f"localhost:{proxy.server_port}", timeout=TIMEOUT).get(name) is None
    assert failed.is_set()


def test_a_log_handler_that_raises_does_not_hide_a_loss(client, name, monkeypatch):
    lock = client.lock(name, ttl=80)
    monkeypatch.setattr(logging.getLogger("lockstead"), "handlers", [logging.Handler()])  # Its `emit` raises.
    lock._hold.deadline = 0
    assert lock.wait_until_lost(TIMEOUT)


@pytest.fixture
def stalled_log(monkeypatch, caplog):
    """A log handler that hangs until the test's end. It fails the test if it had to give up before."""
    is_over = threading.Event()
    outcomes = []
    handler = logging.Handler()
    handler.handle = lambda _: outcomes.append(is_over.wait(0 if outcomes else TIMEOUT / 2))
    caplog.set_level(logging.DEBUG, "lockstead")
    monkeypatch.setattr(logging.getLogger("lockstead"), "handlers", [handler])
    yield
    assert not outcomes
    is_over.set()
    eventually(lambda: outcomes and not log._unsent)


def refuse_first_renewal(proxy):
    def change(asked, said):
        is_first = asked.path.endswith("renew") and len(proxy.bodies("renew")) == 1
        return refusal(503, "no_leader") if is_first else said.whole()

    return lasting(proxy, change)


@pytest.mark.usefixtures("stalled_log")
def test_renewals_go_on_while_the_log_is_stalled(proxy, name):
    expect_renewal(refuse_first_renewal(proxy).lock(name, ttl=80))


@pytest.mark.usefixtures("stalled_log")
def test_the_renewals_of_an_event_loop_go_on_while_the_log_is_stalled(proxy, name):
    async def main():
        async with lockstead.AsyncClient(proxy.url, timeout=TIMEOUT).lock(name, ttl=80) as lock:
            await asyncio.to_thread(eventually, lambda: lock.valid_for > 60)

    refuse_first_renewal(proxy)
    asyncio.run(main())


@pytest.mark.usefixtures("stalled_log")
def test_a_stalled_log_does_not_hide_a_loss(client, name):
    lock = client.lock(name, ttl=80)
    lock._hold.deadline = 0
    assert lock.wait_until_lost(TIMEOUT)


def test_a_loss_is_on_its_way_to_the_log_before_a_waiter_can_end_the_program(client, name, monkeypatch):
    lock = client.lock(name, ttl=80)
    steps = []
    monkeypatch.setattr(log, "warning", lambda _, loss, *__: name in loss and steps.append("queued"))
    lock._hold.watchers.add(lambda: steps.append("woken"))
    lock._hold.lose("expired")
    assert steps == ["queued", "woken"]


def test_a_loss_that_an_event_loop_finds_does_not_wake_that_loop(name, monkeypatch):
    wakeups = []

    async def main():
        lock = await lockstead.AsyncClient().lock(name, ttl=80)
        with monkeypatch.context() as counting:
            counting.setattr(asyncio.get_running_loop(), "call_soon_threadsafe", lambda *call: wakeups.append(call))
            lock._hold.deadline = 0
            assert not lock.held

    asyncio.run(main())
    assert not wakeups


def test_a_loss_just_before_the_exit_is_logged(name):
    code = """
        import atexit, logging, threading
        is_exiting = threading.Event()
        atexit.register(is_exiting.set)
        logging.basicConfig(format="%(message)s")
        logging.getLogger("lockstead").addFilter(lambda _: is_exiting.wait(30))
        lock = client.lock(name, ttl=80)
        lock._hold.deadline = 0
        lock.wait_until_lost()
    """
    assert "was lost" in output(code, name)
