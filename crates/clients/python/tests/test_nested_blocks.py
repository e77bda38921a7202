"""One guard in several `with` blocks. test_greenlets.py has the case of greenlets."""

import asyncio
import contextlib
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import TIMEOUT, eventually, output

import lockstead

JOB = {"schedule": "0 3 1 1 *", "zone": "UTC"}


def enter(lock):
    with lock:
        pass


def rows(lock):
    with lock:
        yield


def rows_of_own_lock(client, name):
    with client.lock(name) as lock:
        yield lock


def test_only_the_outermost_block_releases(client, name):
    with client.lock(name) as lock:
        for _ in range(2):
            with lock:
                enter(lock)
            assert lock.held
    assert client.get(name) is None


def test_only_the_outermost_block_of_a_task_releases(client, name):
    async def main():
        async with lockstead.AsyncClient().lock(name) as lock:
            async with lock:
                pass
            assert lock.held

    asyncio.run(main())
    assert client.get(name) is None


def test_the_success_of_an_inner_block_is_not_that_of_the_job(client, name):
    with contextlib.suppress(KeyError), client.lock(name, **JOB) as lock:
        enter(lock)
        raise KeyError
    assert not client.job(name).get("last_success")


def test_the_failure_of_an_inner_block_is_not_that_of_the_job(client, name):
    with client.lock(name, **JOB) as lock, pytest.raises(KeyError), lock:
        raise KeyError
    assert client.job(name)["last_success"]["fence"] == lock.fence


def test_each_block_reports_a_loss(client, name):
    def lose_it(lock):
        client.release(name, lock.token)
        with pytest.raises(lockstead.NotHolder, match="was lost"):
            enter(lock)

    with pytest.raises(lockstead.NotHolder, match="was lost"), client.lock(name) as lock:
        lose_it(lock)


def test_another_thread_is_refused_and_ends_nothing(client, name):
    with client.lock(name) as lock, ThreadPoolExecutor() as pool:
        with pytest.raises(lockstead.NotHolder, match="another thread"):
            pool.submit(enter, lock).result(TIMEOUT)
        assert lock.held
    assert client.get(name) is None


def test_a_thread_that_comes_second_by_a_hair_ends_nothing(client, name):
    """It looks up `__exit__` after the first thread has done so, but before that has entered."""
    lock = client.lock(name)
    exits = []

    def overtake(frame, event, _):
        if event == "call" and frame.f_code.co_name == "__enter__":
            sys.setprofile(None)
            exits.append(pool.submit(getattr, lock, "__exit__").result(TIMEOUT))

    with ThreadPoolExecutor() as pool:
        sys.setprofile(overtake)
        with lock:
            exits.pop()
            assert lock.held


def test_of_five_tasks_one_gets_into_a_guard(name):
    async def work(lock):
        async with lock:
            await asyncio.sleep(0)
            return lock.held

    async def main():
        lock = await lockstead.AsyncClient().lock(name)
        return await asyncio.gather(*(work(lock) for _ in range(5)), return_exceptions=True)

    first, *others = asyncio.run(main())
    assert first is True
    assert [type(outcome) for outcome in others] == [lockstead.NotHolder] * 4


def test_a_block_may_begin_and_end_in_other_threads_than_the_one_that_took_the_lock(client, name):
    lock = client.lock(name)
    with ThreadPoolExecutor() as pool:
        pool.submit(lock.__enter__).result(TIMEOUT)
    lock.__exit__(None, None, None)
    assert client.get(name) is None


def test_a_generator_may_outlast_the_block_in_which_it_entered(client, name):
    with client.lock(name) as lock:
        reader = rows(lock)
        next(reader)
    assert lock.held
    assert list(reader) == []
    assert client.get(name) is None


def warnings_about(name, caplog):
    return [message for message in caplog.messages if name in message and "suspended generator" in message]


def start(reader):
    next(reader)
    return reader


def start_in_inner_block(lock):
    with lock:
        return start(rows(lock))


@pytest.mark.parametrize("begin", [lambda lock: start(rows(lock)), start_in_inner_block])
def test_generators_that_outlast_the_outermost_block_cause_one_warning(client, name, caplog, begin):
    with client.lock(name) as lock:
        readers = [begin(lock) for _ in range(3)]
        assert not warnings_about(name, caplog)
    assert len(warnings_about(name, caplog)) == 1
    for reader in readers:
        reader.close()
    assert len(warnings_about(name, caplog)) == 1
    assert client.get(name) is None


def test_only_a_generator_that_keeps_the_lock_causes_a_warning(client, name, caplog):
    with client.lock(name) as lock:
        list(rows(lock))
    with client.lock(name) as lock:
        reader = start(rows(lock))
        lock.release()
    reader.close()
    with contextlib.ExitStack() as stack, client.lock(name) as lock:
        stack.enter_context(lock)
    for lock in rows_of_own_lock(client, name):
        enter(lock)
    assert not warnings_about(name, caplog)


def fail_after_inner_block(client, name, readers):
    with client.lock(name, **JOB) as lock:
        with lock:
            readers.append(start(rows(lock)))
        raise KeyError


def fail_in_exit_stack(client, name, readers):
    with contextlib.ExitStack() as stack:
        lock = stack.enter_context(client.lock(name, **JOB))
        readers.append(start(rows(lock)))
        raise KeyError


@pytest.mark.parametrize("job", [fail_after_inner_block, fail_in_exit_stack])
def test_the_outermost_block_is_known_among_other_blocks(client, name, caplog, job):
    readers = []
    with pytest.raises(KeyError):
        job(client, name, readers)
    assert list(readers[0]) == []
    assert not client.job(name).get("last_success")
    assert warnings_about(name, caplog)


