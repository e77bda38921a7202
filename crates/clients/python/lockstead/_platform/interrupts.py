"""Exceptions that signal handlers raise: how to know them, and how to be safe from them.

Python runs a handler between any two instructions of the main thread, and tells nobody. Only the traceback shows it.
"""

import _thread
import asyncio
import dis
import functools
import inspect
import signal
import sys
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from types import CodeType, FrameType

from . import greenlets

HANDLE_RUN = asyncio.Handle._run.__code__
# The instruction with which `with` and `async with` begin.
WITH = "LOAD_SPECIAL"
# The instructions after it that call `__enter__`, or await `__aenter__`.
ENTERING = {"CACHE", "CALL", "EXTENDED_ARG", "GET_AWAITABLE", "PUSH_NULL", "LOAD_COMMON_CONSTANT", "SEND"}


def is_success(error: BaseException | None) -> bool:
    """Whether a block that ended like this has done its work. An exit with 0 has, unless a signal caused it."""
    if error is None:
        return True
    if not isinstance(error, SystemExit) or error.code not in (None, 0):
        return False
    # `except KeyboardInterrupt: sys.exit(0)` is an interruption too.
    seen: set[int] = set()
    while error is not None and id(error) not in seen:
        if isinstance(error, (KeyboardInterrupt, asyncio.CancelledError)) or is_from_handler(error):
            return False
        seen.add(id(error))
        error = error.__context__
    return True


def is_from_handler(error: BaseException) -> bool:
    """Whether a signal handler raised this. The frame that caught it doesn't count: a handler may take locks itself."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    return any(_is_handler(frame) or _is_handler_of_loop(frame) for frame in frames[1:])


def is_called_by_with() -> bool:
    """Whether the result of the calling function goes straight into a `with` statement."""
    caller = sys._getframe(1).f_back
    if caller is None:
        return False
    code = caller.f_code.co_code
    for at in range(caller.f_lasti + 2, len(code), 2):
        instruction = dis.opname[code[at]]
        if instruction not in ("CACHE", "COPY", "EXTENDED_ARG"):
            return instruction == WITH
    return False


def is_entering_with(frame: FrameType) -> bool:
    """Whether the frame is at the start of a `with` statement."""
    code = frame.f_code.co_code
    instructions = (dis.opname[code[at]] for at in range(frame.f_lasti, -1, -2))
    return next((each for each in instructions if each not in ENTERING), None) == WITH


def start_thread(name: str | None, work: Callable[[], None]) -> None:
    """Starts a real daemon thread, or raises `RuntimeError`. `threading` knows of it only if it has a name.

    An exception in the middle of `Thread.start` breaks the new thread. So a bare thread calls it, where no handler runs.
    """
    start_bare = greenlets.original(_thread, "start_new_thread")
    started = greenlets.original(_thread, "allocate_lock")()
    started.acquire()

    def run() -> None:
        greenlets.enter_background()
        work()

    def start() -> None:
        if name and start_bare is _thread.start_new_thread:  # A patched `Thread` would be a greenlet.
            with suppress(RuntimeError, MemoryError):
                threading.Thread(target=run, name=name, daemon=True).start()
                started.release()
                return
        started.release()
        run()

    start_bare(start, ())
    started.acquire(timeout=1.0)


def _is_handler(frame: FrameType) -> bool:
    """A handler is known by its arguments, a signal and a frame. That works even if it is no longer installed."""
    names, rest, _, variables = inspect.getargvalues(frame)
    arguments = [variables.get(name) for name in names]
    if rest and type(variables.get(rest)) is tuple:
        arguments += variables[rest]
    if any(type(argument) is FrameType for argument in arguments):
        return True
    # As in `del signum, frame`.
    deleted = [name for name in [*names, rest] if name and name not in variables]
    is_named_so = any("sig" in name for name in names) and any(name.endswith("frame") for name in deleted)
    return is_named_so or (bool(deleted) and frame.f_code in _installed())


def _installed() -> list[CodeType | None]:
    codes = []
    for number in signal.valid_signals():
        handler = signal.getsignal(number)
        while isinstance(handler, functools.partial):
            handler = handler.func
        codes.append(getattr(handler, "__code__", None))
    return codes


def _is_handler_of_loop(frame: FrameType) -> bool:
    """Whether an event loop runs a callback of `add_signal_handler` in this frame."""
    handle = frame.f_locals.get("self") if frame.f_code is HANDLE_RUN else None
    if handle is None or isinstance(handle, asyncio.TimerHandle):
        return False
    # A loop forgets its handlers when it is closed. What remains to be seen is that the callback is no task.
    return not asyncio.isfuture(getattr(getattr(handle, "_callback", None), "__self__", None))
