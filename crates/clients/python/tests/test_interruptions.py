"""Signals, cancellations and forks."""

import asyncio
import os

import pytest
from support import TIMEOUT, eventually, forward, output, program

import lockstead

HANDLERS = """
class Service:
    def stop(self, signum, frame): sys.exit()
def leave(code, *_): sys.exit(code)
def once(signum, _): signal.signal(signum, signal.SIG_DFL); leave(0)
def tidy(a, b): del a, b; sys.exit(0)
def tidy_once(signum, frame): signal.signal(signum, signal.SIG_DFL); del signum, frame; sys.exit(0)
def work():
    print("begun")
    # If a signal arrives just before `sleep` enters the kernel, Python runs its handler only after that sleep.
    for _ in range(1200): time.sleep(0.1)
def on_term(handler): signal.signal(signal.SIGTERM, handler); work()
def after_ctrl_c():
    try: on_term(signal.default_int_handler)
    except KeyboardInterrupt: sys.exit(0)
async def in_loop():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, sys.exit, 0)
    print("begun"); await asyncio.sleep(600)
async def in_task(): await asyncio.sleep(0.001); sys.exit(0)
async def async_block():
    async with lockstead.AsyncClient().lock(name, keep=600): await in_loop()
"""
BLOCK = "with client.lock(name, keep=600): "
STOPPED = ["lambda *_: sys.exit(0)", "functools.partial(leave, 0)", "Service().stop", "once", "tidy", "tidy_once"]
STOPPED = [f"{BLOCK}on_term({handler})" for handler in STOPPED]
STOPPED += [f"{BLOCK}after_ctrl_c()", f"{BLOCK}asyncio.run(in_loop())", "asyncio.run(async_block())"]


@pytest.mark.parametrize("job", STOPPED)
def test_a_job_that_a_signal_ends_is_not_done(client, name, job):
    with program(HANDLERS + job, name) as process:
        assert process.stdout.readline() == "begun\n"
        process.terminate()
        assert process.wait(TIMEOUT) == 0
    assert client.get(name) is None


@pytest.mark.parametrize("work", ["sys.exit()", "signal.signal(15, leave); leave(0)", "asyncio.run(in_task())"])
def test_a_job_that_exits_by_itself_is_done(client, name, work):
    assert output(HANDLERS + BLOCK + work, name) == ""
    assert client.get(name)["holders"][0]["done"]


def test_no_lock_or_place_is_left_wherever_a_handler_raises(client, name):
    """A profile function raises where Python runs signal handlers: at each call, and after each call of C."""
    code = """
        client.get(name)
        def strike_at_a_new_place(frame, event, _):
            if event in ("call", "c_return") and frame.f_globals["__name__"].startswith("lockstead"):
                if (frame.f_code, frame.f_lasti) not in seen:
                    seen.add((frame.f_code, frame.f_lasti))
                    raise KeyboardInterrupt
        seen, guards = set(), []
        sys.unraisablehook = lambda _: None
        for number in range(5000):
            before = len(seen)
            try:
                sys.setprofile(strike_at_a_new_place)
                with client.lock(f"{name}/{number}", ttl=3600, wait=60) as lock:
                    guards.append(lock)
            except KeyboardInterrupt:
                pass
            sys.setprofile(None)
            if len(seen) == before:
                break
        admissions = client._calls.admissions(blocks=True)
        places = [[*one.queue, *one._open] for one in (admissions.acquires, admissions.releases)]
        print(len(guards) > 1, places, any(admissions.waiters._queues.values()))
        input()
    """
    with program(code, name) as process:
        assert process.stdout.readline() == "True [[], []] False\n"
        eventually(lambda: list(client.list(name)) == [])
        process.communicate("\n", TIMEOUT)


def test_a_timeout_error_of_a_handler_ends_a_wait(client, name):
    code = """
        def late(*_): raise TimeoutError
        signal.signal(signal.SIGTERM, late)
        try: client.lock(name, wait=600)
        except TimeoutError: print("timed out")
    """
    with client.lock(name), program(code, name) as process:
        eventually(lambda: client.get(name)["waiters"])
        process.terminate()
        assert process.communicate(timeout=TIMEOUT)[0] == "timed out\n"


@pytest.mark.parametrize("call", ["acquire", "release"])
def test_no_lock_is_left_if_all_tasks_are_cancelled(proxy, client, name, call):
    def answer(asked):
        if not asked.path.endswith(call) or len(proxy.bodies(call)) > 1:
            return forward(asked).whole()
        if call == "acquire":
            forward(asked)
        stuck.append(True)
        return proxy.hang()

    async def job():
        async with lockstead.AsyncClient(proxy.url).lock(name, ttl=3600):
            pass

    async def main():
        task = asyncio.create_task(job())
        await asyncio.to_thread(eventually, lambda: stuck or task.done())

    stuck = []
    proxy.answer = answer
    asyncio.run(main())
    eventually(lambda: client.get(name) is None)


def test_a_cancelled_acquire_leaves_the_lock_of_an_owner(proxy, client, name):
    def answer(asked):
        if not asked.path.endswith("acquire") or tokens:
            return forward(asked).whole()
        forward(asked)
        tokens.append(client.acquire_as(name, "me", ttl=3600))
        return proxy.hang()

    async def main():
        task = asyncio.create_task(lockstead.AsyncClient(proxy.url).acquire_as(name, "me", ttl=3600))
        await asyncio.to_thread(eventually, lambda: tokens or task.done())

    tokens = []
    proxy.answer = answer
    asyncio.run(main())
    client.renew(name, tokens[0])
    assert not proxy.bodies("release")


def test_a_handler_and_atexit_can_release(client, name):
    code = """
        import atexit
        first, second = client.lock(name + "/1"), client.lock(name + "/2")
        atexit.register(second.release)
        signal.signal(signal.SIGALRM, lambda *_: first.release())
        signal.setitimer(signal.ITIMER_REAL, 0.05)
        print(first.wait_until_lost())
    """
    assert output(code, name) == "False"
    assert list(client.list(name)) == []


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_a_forked_child_holds_nothing_and_has_connections_of_its_own(proxy, name):
    code = f"""
        import warnings; warnings.simplefilter("ignore", DeprecationWarning)
        client = lockstead.Client({proxy.url!r}, timeout=60)
        with client.lock(name, ttl=600) as lock:
            if os.fork() == 0:
                print(lock.held)
                with client.lock(name + "/child"): sys.exit()
            os.wait()
            print(lock.held, client.get(name) is not None)
    """
    assert output(code, name) == "False\nTrue True"
    ports = {name: set(), f"{name}/child": set(), None: set()}
    for asked in proxy.asked:
        ports[asked.body.get("name")].add(asked.port)
    assert not ports[name] & ports[f"{name}/child"]


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_a_forked_child_does_not_cancel_the_wait_of_its_parent(client, name):
    code = """
        import warnings; warnings.simplefilter("ignore", DeprecationWarning)
        def fork(*_):
            if os.fork() == 0: sys.exit()
            os.wait()
            print("the child has ended")
        signal.signal(signal.SIGTERM, fork)
        with client.lock(name, wait=600): print("taken")
    """
    lock = client.lock(name)
    with program(code, name) as process:
        with lock:
            eventually(lambda: client.get(name)["waiters"])
            process.terminate()
            assert process.stdout.readline() == "the child has ended\n"
        assert process.communicate(timeout=TIMEOUT)[0] == "taken\n"
