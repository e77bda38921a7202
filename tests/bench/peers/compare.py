"""Compares Lockstead with etcd, ZooKeeper, Redis and other builds of itself on this machine, in about 20 minutes.

All clusters stay up, and only one is under load at a time. Each load has several rounds, in which each system gets a
turn of a second. The machine's speed drifts, so a ratio is the median of the ratios within each round. Each turn is
printed to stderr, and then the medians go to stdout as Markdown tables.

Each system syncs every write to disk. Redis has one node and runs only at 0 ms. The others have three nodes, with a
relay between them that adds the round trip. Callers talk to the leader, without a delay.

Each new cluster first runs under load until its rate is flat: for 90 s at most, and ZooKeeper for at least 30 s. The
report names a system that was still getting faster. Each system is then measured with one Go client for all callers
(shared), and with one for each caller (separate). These connect before the clock starts. At 0 ms, --program is also
measured with `lockstead bench` (single, combined), whose time includes connecting. There, floor.c shows the limit that
this machine sets for one caller.

It needs Linux, cc, Go 1.27, Python 3.15, and Debian's packages zookeeper and redis-server. It builds the etcd that
go.mod names, which takes some minutes the first time. The data is in $TMPDIR, or else in /var/tmp: that must be a disk,
not memory. Each cluster needs 30 free ports, from 25000 upwards.
"""

import argparse
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.bench.common import RunError, output, positive
from tests.bench.peers import clusters, plan, report
from tests.bench.peers.measure import Competitor, check_disk
from tests.bench.peers.plan import Load, Pace, Result

HERE = Path(__file__).resolve().parent
# In the order of their turns. The controls follow, so Lockstead's turn is next to those of its closest rivals.
SYSTEMS = ["redis", "etcd", "zookeeper", "lockstead"]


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
    control = "another build of Lockstead, which takes turns too. Repeat the option for more builds"
    add("--control", type=os.path.abspath, action="append", default=[], metavar="FILE", help=control)
    add("--round-trips", type=round_trips, default="0,2,30,80", metavar="MS,...", help="[default: %(default)s]")
    add("--systems", type=systems, default=",".join(SYSTEMS), metavar="NAME,...", help="[default: %(default)s]")
    all_loads = ",".join(load.name for load in plan.LOADS)
    add("--loads", type=loads, default=all_loads, metavar="NAME,...", help="[default: %(default)s]")
    add("--rounds", type=positive, help="the number of turns for each figure [default: 5, but 1 from 10 ms on]")
    add("--seconds", type=positive, help="the length of a turn [default: 1, but 1 to 6 from 10 ms on]")
    add("--chart", type=Path, metavar="FILE.svg", help="draw the rates at the lowest round trip")
    add("--results", type=Path, default=os.devnull, metavar="FILE", help="save each result there, for `report`")


def prepare(options: argparse.Namespace, work: Path) -> dict[str, str]:
    """Builds what is written in Go, prints the versions, and returns the server program of each system."""
    check_disk(work)
    output("go", "-C", HERE, "build", "-o", work, "./callers", "./relay")
    output("cc", "-O2", "-o", work / "floor", HERE / "floor.c")
    known = {"zookeeper": "java", "redis": "redis-server", "lockstead": options.program}
    if "etcd" in options.systems:
        known["etcd"] = output("go", "-C", HERE, "tool", "-n", "go.etcd.io/etcd/server/v3").strip()
    programs = {system: known[system] for system in options.systems}
    programs |= {f"{plan.CONTROL}{file}": file for file in options.control}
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


@contextmanager
def start_all(programs: dict[str, str], round_trip_ms: int, pace: Pace, work: Path) -> Iterator[list[Competitor]]:
    """Runs a cluster for each system that is measured at this round trip."""
    present = [system for system in programs if system != "redis" or not round_trip_ms]
    port_offsets = {system: place * clusters.PORTS_PER_CLUSTER for place, system in enumerate(present)}
    with ExitStack() as stack:
        measured_ms = stack.enter_context(clusters.links(str(work / "relay"), round_trip_ms, port_offsets.values()))
        if round_trip_ms:
            print(f"round trip through the relay: {measured_ms:.2f} ms", file=sys.stderr)
        competitors = []
        for system, port_offset in port_offsets.items():
            print(f"starting {system}", file=sys.stderr)
            kind = clusters.KINDS[plan.kind_of(system)]
            running = stack.enter_context(clusters.cluster(kind, programs[system], round_trip_ms, work, port_offset))
            competitors.append(Competitor(system, programs[system], running, round_trip_ms, pace, work))
        yield competitors


def take_turns(
    competitors: list[Competitor], chosen: list[Load], round_trip_ms: int, pace: Pace, work: Path
) -> Iterator[Result]:
    """Warms all clusters up, and then yields the turns of one load after another."""
    for competitor in competitors:
        yield Result(round_trip_ms, competitor.system, "both", plan.WARM_UP, competitor.warm_up()._asdict())
    for load in chosen:
        turns = [
            (competitor, form)
            for form in (*plan.GO_FORMS, *plan.BENCH_FORMS)
            for competitor in competitors
            if form in plan.forms(competitor.system, load, round_trip_ms)
        ]
        for _ in range(pace.rounds):
            if load == plan.ONE_CALLER and not round_trip_ms:
                rate = float(output(work / "floor", work, str(pace.rate_seconds)))
                yield Result(0, "floor", "separate", load, {"per_second": rate})
            for competitor, form in turns:
                yield competitor.take_turn(form, load)
            # A cluster can still write a snapshot after its turn. That must not always slow down the same neighbour.
            turns.reverse()


def run(options: argparse.Namespace, work: Path) -> None:
    if options.chart and not options.chart.parent.is_dir():
        raise RunError(f"there is no directory {options.chart.parent}")
    if options.control and "lockstead" not in options.systems:
        raise RunError("--control needs lockstead among the --systems, to compare it with")
    results: list[Result] = []
    with options.results.open("w") as saved:
        programs = prepare(options, work)
        for round_trip_ms in options.round_trips:
            pace = pace_at(round_trip_ms, options)
            with start_all(programs, round_trip_ms, pace, work) as competitors:
                for result in take_turns(competitors, options.loads, round_trip_ms, pace, work):
                    results.append(result)
                    print(report.line(result), file=sys.stderr)
                    print(report.line(result), file=saved, flush=True)
    report.publish(results, options.chart)
