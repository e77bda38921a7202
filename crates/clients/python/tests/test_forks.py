"""Calls that are under way at a fork, and guards that a child inherits. test_greenlets.py has those of greenlets."""

import os
import textwrap

import pytest
from support import output

pytestmark = pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")

TOOLS = """
import warnings; warnings.simplefilter("ignore", DeprecationWarning)
parent = os.getpid()
def fork():
    "Returns in the child first, and in the parent once the child has ended."
    if pid := os.fork(): assert os.waitpid(pid, 0)[1] == 0
    return pid == 0
"""


def run(code, name):
    return output(TOOLS + textwrap.dedent(code), name)


def test_a_child_never_gets_the_grant_of_its_parent_wherever_a_handler_forks(name):
    code = """
        def fork_here(frame, event, _):
            global is_under_way
            file = os.path.basename(frame.f_code.co_filename)
            is_under_way = is_under_way or file == "loop.py"
            if is_under_way and event == "return" and file in files and fork():
                sys.setprofile(None)
        files = "call.py", "state.py", "requests.py", "responses.py", "warnings.py", "exchange.py", "http.py"
        is_under_way = False
        client.get(name)
        try:
            sys.setprofile(fork_here)
            token = client.acquire(name, ttl=600)
        except lockstead.Unavailable as error:
            os._exit(0 if "forked" in str(error) else 1)
        sys.setprofile(None)
        if os.getpid() != parent: os._exit(1)
        client.release(name, token)
        print("released by the parent")
    """
    assert run(code, name) == "released by the parent"


def test_a_child_does_not_repeat_a_release_that_its_exit_interrupts(name):
    code = """
        def fork_once(frame, event, _):
            if frame.f_code.co_filename.endswith("exchange.py"):
                sys.setprofile(None)
                if fork(): sys.exit()
        lock = client.lock(name, ttl=600)
        sys.setprofile(fork_once)
        lock.release()
        print("released by the parent")
    """
    assert run(code, name) == "released by the parent"


def test_the_calls_of_tasks_go_on_in_the_parent_while_its_child_uses_the_client(name):
    code = """
        async def main():
            other = lockstead.AsyncClient(timeout=60)
            token = await other.acquire(name, ttl=600)
            tasks = [asyncio.ensure_future(other.lock(name, wait=30))]
            while not (await other.get(name))["waiters"]: pass
            # Most of these are queued in the client.
            tasks += [asyncio.ensure_future(other.acquire(f"{name}/{n}")) for n in range(100)]
            await asyncio.sleep(0)
            if fork():
                # asyncio resumes no task here, so the child needs a loop of its own.
                print(asyncio.run(other.acquire(name + "/child")) is not None)
                os._exit(0)
            await other.release(name, token)
            outcomes = await asyncio.gather(*tasks, return_exceptions=True)
            print(*sorted({type(outcome).__name__ for outcome in outcomes}))
            await outcomes[0].release()
        asyncio.run(main())
    """
    assert run(code, name) == "True\nAsyncLock str"


def test_an_inherited_guard_is_lost_and_begins_no_block(name):
    code = """
        lock = client.lock(name, ttl=600)
        if fork():
            print(lock.held, lock.wait_until_lost(), lock.lost_reason)
            try:
                with lock: print("the block ran")
            except lockstead.NotHolder: lock.release()
            os._exit(0)
        with lock: print(lock.held)
    """
    assert run(code, name) == "False True not_holder\nTrue"


def test_a_block_that_goes_on_in_a_child_is_logged_there(name):
    code = """
        import logging; logging.basicConfig(stream=sys.stdout, format="%(message)s")
        with client.lock(name, ttl=600):
            is_child = fork()
        if is_child: sys.stdout.flush(); os._exit(0)
    """
    assert run(code, name).count("without the lock") == 1


def test_a_child_can_read_only_a_watch_that_its_parent_has_not_begun(name):
    code = """
        begun = client.watch(name)
        unused = client.watch(name)
        next(begun)
        client.acquire(name)
        if fork():
            try: print(next(begun).type)
            except lockstead.Unavailable: print(next(unused).type)
            begun.close()
            os._exit(0)
        print(next(begun).type)
    """
    assert run(code, name) == "state\nheld"


def test_no_call_imports_a_module_whose_lock_a_child_could_inherit(name, tmp_path):
    (tmp_path / "key").write_text("lsk_secret")
    code = f"""
        def fail(**options):
            try: lockstead.Client(timeout=0.1, **options).get(name)
            except lockstead.Unavailable: pass
        async def main():
            async with lockstead.AsyncClient().lock(name + "/async", wait=1): pass
        with client.lock(name, schedule="0 3 * * *", wait=1), client.watch(name) as events:
            next(events)
            try: client.lock(name)
            except lockstead.Held: pass
        asyncio.run(main())
        fail(endpoints="localhost:1")
        fail(endpoints="https://127.0.0.1:1", key_file={str(tmp_path / "key")!r})
        print(sorted(set(sys.modules) - imported))
    """
    assert output(code, name, first="import lockstead, signal, sys; imported = set(sys.modules)") == "[]"
