"""The logger `lockstead`.

Under gevent and eventlet, the locks and sockets of log handlers belong to greenlets. A real thread that used them could
hang, so it leaves its messages to a greenlet.
"""

from __future__ import annotations

import _thread
import atexit
import functools
import logging
import os
import sys
import weakref
from collections import deque
from collections.abc import Callable

from . import _green
from ._interrupts import is_from_handler

RELAY_POLL = 0.1
UNSENT_MAX = 1000
WARNED_MAX = 10_000

_logger = logging.getLogger("lockstead")
_silent = logging.NullHandler()
_logger.addHandler(_silent)

_local = _green.original(_thread, "_local")()
# Each message has the process that wrote it, so that a forked child doesn't repeat it.
_unsent: deque[tuple[int, Callable[[], None]]] = deque(maxlen=UNSENT_MAX)
# The hashes of the messages of `warn_once`, each with the mark of the call that came first.
_warned: dict[int, object] = {}


def debug(message: str, *arguments: object) -> None:
    _write(logging.DEBUG, message, arguments)


def info(message: str, *arguments: object) -> None:
    _write(logging.INFO, message, arguments)


def warning(message: str, *arguments: object) -> None:
    _write(logging.WARNING, message, arguments)


def failure(message: str, error: BaseException) -> None:
    _write(logging.ERROR, message, (), error)


def warn_aloud(message: str) -> None:
    """A warning that goes to stderr if the program has not set up logging."""
    _write(logging.WARNING, "%s", (message,))
    handlers = [*_logger.handlers, *(logging.root.handlers if _logger.propagate else ())]
    if handlers == [_silent] and _logger.isEnabledFor(logging.WARNING) and logging.lastResort:
        logging.lastResort.handle(logging.makeLogRecord({"msg": f"lockstead: {message}"}))


def warn_once(message: str) -> None:
    """As `warn_aloud`, once per process. After `WARNED_MAX` different messages, each may come again."""
    key, mark = hash((os.getpid(), message)), object()
    if key not in _warned and len(_warned) >= WARNED_MAX:
        _warned.clear()
    if _warned.setdefault(key, mark) is mark:
        warn_aloud(message)


def relayed(work: Callable[[], None]) -> Callable[[], None]:
    """Prepares work for a new thread. Under gevent or eventlet, a greenlet logs for it until the work is over."""
    library = _green.library()
    if library is None:
        return work

    def run() -> None:
        _local.is_relayed = True
        work()

    # The reference ends with the thread, or at once if none can be started.
    pid, running = os.getpid(), weakref.ref(run)

    def relay() -> None:
        while running() and os.getpid() == pid:  # Unlike the thread, a greenlet survives a fork.
            _green.idle(library, RELAY_POLL)
            _flush()

    sys.modules[library].spawn(relay)
    return run


def _write(level: int, message: str, arguments: tuple[object, ...], error: BaseException | None = None) -> None:
    if not hasattr(_local, "is_relayed"):
        _emit(level, message, arguments, error)
    elif level >= _logger.getEffectiveLevel():  # `isEnabledFor` takes a lock.
        _unsent.append((os.getpid(), functools.partial(_emit, level, message, arguments, error)))


def _emit(level: int, message: str, arguments: tuple[object, ...], error: BaseException | None) -> None:
    """A log handler or filter that raises must not stop a renewal, or the thread that waits for a loss."""
    try:
        _logger.log(level, message, *arguments, exc_info=error, stacklevel=4)
    except Exception as raised:
        if is_from_handler(raised):  # The exception of a signal handler is meant for the caller.
            raise


@atexit.register
def _flush() -> None:
    while True:
        try:
            pid, write = _unsent.popleft()
        except IndexError:
            return
        if pid == os.getpid():
            write()