@contextlib.contextmanager
def through_helper(lock):
    with lock:
        yield


def through_exit_stack(lock):
    stack = contextlib.ExitStack()
    stack.enter_context(lock)
    return stack


@pytest.mark.parametrize("wrap", [through_helper, through_exit_stack])
def test_the_outermost_block_is_known_if_a_generator_enters_through_the_same_wrapper(client, name, caplog, wrap):
    def wrapped_rows(lock):
        with wrap(lock):
            yield

    lock = client.lock(name, **JOB)
    with contextlib.suppress(KeyError), wrap(lock):
        reader = start(wrapped_rows(lock))
        raise KeyError
    assert list(reader) == []
    assert not client.job(name).get("last_success")
    assert warnings_about(name, caplog)


def hand_on_block(lock):
    yield through_exit_stack(lock)


def test_a_block_that_a_generator_has_handed_on_gives_a_failed_job_no_success(client, name):
    lock = client.lock(name, **JOB)
    with contextlib.suppress(KeyError), through_exit_stack(lock):
        [stack] = hand_on_block(lock)
        stack.close()
        raise KeyError
    assert not client.job(name).get("last_success")


def test_an_error_in_a_block_that_a_generator_has_handed_on_may_be_caught(client, name, caplog):
    with client.lock(name, **JOB) as lock:
        [stack] = hand_on_block(lock)
        with contextlib.suppress(KeyError), stack:
            raise KeyError
    assert client.job(name).get("last_success")
    assert not warnings_about(name, caplog)


def test_an_inner_block_of_a_task_is_known_although_a_generator_has_run_its_loop(client, name):
    async def job(entered):
        async with lockstead.AsyncClient().lock(name, **JOB) as lock:
            async with lock:
                entered.set_result(None)
                await may_leave
            raise KeyError

    with contextlib.closing(asyncio.new_event_loop()) as loop:
        entered, may_leave = loop.create_future(), loop.create_future()
        task = loop.create_task(job(entered))
        tuple(loop.run_until_complete(step) for step in [entered])
        may_leave.set_result(None)
        with pytest.raises(KeyError):
            loop.run_until_complete(task)
    assert not client.job(name).get("last_success")


def test_a_generator_that_outlasts_a_failed_job_records_no_success(client, name):
    with contextlib.suppress(KeyError), client.lock(name, **JOB) as lock:
        reader = rows(lock)
        next(reader)
        raise KeyError
    assert list(reader) == []
    assert not client.job(name).get("last_success")


def test_a_generator_that_a_job_leaves_unfinished_does_not_cost_its_success(client, name, caplog):
    async def pages(lock):
        async with lock:
            yield

    async def main():
        async with lockstead.AsyncClient().lock(name, **JOB) as lock:
            reader = pages(lock)
            await reader.__anext__()
        await reader.aclose()

    asyncio.run(main())
    assert client.job(name).get("last_success")
    assert warnings_about(name, caplog)


def test_an_exit_stack_may_outlast_the_block_in_which_it_entered(client, name):
    with contextlib.ExitStack() as stack:
        with client.lock(name) as lock:
            stack.enter_context(lock)
        assert lock.held
    assert client.get(name) is None


def test_wherever_a_handler_raises_in_an_inner_block_the_outer_one_keeps_the_lock_and_releases_it(client, name):
    code = """
        def strike(frame, event, _):
            global steps_left
            if event in ("call", "c_return") and frame.f_globals["__name__"].startswith("lockstead"):
                steps_left -= 1
                if steps_left == 0: raise KeyboardInterrupt
        guards, steps_left = [], 0
        sys.unraisablehook = lambda _: None
        while steps_left == 0:
            with client.lock(name, ttl=3600, wait=60) as lock:
                guards.append(lock)
                steps_left = len(guards)
                try:
                    sys.setprofile(strike)
                    with lock: pass
                except KeyboardInterrupt:
                    pass
                sys.setprofile(None)
                assert lock.held
        print(len(guards) > 1)
    """
    assert output(code, name) == "True"
    eventually(lambda: client.get(name) is None)


@pytest.mark.parametrize("error", [KeyError, SystemExit(1), KeyboardInterrupt])
def test_a_job_that_raises_is_no_success_although_a_generator_entered_first(client, name, error):
    lock = client.lock(name, **JOB)
    reader = rows(lock)
    next(reader)
    with contextlib.suppress(KeyError, SystemExit, KeyboardInterrupt), lock:
        assert list(reader) == []
        raise error
    assert not client.job(name).get("last_success")
    assert client.get(name) is None


def test_no_block_begins_on_a_lost_lock(client, name):
    outer = client.lock(f"{name}/outer", ttl=2)
    alone = client.lock(f"{name}/alone", ttl=2)
    with contextlib.suppress(lockstead.NotHolder), outer:
        for lock in outer, alone:
            client.release(lock.name, lock.token)
            assert lock.wait_until_lost(TIMEOUT)
            with pytest.raises(lockstead.NotHolder, match="was lost"), lock:
                pytest.fail("the block has run")


def test_no_block_of_a_task_begins_on_a_lost_lock(client, name):
    async def main():
        lock = await lockstead.AsyncClient().lock(name, ttl=2)
        client.release(name, lock.token)
        assert await asyncio.wait_for(lock.wait_until_lost(), TIMEOUT)
        async with lock:
            pytest.fail("the block has run")

    with pytest.raises(lockstead.NotHolder, match="was lost"):
        asyncio.run(main())
