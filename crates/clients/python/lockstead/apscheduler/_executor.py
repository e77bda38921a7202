"""The executor that runs a scheduler's jobs under their locks.

Invariants:
1. Each run has its own thread. In a pool, the runs that stand by for other hosts would keep those that nobody has
   started from running.
2. A run stops waiting when the job's next time comes, which counts for both periods. So waiting runs don't pile up,
   and APScheduler need not skip a time because an earlier run is still there.
3. The schedule is read from the job's trigger at each run, so it follows `reschedule_job`.
4. A job store never gets a client, which may hold an API key.
"""

import asyncio
import functools
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple, NoReturn

from apscheduler import events
from apscheduler.executors.base import BaseExecutor, run_job
from apscheduler.job import Job
from apscheduler.schedulers.base import BaseScheduler
from apscheduler.triggers.cron import CronTrigger

from .._api import inputs
from .._jobs import returned_work
from .._platform import log
from .._protocol.requests import Terms
from .._protocol.values import Duration, Json
from .._route import Route
from ._declarer import Declarer
from ._runs import WAIT, await_in_loop, await_in_new_loop, take_period
from ._triggers import schedule_of, zone_of

ALIAS = "lockstead"
# Far more than invariant 2 allows, unless no node answers and the last tries take long.
INSTANCES_MAX = 100
ALL_JOBS = events.EVENT_SCHEDULER_STARTED | events.EVENT_ALL_JOBS_REMOVED
ONE_JOB = events.EVENT_JOB_ADDED | events.EVENT_JOB_MODIFIED | events.EVENT_JOB_REMOVED | events.EVENT_JOB_SUBMITTED


class Work(NamedTuple):
    """The first of a job's `args`. Job stores pickle it, so its module, its name and its fields must stay."""

    function: Callable[..., object]
    lock_name: str
    overdue_after: Duration | None

    def declaration(self, trigger: CronTrigger) -> Json:
        return inputs.declaration(self.lock_name, schedule_of(trigger), zone_of(trigger), self.overdue_after)

    def terms(self, trigger: CronTrigger, at: datetime) -> Terms:
        share: dict[str, Any] = {"shared": False, "limit": None, "permits": None, "also": None}
        schedule, zone = schedule_of(trigger), zone_of(trigger)
        return inputs.terms(self.lock_name, 30.0, WAIT, **share, schedule=schedule, zone=zone, at=at)


def job_function(*_args: object, **_kwargs: object) -> NoReturn:
    """The `func` of each job, which job stores know by this name. It is called only if the job has lost its executor."""
    raise RuntimeError(f"this job needs the executor {ALIAS!r}: add it again with add_job_on_one_host")


class _Key(NamedTuple):
    """A job of a scheduler."""

    id: str
    store: str


@dataclass
class _Run:
    """What APScheduler's `run_job` needs of a job, for one run."""

    id: str
    title: str
    misfire_grace_time: int | None
    func: Callable[..., object]
    args: tuple[object, ...]
    kwargs: dict[str, object]

    def __str__(self) -> str:
        return self.title


