"""Measures one command, and a queue of commands, under `exec --file`, under `exec` on a cluster, and under flock(1).

First `true` runs under a free lock, for the CPU time of all its processes.
The waiters queue behind a holder, and their CPU time is measured while they wait. It includes their child processes, but
not the nodes. Then the holder ends, and the clock runs until all waiters have run `true` and have exited.
All take turns in each round. The figures are medians, with the lowest and the highest in brackets.
"""

import argparse
import resource
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.bench.common import RunError, executable, output, positive
from tests.support.cluster import Cluster
from tests.support.expect import PATIENCE, eventually

# A new waiter has some work left, such as to say whom it waits for.
SETTLE_SECONDS = 3
# A node lists no more of a queue.
WAITERS_MAX = 100
SINGLE_RUNS = 50


class Locker(NamedTuple):
    name: str
    command: list[str | Path]
    count_waiters: Callable[[], int]


class Round(NamedTuple):
    single_cpu_ms: float
    serving_ms: float
    idle_cpu_percent: float


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--waiters", type=positive, default=WAITERS_MAX, help="[default and maximum: %(default)s]")
    parser.add_argument("--rounds", type=positive, default=5, help="[default: %(default)s]")
    parser.add_argument(
        "--control", type=executable, metavar="FILE", help="another build, whose `exec` takes turns too"
    )
    parser.add_argument("--nodes", type=positive, default=3, help="[default: %(default)s]")
    parser.add_argument("--idle-seconds", type=positive, default=4, help="[default: %(default)s]")


def run(options: argparse.Namespace, work: Path) -> None:
    if options.waiters > WAITERS_MAX:
        raise RunError(f"--waiters can be at most {WAITERS_MAX}")
    with Cluster(options.nodes, options.program, work / "cluster") as cluster:
        lockers = lockers_of(options.program, cluster, work)
        if options.control:
            lockers += [it._replace(name=f"{it.name}, control") for it in lockers_of(options.control, cluster, work)]
        file = work / "flock.lock"
        lockers.append(Locker("`flock(1)`", ["flock", "--wait=600", file], lambda: count_blocked(file)))
        rounds: dict[str, list[Round]] = {locker.name: [] for locker in lockers}
        for _ in range(options.rounds):
            for locker in lockers:
                rounds[locker.name].append(measure(locker, options.waiters, options.idle_seconds))

    print(f"| lock | CPU ms of one run | ms until {options.waiters} waiters have run | % of a core while they wait |")
    print("|---|---|---|---|")
    for name, measured in rounds.items():
        single = summary([each.single_cpu_ms for each in measured], decimals=1)
        serving = summary([each.serving_ms for each in measured], decimals=0)
        idle = summary([each.idle_cpu_percent for each in measured], decimals=1)
        print(f"| {name} | {single} | {serving} | {idle} |")


def lockers_of(program: Path, cluster: Cluster, work: Path) -> list[Locker]:
    waiting: list[str | Path] = [program, "exec", "--wait=10m", "--quiet"]
    return [
        Locker(
            "`exec --file`",
            [*waiting, "--file", work / "exec.lock", "--"],
            lambda: len(list(work.glob(".exec.lock.queue/[0-9]*"))),
        ),
        Locker(
            "`exec` on a cluster",
            [*waiting, "--endpoints", cluster.leader().url, "queue", "--"],
            lambda: cluster.get("queue")["waiters"],
        ),
    ]


def measure(locker: Locker, count: int, idle_seconds: int) -> Round:
    single_cpu_ms = cpu_ms_of([*locker.command, "true"])
    with ExitStack() as stack:
        holding = [*locker.command, "sh", "-c", "echo held; exec cat"]
        holder = stack.enter_context(subprocess.Popen(holding, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        if not holder.stdout.readline():
            raise RunError(f"{locker.name}: the holder did not get the lock")
        waiters = []
        for _ in range(count):
            waiter = stack.enter_context(subprocess.Popen([*locker.command, "true"], stdin=subprocess.DEVNULL))
            stack.callback(waiter.terminate)
            waiters.append(waiter)
        eventually(f"{count} wait under {locker.name}", lambda: locker.count_waiters() == count, within=PATIENCE)
        time.sleep(SETTLE_SECONDS)
        idle_cpu_percent = cpu_percent({waiter.pid for waiter in waiters}, idle_seconds)

        begun = time.monotonic()
        holder.stdin.close()
        codes = {process.wait() for process in [holder, *waiters]}
        serving_ms = 1_000 * (time.monotonic() - begun)
    if codes != {0}:
        raise RunError(f"{locker.name}: the exit codes were {sorted(codes)}")
    return Round(single_cpu_ms, serving_ms, idle_cpu_percent)


def cpu_ms_of(command: list[str | Path]) -> float:
    """The mean CPU time of a command, with that of the processes that it has waited for."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    for _ in range(SINGLE_RUNS):
        output(*command)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1_000 * (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) / SINGLE_RUNS


def count_blocked(file: Path) -> int:
    """The processes that wait in the kernel for a lock on this file. See proc_locks(5)."""
    inode = f":{file.stat().st_ino} "
    return sum("->" in line and inode in line for line in Path("/proc/locks").read_text().splitlines())


def cpu_percent(parents: set[int], seconds: int) -> float:
    """The share of one core that these processes and their children use during the next seconds."""
    listing = subprocess.run(["pgrep", "--parent", ",".join(map(str, parents))], stdout=subprocess.PIPE, check=False)
    pids = parents | {int(child) for child in listing.stdout.split()}
    begun_ns = time.monotonic_ns()
    before = cpu_ns_by_thread(pids)
    time.sleep(seconds)
    elapsed_ns = time.monotonic_ns() - begun_ns
    used_ns = sum(total - before.get(thread, 0) for thread, total in cpu_ns_by_thread(pids).items())
    return 100 * used_ns / elapsed_ns


def cpu_ns_by_thread(pids: set[int]) -> dict[Path, int]:
    """The ticks of `usage_of` are too coarse for a process that is almost idle."""
    times = {}
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                times[thread] = int((thread / "schedstat").read_text().split()[0])
    return times


def summary(values: list[float], decimals: int) -> str:
    return f"{median(values):.{decimals}f} ({min(values):.{decimals}f} to {max(values):.{decimals}f})"
