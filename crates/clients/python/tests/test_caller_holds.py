"""Blocks that only Python has, as the header `lockstead-holds` lists them."""

import os
import textwrap

import pytest
from support import output

TOOLS = """
import contextlib, re, warnings
warnings.simplefilter("ignore", DeprecationWarning)
def show():
    header = lockstead._registry.caller_holds.header(lockstead._platform.caller.Caller(blocks=True), client._calls._cluster)
    print(re.sub("[0-9]+", "N", header))
"""


def headers(code: str, name: str) -> list[str]:
    return output(TOOLS + textwrap.dedent(code), name).split()


def test_a_decorator_and_a_later_with_statement_give_facts(name: str) -> None:
    code = """
        client.locked(name)(show)()
        lock = client.lock(name)
        show()
        with lock: show()
    """
    assert headers(code, name) == ["N", "N?", "N"]


def test_a_block_that_may_serve_another_caller_is_a_guess(name: str) -> None:
    code = """
        def generator():
            with client.lock(name): yield
        for _ in generator(): show()
        with contextlib.ExitStack() as stack:
            stack.enter_context(client.lock(name))
            show()
        show()
    """
    assert headers(code, name) == ["N?", "N?", "none"]


def test_a_child_task_and_an_exit_stack_only_guess(name: str) -> None:
    code = """
        async def child(): show()
        async def main():
            async with await lockstead.AsyncClient().lock(name):
                await child()
                await asyncio.create_task(child())
            async with contextlib.AsyncExitStack() as stack:
                await stack.enter_async_context(lockstead.AsyncClient().lock(name))
                show()
        asyncio.run(main())
    """
    assert headers(code, name) == ["N", "N?", "N?"]


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_a_forked_child_lists_no_hold_of_its_parent(name: str) -> None:
    code = """
        guard = client.lock(name + "/guard")
        with client.lock(name):
            if os.fork(): os.wait()
            show()
            os._exit(0)
    """
    assert headers(code, name) == ["none", "N,N?"]