class Executor(BaseExecutor):  # type: ignore[misc]
    """One for each scheduler. It also declares the jobs, and knows which job has which lock name."""

    def __init__(self) -> None:
        super().__init__()
        self._owners: dict[str, _Key] = {}
        self._routes: dict[str, Route] = {}
        self._threads: set[threading.Thread] = set()
        # For each job, the event that ends the wait of its latest run. It lasts as long as that run.
        self._latest: weakref.WeakValueDictionary[_Key, threading.Event] = weakref.WeakValueDictionary()
        # Jobs to declare at their first run, because they would be overdue before their `start_date`.
        self._not_begun: set[_Key] = set()

    @staticmethod
    def of(scheduler: BaseScheduler) -> Executor:
        with suppress(ValueError):  # An earlier job has added it.
            scheduler.add_executor(Executor(), ALIAS)
        executor = scheduler._lookup_executor(ALIAS)
        if isinstance(executor, Executor):
            return executor
        raise ValueError(f"the scheduler has another executor named {ALIAS!r}: remove it, or rename it")

    def add(
        self,
        scheduler: BaseScheduler,
        work: Work,
        route: Route,
        trigger: CronTrigger,
        args: tuple[object, ...],
        kwargs: dict[str, object],
        options: dict[str, Any],
    ) -> Job:
        name, store = work.lock_name, options.get("jobstore", "default")
        with scheduler._jobstores_lock:  # The scheduler's own, because its listeners may add jobs while it is held.
            if not self._routes and scheduler.running:  # It has started without this executor.
                stored = [(_work_of(job), _Key(job.id, job._jobstore_alias)) for job in scheduler.get_jobs()]
                self._owners = {found.lock_name: key for found, key in stored if found}
            other = self._owner(scheduler, name)
            if other and not (options.get("replace_existing") and other == (options.get("id"), store)):
                raise ValueError(_same_name(name))
            self._routes[name] = route
            fixed = {"executor": ALIAS, "coalesce": True, "max_instances": INSTANCES_MAX}
            job = scheduler.add_job(job_function, trigger, (work, *args), kwargs, **fixed, **options)
            self._owners[name] = _Key(job.id, store)
        return job

    def start(self, scheduler: BaseScheduler, alias: str) -> None:
        super().start(scheduler, alias)
        self._loop = _loop_of(scheduler)
        self._stopping = threading.Event()
        self._declarer = Declarer(self._stopping)
        scheduler.add_listener(self._on_event, ALL_JOBS | ONE_JOB)

    def shutdown(self, wait: bool = True) -> None:
        """Ends the waits for locks. In an event loop it can't wait for the runs, because they may need that loop."""
        if self._scheduler is None:
            return
        self._scheduler.remove_listener(self._on_event)
        self._stopping.set()
        if wait and self._loop is None:
            for thread in self._threads.copy() - {threading.current_thread()}:
                thread.join()

    def _do_submit_job(self, job: Job, run_times: list[datetime]) -> None:
        key, is_replaced = _Key(job.id, job._jobstore_alias), threading.Event()
        at = run_times[-1]  # It counts for all earlier times.
        func = functools.partial(self._run_period, _work_of(job), job.trigger, at, is_replaced, self._stopping)
        run = _Run(job.id, str(job), job.misfire_grace_time, func, tuple(job.args[1:]), dict(job.kwargs))
        # Not a daemon, although the scheduler's thread may be one: an exit must not cut a job off.
        thread = threading.Thread(target=self._report, args=(run, key, at), name="lockstead-job", daemon=False)
        thread.start()
        self._threads.add(thread)
        if earlier := self._latest.get(key):
            earlier.set()
        self._latest[key] = is_replaced

    def _report(self, run: _Run, key: _Key, at: datetime) -> None:
        try:
            outcome = run_job(run, key.store, [at], self._logger.name)
        except BaseException as error:  # noqa: BLE001 APScheduler logs it, and counts the run as ended.
            self._run_job_error(run.id, error, error.__traceback__)
        else:
            self._run_job_success(run.id, outcome)
        finally:
            # Both calls above wait for the mutex of `submit_job`, so the thread is in the set by now.
            self._threads.discard(threading.current_thread())

    def _run_period(
        self,
        work: Work | None,
        trigger: CronTrigger,
        at: datetime,
        is_replaced: threading.Event,
        stopping: threading.Event,
        /,
        *args: object,
        **kwargs: object,
    ) -> object:
        if work is None:
            raise RuntimeError("this job has no lock, or its func or args were modified: use add_job_on_one_host")
        wait_for = functools.partial(await_in_loop, self._loop, stopping) if self._loop else await_in_new_loop
        terms = work.terms(trigger, at)
        calls = self._route_for(work).calls()
        lock = take_period(calls, terms, trigger, lambda: is_replaced.is_set() or stopping.is_set())
        if lock is None:
            return None
        with lock:
            return returned_work.finish(work.function(*args, **kwargs), wait_for)

    def _route_for(self, work: Work) -> Route:
        """A job that only a job store remembers gets the client of the first job that was added."""
        return self._routes.get(work.lock_name) or next(iter(self._routes.copy().values()))

    def _owner(self, scheduler: BaseScheduler, lock_name: str) -> _Key | None:
        """The job that has this lock name, unless it was removed or replaced."""
        key = self._owners.get(lock_name)
        work = key and _work_of(scheduler.get_job(*key))
        return key if work and work.lock_name == lock_name else None

    def _on_event(self, event: Any) -> None:
        scheduler = self._scheduler
        if not scheduler.running:  # It adds its pending jobs, and will say when it has started.
            return
        if event.code & ALL_JOBS:
            self._declarer.forget_all()
            for job in scheduler.get_jobs():
                self._declare(job)
            return
        key = _Key(event.job_id, event.jobstore)
        if event.code == events.EVENT_JOB_REMOVED:
            self._declarer.forget(key)
            self._not_begun.discard(key)
        elif (event.code != events.EVENT_JOB_SUBMITTED or key in self._not_begun) and (job := scheduler.get_job(*key)):
            self._declare(job)

    def _declare(self, job: Job) -> None:
        key, work = _Key(job.id, job._jobstore_alias), _work_of(job)
        self._not_begun.discard(key)
        if work is None or job.next_run_time is None:  # A paused job is declared when it is resumed.
            self._declarer.forget(key)
            return
        if self._owner(self._scheduler, work.lock_name) in (None, key):
            self._owners[work.lock_name] = key
        else:  # A job store has brought it along, so `add` could not refuse it.
            log.warn_once(_same_name(work.lock_name))
        try:
            declaration = work.declaration(job.trigger)
        except ValueError as error:
            self._declarer.forget(key)
            log.warn_aloud(f"the job {work.lock_name!r} will fail at each run: {error}")
            return
        if job.trigger.start_date and job.trigger.start_date > datetime.now(UTC):
            self._declarer.forget(key)
            self._not_begun.add(key)
        else:
            self._declarer.declare(key, self._route_for(work), declaration)


def _work_of(job: Job | None) -> Work | None:
    if job is None or job.func is not job_function or not job.args:
        return None
    return job.args[0] if isinstance(job.args[0], Work) else None


def _loop_of(scheduler: BaseScheduler) -> asyncio.AbstractEventLoop | None:
    """The event loop of an `AsyncIOScheduler` or a `TornadoScheduler`."""
    tornado_loop = getattr(scheduler, "_ioloop", None)
    return getattr(scheduler, "_eventloop", None) or getattr(tornado_loop, "asyncio_loop", None)


def _same_name(lock_name: str) -> str:
    return (
        f"two jobs have the lock name {lock_name!r}, so each would count as a run of the other: "
        "give one of them another lock_name, the same on all hosts"
    )
