"""A worker: a program in workers/ that takes locks with one library, as it is told.

Its last argument is the system: `lockstead`, `redis` or `zookeeper`. Lockstead's client reads its usual variables, and
the others connect to the HOST:PORT in ADDRESS. Each line of input is a command, which gets one line as its answer:

    cycle NAME COUNT    takes and releases the lock COUNT times, and answers `done`
    lock NAME COUNT     takes and keeps the locks NAME-0, NAME-1 and so on, and answers `done`
    unlock              releases the locks that it has kept, and answers `done`
    count               answers how many of the kept locks it still holds. Only a library that renews is asked.

A lock has a TTL of 30 s, and a caller waits for it if it is held. A worker exits at its first error.
"""

import ctypes
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.bench.common import ENVIRONMENT, RunError
from tests.support.expect import readable

ANSWER_SECONDS_MAX = 900


class Program(NamedTuple):
    command: Sequence[str | Path]
    variables: dict[str, str]


class Worker(NamedTuple):
    title: str
    process: subprocess.Popen[str]

    def begin(self, command: str) -> None:
        print(command, file=self.process.stdin, flush=True)

    def answers_within(self, seconds: float) -> bool:
        return bool(readable(self.process.stdout, within=seconds))

    def finish(self, expected: str = "done") -> None:
        if not self.answers_within(ANSWER_SECONDS_MAX):
            raise RunError(f"{self.title}: no answer came for {ANSWER_SECONDS_MAX} s")
        if not (line := self.process.stdout.readline()):
            raise RunError(f"{self.title}: the worker failed with exit code {self.process.wait()}")
        if line.strip() != expected:
            raise RunError(f"{self.title}: expected {expected}; came {line.strip()}")

    def do(self, command: str) -> None:
        self.begin(command)
        self.finish()

    def cpu_seconds(self) -> float:
        """Of all its threads, also those that have ended. The ticks of 10 ms in /proc are too coarse for a turn."""
        clock = ctypes.c_int()
        if ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(clock)) != 0:
            raise RunError(f"{self.title}: the worker has no CPU clock")
        return time.clock_gettime(clock.value)


@contextmanager
def started(title: str, program: Program, system: str, variables: dict[str, str]) -> Iterator[Worker]:
    with subprocess.Popen(
        [*program.command, system],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env=ENVIRONMENT | program.variables | variables,
    ) as process:
        try:
            yield Worker(title, process)
        finally:
            process.kill()
