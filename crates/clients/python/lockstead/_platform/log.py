"""The logger `lockstead`.

A handler may block, as on a full pipe. So renewals and losses only queue their messages, and a writer logs them. That is a
thread, but under gevent and eventlet it is a greenlet: the locks and sockets of handlers then belong to greenlets, and a
real thread that used them could hang.
"""

import _thread
import atexit
import contextvars
import functools
import logging
import math
import os
import sys
import time
import weakref
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from . import greenlets
from .interrupts import is_from_handler, start_thread

RELAY_POLL = 0.1
# How long the writer's thread stays for further messages. Starting a thread for each would stall a busy event loop.
WRITER_IDLE_MAX = 0.1
# How long the exit waits for queued messages.
EXIT_WAIT_MAX = 1.0
EXIT_POLL = 0.01
UNSENT_MAX = 10_000
WARNED_MAX = 10_000

_logger = logging.getLogger("lockstead")
_silent = logging.NullHandler()
_logger.addHandler(_silent)

_local = greenlets.original(_thread, "_local")()
# Each message has the process that wrote it, so that a forked child doesn't repeat it.
_unsent: deque[tuple[int, Callable[[], None]]] = deque(maxlen=UNSENT_MAX)
# The writer of each process holds its mutex. Nobody ever waits for it.
_writing: defaultdict[int, _thread.LockType] = defaultdict(greenlets.original(_thread, "allocate_lock"))
# The writer's thread of each process holds this mutex, also while it is idle. Nobody waits for it either.
_staying: defaultdict[int, _thread.LockType] = defaultdict(greenlets.original(_thread, "allocate_lock"))
# An idle writer waits for this mutex, so a release wakes it. An `Event` could deadlock in a signal handler.
_wakeup: defaultdict[int, _thread.LockType] = defaultdict(greenlets.original(_thread, "allocate_lock"))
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


@contextmanager
def deferred() -> Iterator[None]:
    """Within this block, the calling thread only queues its messages."""
    before = getattr(_local, "defers", False)
    try:
        _local.defers = True
        yield
    finally:
        _local.defers = before


def relayed(work: Callable[[], None]) -> Callable[[], None]:
    """Prepares work for a new thread, which only queues its messages.

    That thread can't start a greenlet. So under gevent or eventlet, one looks for messages until the work is over.
    """
    library = greenlets.library()

    def run() -> None:
        _local.defers = True
        _local.is_relayed = library is not None
        work()

    if library is None:
        return run

    # The reference ends with the thread, or at once if none can be started.
    pid, running = os.getpid(), weakref.ref(run)

    def relay() -> None:
        while running() and os.getpid() == pid:  # Unlike the thread, a greenlet survives a fork.
            greenlets.idle(library, RELAY_POLL)
            _flush()

    sys.modules[library].spawn(relay)
    return run


def _write(level: int, message: str, arguments: tuple[object, ...], error: BaseException | None = None) -> None:
    if not getattr(_local, "defers", False):
        _emit(level, message, arguments, error)
    elif level >= _logger.getEffectiveLevel():  # `isEnabledFor` takes a lock.
        context = contextvars.copy_context()  # Filters and handlers may read a request's ID or a trace from it.
        _unsent.append((os.getpid(), functools.partial(context.run, _emit, level, message, arguments, error)))
        if not getattr(_local, "is_relayed", False) and not _writing[os.getpid()].locked():
            _start_writer()


def _start_writer() -> None:
    if library := greenlets.library():
        sys.modules[library].spawn(_flush)
        return
    try:
        if _staying[os.getpid()].locked():
            _wakeup[os.getpid()].release()
        else:
            start_thread("lockstead-log", _flush_until_idle)
    except RuntimeError as error:
        # The writer was woken already, or no thread can be started. Then the next message and the exit try again.
        if is_from_handler(error):
            raise


def _flush_until_idle() -> None:
    staying, wakeup = _staying[os.getpid()], _wakeup[os.getpid()]
    # The queue is read again after each release: a message that comes just before that starts no thread.
    while _unsent and staying.acquire(blocking=False):
        try:
            _flush()
            while wakeup.acquire(timeout=WRITER_IDLE_MAX):
                _flush()
        finally:
            staying.release()


def _emit(level: int, message: str, arguments: tuple[object, ...], error: BaseException | None) -> None:
    """A log handler or filter that raises must not stop a renewal, or the thread that waits for a loss."""
    try:
        _logger.log(level, message, *arguments, exc_info=error, stacklevel=4)
    except Exception as raised:
        if is_from_handler(raised):  # The exception of a signal handler is meant for the caller.
            raise


def _flush(end: float = math.inf) -> None:
    """Logs the queued messages, unless another writer is at work."""
    writing = _writing[os.getpid()]
    # The queue is read again after each release: a message that comes just before that starts no writer.
    while _unsent and time.monotonic() < end and writing.acquire(blocking=False):
        try:
            while _unsent and time.monotonic() < end:
                pid, write = _unsent.popleft()
                if pid == os.getpid():
                    write()
        finally:
            writing.release()


def _is_writer_busy() -> bool:
    is_about_to_write = bool(_unsent) and _staying[os.getpid()].locked()
    return is_about_to_write or _writing[os.getpid()].locked()


@atexit.register
def _flush_at_exit() -> None:
    end = time.monotonic() + EXIT_WAIT_MAX
    while _is_writer_busy() and time.monotonic() < end:
        time.sleep(EXIT_POLL)
    _flush(end)
