#!/usr/bin/env python3
"""Runs all kinds of work on three nodes with TLS, under faults, and fails if their use of resources keeps growing.

The run is a series of windows of 20 s. Each has one fault, is checked by itself, and ends with a sample. So the soak
needs no more memory for a day than for an hour, apart from the samples. It fails at once at a violation, at a node that
exits, at a log beyond its bound, and at a kind of work that has stopped. Growth and slower work are judged at the end,
by the rules in growth.py and progress.py.
"""

import argparse
import shutil
import signal
import sys
import time
from multiprocessing.pool import ThreadPool
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[2]
from tests.system.soak import plot
from chaos import History
from tests.system.soak.checker import Checker
from tests.support.cluster import Cluster
from tests.support.expect import Unexpected
from tests.system.soak.growth import SAMPLES_MIN, trend
from tests.system.soak.limits import tolerances
from tests.system.soak.nemesis import Nemesis
from tests.system.soak.progress import Progress
from tests.system.soak.samples import Samples, measure
from tests.system.soak.workload import Workload

WINDOW_SECONDS, FAULT_AFTER_SECONDS, WORKER_LATE_SECONDS_MAX = 20, 5, 120
# Small bounds, so that the history and the log reach them in the warm-up.
NODE_OPTIONS = [f"--history-bytes={1 << 20}", f"--snapshot-bytes={1 << 20}", f"--tail-bytes-max={4 << 20}"]
# The bound of docs/deploy.md for these options, with 2 MiB for its last two terms.
LOG_MIB_MAX = 4 + 2 * 1 + 2
# These fill the ring of 65,536 events and sled's cache of 8 MiB, and make the store reuse its segments.
WARM_UP_NAMES = 200_000


class Soak:
    def __init__(self, cluster: Cluster, checker: Checker, samples: Samples) -> None:
        self.cluster, self.checker, self.samples = cluster, checker, samples
        self.nemesis, self.workload = Nemesis(cluster), Workload(cluster)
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


def soak_in(folder: Path, args: argparse.Namespace, samples: Samples) -> None:
    checker = Checker(args.chaos.absolute(), folder / "last-window", args.noise_ms)
    cluster = Cluster(
        3, args.bin.absolute(), folder / "nodes", speaks_tls=True, speaks_redis=True, options=NODE_OPTIONS
    )
    try:
        soak = Soak(cluster, checker, samples)
        soak.run(args.minutes)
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


def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("bin", type=Path, help="the program lockstead")
    parser.add_argument("chaos", type=Path, help="the program lockstead-chaos")
    parser.add_argument("--minutes", type=int, required=True, help=f"how long; never less than {SAMPLES_MIN} windows")
    parser.add_argument("--out", type=Path, required=True, help="for samples.csv, soak.svg and, after a failure, logs")
    parser.add_argument("--noise-ms", type=int, default=1_000, help="how late anything may be [default: %(default)s]")
    args = parser.parse_args()
    if args.minutes < 1:
        parser.error("--minutes must be at least 1")
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    picture, evidence = args.out / "soak.svg", args.out / "failure"
    args.out.mkdir(parents=True, exist_ok=True)
    picture.unlink(missing_ok=True)
    shutil.rmtree(evidence, ignore_errors=True)
    samples = Samples(args.out / "samples.csv")
    with TemporaryDirectory(prefix="lockstead-soak-") as folder:
        try:
            soak_in(Path(folder), args, samples)
        except Exception as error:
            shutil.copytree(Path(folder, "last-window"), evidence)
            for log in Path(folder).glob("nodes/*.log"):
                shutil.copy(log, evidence)
            error.add_note(f"The nodes' logs and the last window are in {evidence}")
            if not isinstance(error, Unexpected):
                raise
            return "\n".join([f"soak: FAILED: {error}", *error.__notes__])
        finally:
            if samples:
                picture.write_text(plot.draw(samples.columns, samples.faults))
                print(f"see {picture} and {samples.path}")
    print("soak: no violation, and nothing keeps growing")
    return None


if __name__ == "__main__":
    sys.exit(main())
