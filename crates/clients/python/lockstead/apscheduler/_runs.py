"""One run of a job in its thread: the wait for the lock, and the wait for a coroutine."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from typing import Any

from apscheduler.triggers.cron import CronTrigger

from .. import _blocking
from .._acquire.call import AcquireCall
from .._blocking import Lock
from .._calls import Calls
from .._jobs import returned_work
from .._platform import log
from .._platform.event_loop import call_soon
from .._platform.steps import now
from .._protocol.requests import Terms
from ..errors import AlreadyDone, Held

# How long a host stands by, in case the host that has the lock fails.
WAIT = 2 * 3600.0
# No wait is cut short before this, so that an acquire of a free lock is not interrupted.
WAIT_MIN = 1.0
# How often a thread that waits for a coroutine looks whether the scheduler or its loop has ended.
LOOP_POLL = 0.1


class _WaitIsOver(Exception):
    """Interrupts an acquire."""


def take(calls: Calls, terms: Terms, check: Callable[[], None] | None = None) -> Lock:
    # A host that waits only stands by, which is no sign of trouble.
    call = AcquireCall(calls, terms._replace(labels={"standby": "true"}), blocks=True, is_for_guard=True)
    return _blocking.take(call, is_for_block=True, check=check)


def take_period(calls: Calls, terms: Terms, trigger: CronTrigger, is_wait_over: Callable[[], bool]) -> Lock | None:
    """The lock, or None if this host need not run the period. Raises if nobody runs it."""
    try:
        return _wait_for_lock(calls, terms, is_wait_over)
    except Held as held:
        is_running = held.period and held.holder_period and held.holder_period >= held.period
        if not is_running and not isinstance(held, AlreadyDone):
            raise  # An earlier run may hang.
        log.info("this host skips the job %s", held)
        if isinstance(held, AlreadyDone) and held.paused is None:
            _warn_if_early(held, terms, trigger)
        return None


def _warn_if_early(done: AlreadyDone, terms: Terms, trigger: CronTrigger) -> None:
    """A time of the trigger lies near the end of a period only if the nodes have other rules for its zone."""
    at = terms.schedule.at if terms.schedule else None
    if not (at and done.period and done.next_period):
        return
    if done.next_period - at < at - done.period and trigger.get_next_fire_time(None, at) == at:
        log.warn_aloud(
            f"the job {terms.names[0]!r} is skipped at {at.isoformat()}, because the nodes expect it at "
            f"{done.next_period.isoformat()}: their zone data differs from Python's, so update the older one"
        )


def _wait_for_lock(calls: Calls, terms: Terms, is_wait_over: Callable[[], bool]) -> Lock:
    earliest_end = now() + WAIT_MIN

    def check() -> None:
        if now() >= earliest_end and (is_wait_over() or _is_exiting()):
            raise _WaitIsOver

    try:
        return take(calls, terms, check)
    except _WaitIsOver:
        pass
    # A last try, whose refusal says whether somebody runs the period.
    return take(calls, terms._replace(wait=0.0))


def await_in_new_loop(awaitable: Awaitable[Any]) -> object:
    return asyncio.run(returned_work.finish_async(awaitable))


def await_in_loop(loop: asyncio.AbstractEventLoop, stopping: threading.Event, awaitable: Awaitable[Any]) -> object:
    """Runs a task in another thread's loop. `stopping` cancels it, as APScheduler does with its own tasks.

    The future of `run_coroutine_threadsafe` ends as soon as it is cancelled. The lock would then be released while
    the task still cleans up.
    """
    tasks: list[asyncio.Task[object]] = []
    ended, was_cut_short = threading.Event(), threading.Event()

    def start() -> None:
        tasks.append(loop.create_task(returned_work.finish_async(awaitable)))
        tasks[0].add_done_callback(lambda _: ended.set())

    def cancel() -> None:
        if tasks[0].cancel():
            was_cut_short.set()

    call_soon(loop, start)
    is_cancelled = False
    while not ended.wait(LOOP_POLL):
        if loop.is_closed() or (_is_exiting() and not loop.is_running()):
            break
        if stopping.is_set() and not is_cancelled:
            call_soon(loop, cancel)
            is_cancelled = True
    if tasks and tasks[0].done():
        result = tasks[0].result()
        if was_cut_short.is_set():
            raise RuntimeError("the scheduler's shutdown has cancelled the job, so it doesn't count as done")
        return result
    if not tasks:
        returned_work.discard(awaitable)
    raise RuntimeError("the scheduler's event loop ended before the job did")


def _is_exiting() -> bool:
    """Python waits for the threads of runs when the main thread has ended."""
    return not threading.main_thread().is_alive()
