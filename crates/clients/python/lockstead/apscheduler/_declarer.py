"""The thread that declares a scheduler's jobs, so that the scheduler never waits for a node."""

import threading
from collections.abc import Hashable
from dataclasses import dataclass

from .._platform import log
from .._platform.steps import run
from .._protocol.values import Json
from .._route import Route
from ..errors import Error, Unavailable

PAUSE_MIN = 0.5
PAUSE_MAX = 30.0


@dataclass
class _Declaration:
    route: Route
    request: Json
    has_warned: bool = False


class Declarer:
    """Sends the latest declaration of each job until a node answers. Its thread exists only while one is unsent."""

    def __init__(self, stopping: threading.Event) -> None:
        self._stopping = stopping
        self._mutex = threading.Lock()
        self._latest: dict[Hashable, _Declaration] = {}
        self._unsent: dict[Hashable, _Declaration] = {}
        self._thread: threading.Thread | None = None

    def declare(self, job: Hashable, route: Route, request: Json) -> None:
        """Does nothing if this is the job's latest declaration already."""
        with self._mutex:
            latest = self._latest.get(job)
            if latest and latest.route is route and latest.request == request:
                return
            self._latest[job] = self._unsent[job] = _Declaration(route, request)
            if not (self._thread and self._thread.is_alive()):
                self._thread = threading.Thread(target=self._run, name="lockstead-declarer", daemon=True)
                self._thread.start()

    def forget(self, job: Hashable) -> None:
        """A job that is declared after its removal would become overdue."""
        with self._mutex:
            self._latest.pop(job, None)
            self._unsent.pop(job, None)

    def forget_all(self) -> None:
        with self._mutex:
            self._latest.clear()
            self._unsent.clear()

    def _run(self) -> None:
        pause = PAUSE_MIN
        while True:
            with self._mutex:
                if not self._unsent or self._stopping.is_set():
                    self._thread = None
                    return
                job = next(iter(self._unsent))
                declaration = self._unsent.pop(job)
            if _is_answered(declaration):
                pause = PAUSE_MIN
                continue
            with self._mutex:
                if self._latest.get(job) is declaration:
                    self._unsent[job] = declaration  # At the end, because other jobs may have another cluster.
            self._stopping.wait(pause)
            pause = min(2 * pause, PAUSE_MAX)


def _is_answered(declaration: _Declaration) -> bool:
    """Sends a declaration, and logs what became of it."""
    name = declaration.request["name"]
    try:
        next_period = run(declaration.route.calls().declare_job(declaration.request))
    except Unavailable as error:
        if not declaration.has_warned:
            log.warn_aloud(f"the job {name!r} is not declared yet, and the client keeps trying: {error}")
        declaration.has_warned = True
        return False
    except Error as error:
        log.warn_aloud(f"the job {name!r} could not be declared: {error}")
    except Exception as error:  # noqa: BLE001 The other jobs must still be declared.
        log.failure(f"the job {name!r} could not be declared", error)
    else:
        log.info("the job %r is declared, and runs first at %s", name, next_period.isoformat())
    return True
