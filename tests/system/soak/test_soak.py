"""Runs all kinds of work on three nodes with TLS, under faults, and fails if their use of resources keeps growing.

The run is a series of windows of 20 s. Each has one fault, is checked by itself, and ends with a sample. So the soak
needs no more memory for a day than for an hour, apart from the samples. It fails at once at a violation, at a node that
exits, at a log beyond its bound, and at a kind of work that has stopped. Growth and slower work are judged at the end,
by the rules in growth.py and progress.py.

SOAK_MINUTES says how long (6), but a run has at least 12 windows. `pytest -s` shows each sample at once. The samples, their
plot and the evidence of a failure go to target/soak.
"""

import os
import shutil
import time
from contextlib import closing
from multiprocessing.pool import ThreadPool
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.expect import Unexpected
from tests.support.history import History
from tests.support.product import ROOT, TARGET, cargo, under_test
from tests.system.soak.checker import Checker
from tests.system.soak.growth import SAMPLES_MIN, trend
from tests.system.soak.limits import tolerances
from tests.system.soak.nemesis import Nemesis
from tests.system.soak.network import Network
from tests.system.soak.progress import Progress
from tests.system.soak.samples import MATPLOTLIB, Samples, measure
from tests.system.soak.workload import Workload

pytestmark = [pytest.mark.full, pytest.mark.needs(MATPLOTLIB)]

WINDOW_SECONDS, FAULT_AFTER_SECONDS, WORKER_LATE_SECONDS_MAX = 20, 5, 120
# Small bounds, so that the history and the log reach them in the warm-up.
NODE_OPTIONS = [f"--history-bytes={1 << 20}", f"--snapshot-bytes={1 << 20}", f"--tail-bytes-max={4 << 20}"]
# The bound of docs/cluster-reference.md for these options, with 2 MiB for its last two terms.
LOG_MIB_MAX = 4 + 2 * 1 + 2
# These fill the ring of 65,536 events and sled's cache of 8 MiB, and make the store reuse its segments.
WARM_UP_NAMES = 200_000
# How late anything may be.
NOISE_MS = 1_000
RESULTS = TARGET / "soak"


class Soak:
    def __init__(self, cluster: Cluster, network: Network, checker: Checker, samples: Samples) -> None:
        self.cluster, self.checker, self.samples = cluster, checker, samples
        self.nemesis, self.workload = Nemesis(cluster, network), Workload(cluster)
        self.work = Progress()

    def run(self, minutes: float) -> None:
        self.workload.fill_caches(WARM_UP_NAMES)
        begun, elapsed = time.monotonic(), 0.0
        while elapsed < minutes or len(self.samples) < SAMPLES_MIN:
            fault = self.window(progress=min(elapsed / minutes, len(self.samples) / SAMPLES_MIN))
            elapsed = (time.monotonic() - begun) / 60
            sample = {"minutes": elapsed, "p99_ms": self.checker.p99_ms(), **measure(self.cluster.nodes)}
            self.samples.add(fault, sample)
            shown = ", ".join(f"{column} {sample[column]:.0f}" for column in tolerances(minutes))
            print(f"{elapsed:6.1f} min  {fault:<16}  {shown}", flush=True)
            if (log_mib := max(sample["log_mib_1"], sample["log_mib_2"])) > LOG_MIB_MAX:
                raise Unexpected(f"a log has {log_mib:.1f} MiB, and its bound is {LOG_MIB_MAX}")

    def window(self, progress: float) -> str:
        """Returns the name of its fault."""
        history, until = History(), time.monotonic() + WINDOW_SECONDS
        # Unlike an executor, this pool does not wait for its threads after a failure.
        with ThreadPool(len(self.workload.workers)) as threads:
            with self.checker.clients(self.cluster, WINDOW_SECONDS):
                working = [threads.apply_async(worker, [history, until]) for worker in self.workload.workers]
                time.sleep(FAULT_AFTER_SECONDS)
                fault = self.nemesis.strike(progress)
            counts = [worker.get(WORKER_LATE_SECONDS_MAX) for worker in working]
        history.save(self.checker.folder / "redis-and-pools.jsonl")
        self.checker.check(self.checker.folder / "redis-and-pools.jsonl")
        self.nemesis.expect_running()
        self.work.add([*counts, self.checker.work_done(), *self.workload.end_window()])
        if stopped := self.work.stopped():
            raise Unexpected(f"has stopped: {', '.join(stopped)}")
        return fault


def expect_no_growth(samples: Samples) -> None:
    limits = tolerances(samples.columns["minutes"][-1])
    trends = {column: trend(samples.columns[column], tolerance) for column, tolerance in limits.items()}
    print("levels in the last three quarters, and at the end:")
    for column, found in trends.items():
        print(f"  {column}: {found}")
    if growing := [column for column, found in trends.items() if found.keeps_growing]:
        raise Unexpected(f"keeps growing: {', '.join(growing)}")


def soak_in(folder: Path, program: Path, network: Network, checker: Checker, minutes: int, samples: Samples) -> None:
    cluster = Cluster(
        3, program, folder, speaks_tls=True, speaks_redis=True, options=NODE_OPTIONS, prepare=network.attach
    )
    try:
        soak = Soak(cluster, network, checker, samples)
        with closing(soak.workload):
            soak.run(minutes)
        print("done:", soak.work)
        expect_no_growth(samples)
        if slowed := soak.work.slowed():
            raise Unexpected(f"has slowed down: {', '.join(slowed)}")
    except Exception as error:
        # A node that has exited often shows first as some other failure.
        for number, node in enumerate(cluster.nodes, 1):
            if (code := node.process.poll()) is not None:
                error.add_note(f"node {number} is down, with exit code {code}")
        raise
    finally:
        cluster.end()


def release_build() -> Path:
    """The tolerances are made for this build."""
    tree = under_test().tree
    target = TARGET if tree == ROOT else tree / "target"
    cargo(tree, "build", "--release", "--package=lockstead", f"--target-dir={target}")
    return target / "release/lockstead"


def test_under_faults_no_rule_breaks_no_work_stalls_and_nothing_keeps_growing(tmp_path: Path) -> None:
    minutes = int(os.environ.get("SOAK_MINUTES") or 6)
    assert minutes >= 1, "SOAK_MINUTES must be at least 1"
    program = under_test().given_program or release_build()
    checker = Checker(under_test().chaos, tmp_path / "last-window", NOISE_MS)

    picture = RESULTS / "soak.svg"
    evidence = RESULTS / "failure"
    RESULTS.mkdir(parents=True, exist_ok=True)
    picture.unlink(missing_ok=True)
    shutil.rmtree(evidence, ignore_errors=True)
    samples = Samples(RESULTS / "samples.csv")
    try:
        with closing(Network()) as network:
            soak_in(tmp_path / "nodes", program, network, checker, minutes, samples)
    except Exception as error:
        shutil.copytree(checker.folder, evidence)
        for log in tmp_path.glob("nodes/*.log"):
            shutil.copy(log, evidence)
        error.add_note(f"The nodes' logs and the last window are in {evidence}")
        raise
    finally:
        if samples:
            picture.write_text(samples.plot())
            print(f"see {picture} and {samples.path}")
