"""The renewer's thread stays between locks that follow each other. Forks, exits and leak checks must not notice it."""

import os
import textwrap
import threading

import pytest
from support import TIMEOUT, eventually, output, running_threads
from test_greenlets import PATCHES, QUIET
from test_renewals import lasting

import lockstead
from lockstead._platform import waker
from lockstead._renewer import thread

needs_proc = pytest.mark.skipif(not os.path.isdir("/proc/self/task"), reason="needs the list of threads of Linux")

# An idle thread stays for an hour here, so a program that waited for it would hang.
TOOLS = """
import multiprocessing, threading, warnings
lockstead._renewer.thread.LINGER = lockstead._renewer.thread.END_MAX = 3600
def threads(): return len(os.listdir("/proc/self/task"))
def take_two():
    for _ in range(2):
        client.lock(name, ttl=600).release()
def fork():
    if (pid := os.fork()) == 0: os._exit(0)
    os.waitpid(pid, 0)
def start_process():
    process = multiprocessing.get_context("fork").Process()
    process.start()
    process.join()
"""
STRICT = "import warnings; warnings.simplefilter('error')"


def run(code, name, first=STRICT):
    return output(TOOLS + textwrap.dedent(code), name, first)


def count_calls(monkeypatch, owner, attribute):
    calls, real = [], getattr(owner, attribute)
    monkeypatch.setattr(owner, attribute, lambda *arguments: (calls.append(None), real(*arguments))[1])
    return calls


def take(client, name, count):
    for _ in range(count):
        client.lock(name, ttl=600).release()


@pytest.fixture
def long_linger(monkeypatch):
    monkeypatch.setattr(thread, "LINGER", 3600)
    monkeypatch.setattr(thread, "END_MAX", 3600)


@pytest.mark.usefixtures("long_linger")
def test_locks_in_a_row_neither_start_nor_wake_a_thread(client, name, monkeypatch):
    take(client, name, 2)
    eventually(client._calls.background.thread._running.locked)
    starts = count_calls(monkeypatch, thread, "start_thread")
    wakeups = count_calls(monkeypatch, waker.Waker, "wake")
    take(client, name, 20)
    assert (len(starts), len(wakeups)) == (0, 0)


@pytest.mark.usefixtures("long_linger")
def test_a_lock_that_is_due_before_the_end_of_a_nap_wakes_the_thread(proxy, name, monkeypatch):
    client = lasting(proxy)
    take(client, name, 2)
    eventually(lambda: client._calls.background.thread._waker)
    wakeups = count_calls(monkeypatch, waker.Waker, "wake")
    with client.lock(name, ttl=80):
        assert wakeups


@pytest.mark.usefixtures("long_linger")
def test_the_thread_does_not_stay_after_the_only_lock_of_a_client(client, name):
    before = running_threads()
    take(client, name, 1)
    eventually(lambda: running_threads() <= before)


@pytest.mark.usefixtures("long_linger")
def test_a_program_that_joins_all_threads_does_not_find_the_idle_one(client, name):
    before = set(threading.enumerate())
    take(client, name, 3)
    assert set(threading.enumerate()) <= before


@pytest.mark.usefixtures("long_linger")
def test_a_lock_that_woke_nobody_is_renewed_after_its_client_is_dropped(name):
    client = lockstead.Client(timeout=TIMEOUT)
    take(client, name, 2)
    with client.lock(name, ttl=8) as lock:
        del client
        first_deadline = lock._hold.deadline
        eventually(lambda: lock._hold.deadline > first_deadline)


@pytest.mark.usefixtures("long_linger")
def test_a_fork_does_not_wait_for_a_thread_that_other_locks_keep_alive(client, name, monkeypatch):
    take(client, name, 2)
    thread = client._calls.background.thread
    pauses = []

    def let_another_caller_run(_seconds):
        pauses.append(None)
        assert len(pauses) < 10
        take(client, name, 1)

    monkeypatch.setattr(thread, "_is_alive", lambda: True)
    monkeypatch.setattr(thread, "_sleep", let_another_caller_run)
    thread.dismiss()
    assert len(pauses) == 1


def test_a_lock_that_comes_while_the_thread_gives_up_is_renewed(proxy, name, monkeypatch):
    client = lasting(proxy)
    is_giving_up, is_taken = threading.Event(), threading.Event()
    thread = client._calls.background.thread
    work = thread._work

    def work_and_stall():
        work()
        is_giving_up.set()
        is_taken.wait(TIMEOUT)

    monkeypatch.setattr(thread, "_work", work_and_stall)
    take(client, name, 1)
    assert is_giving_up.wait(TIMEOUT)
    with client.lock(name, ttl=80) as lock:
        is_taken.set()
        eventually(lambda: lock.valid_for > 60)


@needs_proc
@pytest.mark.parametrize("fork", ["fork", "start_process"])
def test_a_fork_right_after_a_release_does_not_warn(name, fork):
    code = f"""
        counts = set()
        os.register_at_fork(after_in_parent=lambda: counts.add(threads()))
        for _ in range(50):
            take_two()
            {fork}()
        print(counts)
    """
    assert run(code, name) == "{1}"


@needs_proc
def test_a_collected_client_leaves_no_thread_and_no_descriptor(name):
    code = """
        descriptors = os.listdir("/proc/self/fd")
        for _ in range(20):
            take_two()
            client = lockstead.Client(timeout=60)
            assert (threads(), os.listdir("/proc/self/fd")) == (1, descriptors)
        print("clean")
    """
    assert run(code, name) == "clean"


@needs_proc
def test_an_exit_right_after_a_release_is_silent_also_in_a_child(name):
    code = """
        take_two()
        with client.lock(name, ttl=600) as lock, warnings.catch_warnings(action="ignore"):
            pid = os.fork()
        if pid: os.waitpid(pid, 0)
        take_two()
        print(threads())
    """
    assert run(code, name).split() == ["2", "2"]


@needs_proc
@pytest.mark.parametrize("forker", ["fork()", "threading.Thread(target=fork).start()", "signal.raise_signal(10)"])
def test_a_fork_neither_waits_for_a_held_lock_nor_ends_its_renewals(name, forker):
    code = f"""
        signal.signal(10, lambda *_: fork())
        take_two()
        with client.lock(name, ttl=8) as lock:
            first_deadline = lock._hold.deadline
            {forker}
            while lock.held and lock._hold.deadline == first_deadline: time.sleep(0.01)
            print(lock.held)
    """
    assert run(code, name, QUIET) == "True"


@needs_proc
@pytest.mark.parametrize("library", PATCHES)
def test_a_fork_under_greenlets_ends_the_idle_thread(name, library):
    code = """
        take_two()
        print(threads())
        fork()
        print(threads())
    """
    assert run(code, name, QUIET + PATCHES[library]).split() == ["2", "1"]


@needs_proc
@pytest.mark.parametrize("library", PATCHES)
def test_the_idle_thread_ends_in_silence_after_a_late_patch(name, library):
    code = f"""
        take_two()
        import logging; logging.disable()
        {PATCHES[library]}
        del client
        print(threads())
    """
    assert run(code, name, QUIET) == "1"
