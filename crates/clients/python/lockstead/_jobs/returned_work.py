"""Work that a function returns instead of doing it. No success may be recorded before that work is over."""

import asyncio
import concurrent.futures
import inspect
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any


def is_generator_function(function: Callable[..., object]) -> bool:
    kinds = map(inspect.unwrap, [function, type(function).__call__])
    return any(inspect.isgeneratorfunction(kind) or inspect.isasyncgenfunction(kind) for kind in kinds)


def finish(result: object, wait_for: Callable[[Awaitable[Any]], object]) -> object:
    """Waits for the work in a function's result, or raises `TypeError` if it is lazy. `wait_for` gets an awaitable.

    Returns the result. An awaitable that is no future can't be used again, so its value takes its place.
    """
    if isinstance(result, concurrent.futures.Future) or (asyncio.isfuture(result) and result.done()):
        finish(result.result(), wait_for)
    elif inspect.isawaitable(result):
        return wait_for(result)
    elif parts := _parts_of(result):
        _finish_all(parts, wait_for)
    else:
        _refuse_lazy(result)
    return result


async def finish_async(result: object) -> object:
    """As `finish`, in a task."""
    if isinstance(result, concurrent.futures.Future) or asyncio.isfuture(result):
        await finish_async(await asyncio.wrap_future(result))
    elif inspect.isawaitable(result):
        value = await result
        # Some objects, such as connection pools, are their own value.
        return value if value is result else await finish_async(value)
    elif parts := _parts_of(result):
        ends = [asyncio.ensure_future(finish_async(part)) for part in parts]
        await asyncio.gather(*ends, return_exceptions=True)  # The lock must outlast them all, even if one fails.
        for end in ends:
            end.result()
    else:
        _refuse_lazy(result)
    return result


def discard(awaitable: Awaitable[Any]) -> None:
    """Keeps work from running later, without the lock."""
    if inspect.iscoroutine(awaitable):
        awaitable.close()
    elif asyncio.isfuture(awaitable):
        awaitable.cancel()


def _parts_of(result: object) -> list[Any]:
    """The futures in a list, tuple or set, and the coroutines that have not begun. Other items may be plain data."""
    return list(filter(_is_work, result)) if isinstance(result, (list, tuple, set)) else []


def _is_work(item: object) -> bool:
    if inspect.iscoroutine(item):
        return inspect.getcoroutinestate(item) == inspect.CORO_CREATED
    return isinstance(item, concurrent.futures.Future) or asyncio.isfuture(item)


def _finish_all(parts: list[Any], wait_for: Callable[[Awaitable[Any]], object]) -> None:
    """The lock must outlast all parts, even if one fails."""
    try:
        for part in parts:
            if isinstance(part, concurrent.futures.Future):
                # `concurrent.futures.wait` would hang on a future that its pool's shutdown has cancelled.
                with suppress(concurrent.futures.CancelledError):
                    part.exception()
        for part in parts:
            finish(part, wait_for)
    finally:
        for part in filter(_is_work, parts):
            discard(part)


def _refuse_lazy(result: object) -> None:
    """Not every iterator is lazy: a file or a database cursor is what work that was done leaves behind."""
    is_lazy_iterator = isinstance(result, (map, filter, zip, enumerate)) or type(result).__module__ == "itertools"
    if is_lazy_iterator or inspect.isgenerator(result) or inspect.isasyncgen(result):
        kind = type(result).__name__
        raise TypeError(f"the function returned a lazy {kind} object instead of doing its work: loop over it inside")
