"""Compares Lockstead with etcd, ZooKeeper and Redis on this machine, in about 25 minutes.

It prints each measurement to stderr, and then the medians as Markdown tables to stdout. One system runs at a time and
syncs every write to disk. Redis has one node and runs only at 0 ms. The others have three nodes, with a relay between
them that adds the round trip. Callers talk to the leader, without a delay.

Each new cluster first runs under load until its rate is flat: for 90 s at most, and ZooKeeper for at least 30 s. The
report names a system that was still getting faster. Each system is then measured with one Go client for all callers
(shared), and with one for each caller (separate). At 0 ms Lockstead is also measured with `lockstead bench` (single,
combined), and floor.c shows the limit that this machine sets for one caller.

It needs Linux, cc, Go 1.26, Python 3.11, and Debian's packages zookeeper and redis-server. It builds the etcd that
go.mod names, which takes some minutes the first time. The data is in $TMPDIR, or else in /var/tmp: that must be a disk,
not memory. The ports 25001 to 25130 must be free.
"""

import argparse
import os
import sys
from pathlib import Path
from typing import TextIO

from tests.bench.common import RunError, output, positive
from tests.bench.peers import clusters, plan, report
from tests.bench.peers.measure import Turn, check_disk
from tests.bench.peers.plan import Load, Pace, Result

HERE = Path(__file__).resolve().parent
SYSTEMS = ["etcd", "zookeeper", "redis", "lockstead"]


def round_trips(text: str) -> list[int]:
    return list(dict.fromkeys(0 if item == "0" else positive(item) for item in text.split(",")))


def systems(text: str) -> list[str]:
    if unknown := set(text.split(",")) - set(SYSTEMS):
        raise argparse.ArgumentTypeError(f"{min(unknown)!r} is none of {', '.join(SYSTEMS)}")
    return [system for system in SYSTEMS if system in text.split(",")]


def loads(text: str) -> list[Load]:
    names = [load.name for load in plan.LOADS]
    if unknown := set(text.split(",")) - set(names):
        raise argparse.ArgumentTypeError(f"{min(unknown)!r} is none of {', '.join(names)}")
    return [load for load in plan.LOADS if load.name in text.split(",")]


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--baseline", metavar="PROGRAM", help="an older Lockstead, which takes turns too and gets its own rows")
    add("--round-trips", type=round_trips, default="0,2,30,80", metavar="MS,...", help="[default: %(default)s]")
    add("--systems", type=systems, default=",".join(SYSTEMS), metavar="NAME,...", help="[default: %(default)s]")
    all_loads = ",".join(load.name for load in plan.LOADS)
    add("--loads", type=loads, default=all_loads, metavar="NAME,...", help="[default: %(default)s]")
    add("--rounds", type=positive, help="how often to measure everything [default: 3, but 1 from 10 ms on]")
    add("--seconds", type=positive, help="the length of a measurement [default: 2, but 1 to 6 from 10 ms on]")
    add("--chart", type=Path, metavar="FILE.svg", help="draw the rates at the lowest round trip")
    add("--results", type=Path, default=os.devnull, metavar="FILE", help="save each result there, for `report`")


def prepare(options: argparse.Namespace, work: Path) -> dict[str, str]:
    """Builds what is written in Go, prints the versions, and returns the server program of each system."""
    check_disk(work)
    output("go", "-C", HERE, "build", "-o", work, "./callers", "./relay")
    output("cc", "-O2", "-o", work / "floor", HERE / "floor.c")
    known = {"zookeeper": "java", "redis": "redis-server", "lockstead": options.program, "baseline": options.baseline}
    if "etcd" in options.systems:
        known["etcd"] = output("go", "-C", HERE, "tool", "-n", "go.etcd.io/etcd/server/v3").strip()
    programs = {system: known[system] for system in [*options.systems, *(["baseline"] if options.baseline else [])]}
    zookeeper = ["-cp", str(clusters.ZOOKEEPER_JAR), "org.apache.zookeeper.version.VersionInfoMain"]
    for system, program in programs.items():
        version = output(program, *(zookeeper if system == "zookeeper" else ["--version"]))
        print(f"{system}: {version.splitlines()[0]}", file=sys.stderr)
    return programs


def pace_at(round_trip_ms: int, options: argparse.Namespace) -> Pace:
    pace = plan.SLOW_LINK if round_trip_ms >= plan.SLOW_LINK_MS else plan.FAST_LINK
    if seconds := options.seconds:
        pace = pace._replace(rate_seconds=seconds, saturated_seconds=seconds, latency_seconds=seconds)
    return pace._replace(rounds=options.rounds or pace.rounds)


def measure_all(options: argparse.Namespace, work: Path, saved: TextIO) -> list[Result]:
    programs = prepare(options, work)
    results: list[Result] = []

    def record(result: Result) -> None:
        results.append(result)
        print(report.line(result), file=sys.stderr)
        print(report.line(result), file=saved, flush=True)

    for round_trip_ms in options.round_trips:
        pace = pace_at(round_trip_ms, options)
        with clusters.links(str(work / "relay"), round_trip_ms) as measured_ms:
            if round_trip_ms:
                print(f"round trip through the relay: {measured_ms:.2f} ms", file=sys.stderr)
            for system in [*programs] * pace.rounds:
                if system == "lockstead" and not round_trip_ms and plan.ONE_CALLER in options.loads:
                    rate = float(output(work / "floor", work, str(pace.rate_seconds)))
                    record(Result(0, "floor", "separate", plan.ONE_CALLER, {"per_second": rate}))
                if system != "redis" or not round_trip_ms:
                    Turn(system, programs[system], round_trip_ms, pace, work).take(options.loads, record)
    return results


def run(options: argparse.Namespace, work: Path) -> None:
    if options.chart and not options.chart.parent.is_dir():
        raise RunError(f"there is no directory {options.chart.parent}")
    with options.results.open("w") as saved:
        results = measure_all(options, work, saved)
    report.publish(results, options.chart)
