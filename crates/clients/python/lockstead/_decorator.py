"""The decorator that runs each call of a function under a lock."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any, TypeVar, cast

from . import _awaiting, _blocking
from ._calls import Calls
from ._inputs import Terms, wrong_type

F = TypeVar("F", bound=Callable[..., Any])

_NO_GENERATOR = "`locked` can't decorate a generator: take the lock inside it"


def decorator(calls: Calls, terms: Terms) -> Callable[[F], F]:
    return lambda function: _decorate(function, calls, terms)


def _decorate(function: F, calls: Calls, terms: Terms) -> F:
    """Wraps a function or a coroutine function. Any other kind would do its work after the release."""
    if not callable(function):
        raise wrong_type("what `locked` decorates", "a function", function)
    kinds: list[Any] = [function, type(function).__call__]
    if any(
        inspect.isgeneratorfunction(kind) or inspect.isasyncgenfunction(kind) for kind in map(inspect.unwrap, kinds)
    ):
        raise TypeError(_NO_GENERATOR)

    @functools.wraps(function)
    def locked(*args: Any, **kwargs: Any) -> Any:
        with _blocking.take(calls, calls.claim(terms, blocks=True, is_for_guard=True), is_for_block=True):
            result = function(*args, **kwargs)
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError("the function returned a coroutine: put `locked` right above the `async def`")
            if inspect.isgenerator(result) or inspect.isasyncgen(result):
                raise TypeError(_NO_GENERATOR)
            return result

    @functools.wraps(function)
    async def locked_async(*args: Any, **kwargs: Any) -> Any:
        async with _awaiting.Taking(_awaiting.take(calls, terms, is_for_block=True)):
            return await function(*args, **kwargs)

    return cast(F, locked_async if any(map(inspect.iscoroutinefunction, kinds)) else locked)
