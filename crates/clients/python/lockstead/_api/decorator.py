"""The decorator that runs each call of a function under a lock."""

import functools
import inspect
from collections.abc import Awaitable, Callable
from typing import Any, NoReturn, cast

from .. import _awaiting, _blocking
from .._acquire.call import AcquireCall
from .._jobs import returned_work
from .._protocol.requests import Terms
from .._protocol.values import wrong_type
from .._route import Route

_NO_GENERATOR = "`locked` can't decorate a generator: take the lock inside it"


def decorator[F: Callable[..., Any]](route: Route, terms: Terms) -> Callable[[F], F]:
    return lambda function: _decorate(function, route, terms)


def _decorate[F: Callable[..., Any]](function: F, route: Route, terms: Terms) -> F:
    """Wraps a function or a coroutine function. Any other kind would do its work after the release."""
    if not callable(function):
        raise wrong_type("what `locked` decorates", "a function", function)
    if returned_work.is_generator_function(function):
        raise TypeError(_NO_GENERATOR)
    # Under a plain lock, a function may well start a task and return it.
    records_success = terms.schedule is not None or terms.keep > 0

    @functools.wraps(function)
    def locked(*args: Any, **kwargs: Any) -> Any:
        call = AcquireCall(route.calls(), terms, blocks=True, is_for_guard=True)
        with _blocking.take(call, is_for_block=True):
            result = function(*args, **kwargs)
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError("the function returned a coroutine: put `locked` right above the `async def`")
            if inspect.isgenerator(result) or inspect.isasyncgen(result):
                raise TypeError(_NO_GENERATOR)
            return returned_work.finish(result, _refuse_awaitable) if records_success else result

    @functools.wraps(function)
    async def locked_async(*args: Any, **kwargs: Any) -> Any:
        async with _awaiting.Taking(_awaiting.take(route.calls(), terms, is_for_block=True)):
            result = await function(*args, **kwargs)
            return await returned_work.finish_async(result) if records_success else result

    kinds: list[Any] = [function, type(function).__call__]
    return cast(F, locked_async if any(map(inspect.iscoroutinefunction, kinds)) else locked)


def _refuse_awaitable(awaitable: Awaitable[Any]) -> NoReturn:
    returned_work.discard(awaitable)
    kind = type(awaitable).__name__
    raise TypeError(f"the function returned an awaitable {kind}: make it an `async def`, and await that inside it")
