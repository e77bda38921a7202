"""Support for gevent and eventlet, which patch the standard library so that its calls switch between greenlets.

The client's sockets are never patched ones, so greenlets and threads can share them. Only waiting differs: a caller
waits through its library, and a background thread is a real one that stays out of the library. A program may patch
after it has imported this package, so each function looks anew.
"""

import _thread
import importlib
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from types import ModuleType
from typing import Any

PATCHED = ("socket", "select", "_thread")


def original(module: ModuleType, name: str) -> Any:
    """An attribute of a standard module as it was before any patch."""
    # It is read first, because another thread may patch at any moment.
    current = getattr(module, name, None)
    if _has_gevent_patched(module.__name__):
        return sys.modules["gevent.monkey"].get_original(module.__name__, name)
    if _has_eventlet_patched(module.__name__):
        return getattr(sys.modules["eventlet.patcher"].original(module.__name__), name)
    return current


def library() -> str | None:
    """The name of the library through which the caller has to wait, if there is one."""
    if "greenlet" not in sys.modules or hasattr(_local, "is_background"):
        return None
    if any(map(_has_gevent_patched, PATCHED)):
        return "gevent"
    return "eventlet" if any(map(_has_eventlet_patched, PATCHED)) else None


def enter_background() -> None:
    """Marks the calling thread as one of the client's own."""
    _local.is_background = True


def thread_mark() -> object:
    """An object that stands for the calling thread. Unlike its number, no later thread gets it."""
    return vars(_local).setdefault("mark", object())


def spawned_greenlet() -> object | None:
    """The running greenlet, unless it is the one with which its thread began."""
    getcurrent = getattr(sys.modules.get("greenlet"), "getcurrent", None)
    current = getcurrent and getcurrent()
    return None if current is None or current.parent is None else current


def wait(library: str, sockets: Sequence[tuple[int, bool]], timeout: float) -> None:
    """Lets other greenlets run until one of the descriptors can be read (False) or written (True)."""
    if not sockets:
        sys.modules[library].sleep(timeout)
    elif library == "gevent":
        select = _module("gevent.select")
        poll = select.poll()
        for descriptor, writes in sockets:
            poll.register(descriptor, select.POLLOUT if writes else select.POLLIN)
        poll.poll(timeout * 1000)
    else:
        hubs = sys.modules["eventlet.hubs"]
        # The hub may still have a listener for an earlier socket with this number, and it allows only one.
        for descriptor, _ in sockets:
            hubs.notify_opened(descriptor)
        reading = [descriptor for descriptor, writes in sockets if not writes]
        writing = [descriptor for descriptor, writes in sockets if writes]
        with suppress(hubs.IOClosed):  # A forked child has closed all its files. The call will end there.
            _module("eventlet.green.select").select(reading, writing, [], timeout)


def idle(library: str, seconds: float) -> None:
    """A sleep that doesn't keep `gevent.wait()` from returning."""
    sys.modules[library].sleep(seconds, **({"ref": False} if library == "gevent" else {}))


def sleeper(library: str) -> tuple[Callable[[float], object], Callable[[], None]]:
    """A function that lets this greenlet sleep, and one with which another of this thread can end that sleep."""
    asleep = _module("gevent.lock" if library == "gevent" else "eventlet.semaphore").Semaphore(0)
    thread = thread_mark()

    def wake() -> None:
        if thread_mark() is thread:  # Another thread must not touch this one's hub.
            asleep.release()

    return lambda seconds: asleep.acquire(timeout=seconds), wake


def _module(name: str) -> ModuleType:
    return sys.modules.get(name) or importlib.import_module(name)


def _has_gevent_patched(module: str) -> bool:
    return _says("gevent.monkey", "is_module_patched", module)


def _has_eventlet_patched(module: str) -> bool:
    return _says("eventlet.patcher", "is_monkey_patched", "thread" if module == "_thread" else module)


def _says(patcher: str, question: str, module: str) -> bool:
    # The function may be missing, because another thread is in the middle of the import.
    ask = getattr(sys.modules.get(patcher), question, None)
    return bool(ask and ask(module))


_local = original(_thread, "_local")()
