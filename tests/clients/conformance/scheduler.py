"""The threads that run the selected cases side by side, ahead of pytest, which only collects their results.

A case mostly waits. Pytest alone would run them in turn, and each of its worker processes would need its own nodes and drivers.
"""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.clients.conformance.setting import Setting, Shared
from tests.support.balancers import Balancer
from tests.support.cluster import Cluster

# The locks that the cases about lists find.
CROWD = 1_100
# More at once would only make each other late.
CASES_AT_ONCE = 40
CASES_AT_ONCE_PER_CLIENT = 10
DISTURBED_AT_ONCE = 3
# For clusters whose leader stays. Fewer heartbeats save much CPU time, and a busy machine causes no election.
STEADY = ["--election-ms=1500"]
# These modules have the longest cases. They begin first, so that the others go on beside them.
LONG_TOPICS = "long_waits", "many_locks", "batches", "polls", "orphans"


@dataclass
class Run:
    """One case with one client."""

    case: Callable[[Setting], None]
    language: str
    balancer: str | None
    outcome: Future[None] | None = None
    seconds: float = 0

    @property
    def is_disturbing(self) -> bool:
        return getattr(self.case, "is_disturbing", False)

    @property
    def kind_of_cluster(self) -> type[Cluster]:
        return getattr(self.case, "kind_of_cluster", Cluster)

    @property
    def is_long(self) -> bool:
        return self.case.__module__.rpartition(".")[2] in LONG_TOPICS


class Scheduler(ExitStack):
    """Its end cancels the runs that have not begun, and ends all nodes."""

    def __init__(self, program: Path, commands: dict[str, list], folder: Path) -> None:
        super().__init__()
        self.program = program
        self.commands = commands
        self.folder = folder
        self.settings: set[Setting] = set()

    def begin(self, runs: list[Run], kill_seconds: float | None) -> None:
        """Gives each run its `outcome`."""
        # Nodes end with the thread that started them, so the killer's thread has to last until the end.
        calm = self.pool(min(CASES_AT_ONCE, CASES_AT_ONCE_PER_CLIENT * len(self.commands)))
        disturbed = self.pool(DISTURBED_AT_ONCE)
        killer = self.pool(1)

        cluster = self.cluster(3, "calm", options=[] if kill_seconds else STEADY)
        numbers = range(CROWD if any(run.case.__name__.startswith("a_list_") for run in runs) else 0)
        crowd = sorted(calm.map(lambda number: cluster.hold(f"crowd #&%2F/{number:04}")["name"], numbers))
        stranger = self.cluster(1, "stranger", options=STEADY)
        secured = self.cluster(3, "secured", speaks_tls=True, options=STEADY)
        self.shared = Shared(stranger, secured, crowd, bool(kill_seconds), self.folder)
        clusters = {Cluster: cluster}
        for kind in {run.kind_of_cluster for run in runs} - {Cluster}:
            clusters[kind] = self.enter_context(kind(1, self.program, self.folder / kind.__name__, options=STEADY))
        names = {run.balancer for run in runs if run.balancer}
        self.balancers = {name: self.enter_context(Balancer(name, cluster, self.folder / name)) for name in names}

        if kill_seconds:
            is_over = threading.Event()
            self.callback(killer.submit(kill_leaders, cluster, kill_seconds, is_over).result)
            self.callback(is_over.set)
        self.callback(self.cancel, calm, disturbed)
        for run in sorted(runs, key=lambda run: not run.is_long):
            if run.is_disturbing:
                run.outcome = disturbed.submit(self.disturb, run)
            else:
                run.outcome = calm.submit(self.attempt, run, clusters[run.kind_of_cluster])

    def pool(self, threads: int) -> ThreadPoolExecutor:
        return self.enter_context(ThreadPoolExecutor(threads))

    def cluster(self, size: int, name: str, **settings: object) -> Cluster:
        return self.enter_context(Cluster(size, self.program, self.folder / name, **settings))

    def attempt(self, run: Run, cluster: Cluster) -> None:
        command = self.commands[run.language]
        balancer = self.balancers.get(run.balancer)
        setting = Setting(run.language, command, run.case.__name__, cluster, self.shared, balancer)
        self.settings.add(setting)
        begun = time.monotonic()
        try:
            with setting:
                run.case(setting)
        finally:
            run.seconds = time.monotonic() - begun
            self.settings.remove(setting)

    def disturb(self, run: Run) -> None:
        folder = self.folder / f"{run.case.__name__}-{run.language}"
        with run.kind_of_cluster(3, self.program, folder) as cluster:
            self.attempt(run, cluster)

    def cancel(self, *pools: ThreadPoolExecutor) -> None:
        """After Ctrl-C or `-x`, cases are still under way. Without their drivers, most end at once."""
        for pool in pools:
            pool.shutdown(wait=False, cancel_futures=True)
        for setting in list(self.settings):
            for driver in list(setting.drivers):
                driver.kill()
        for pool in pools:
            pool.shutdown()


def kill_leaders(cluster: Cluster, every_seconds: float, is_over: threading.Event) -> None:
    while not is_over.wait(every_seconds):
        cluster.leader().kill()
        cluster.heal()
