"""Lockstead and its peers under strain: in a surge of callers, and with many contenders for one lock."""

import argparse
import functools
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from tests.bench.common import ENVIRONMENT, output
from tests.bench.peers import chart, clusters, jvm, plan, warm_up
from tests.bench.peers.crowd import Target, build, crowd, next_line, results
from tests.bench.peers.measure import Competitor
from tests.bench.peers.plan import Figures
from tests.bench.peers.report import number, table
from tests.bench.peers.warm_up import WarmUp
from tests.support.cluster import Cluster

HERE = Path(__file__).resolve().parent
BYSTANDER_LOCKS = 200
COLOURS = {"lockstead": "#2f81f7", "etcd": chart.GREY}

SURGE = """Measures what Lockstead and etcd get done in a surge of callers.

Go callers arrive at a fixed rate for 12 s, whatever the responses. Each takes and releases a lock of its own, and gives
up after 5 s. Meanwhile a bystander keeps 200 locks with a TTL of 10 s. Each rate gets a new cluster of three nodes.
It needs what `peers` needs, and two cores.
"""
HAND_OVER = """Measures how fast Go clients pass one lock around, in Lockstead, etcd and ZooKeeper.

Before hand-overs count, each system runs them until its rate is flat. ZooKeeper always gets the warm-up of `peers` first.
The report names a system that was still getting faster. It needs what `peers` needs, and two cores.
"""
JAVA_HAND_OVER = """Compares the hand-overs of Lockstead's Java client with those of Curator.

It warms up as `hand-over` does, and needs Maven too.
"""


def numbers(text: str) -> list[int]:
    return [int(item) for item in text.split(",")]


def systems(text: str) -> list[str]:
    if unknown := set(text.split(",")) - {"etcd", "zookeeper", "lockstead"}:
        raise argparse.ArgumentTypeError(f"{min(unknown)!r} is none of etcd, zookeeper and lockstead")
    return text.split(",")


def add_hand_over_options(parser: argparse.ArgumentParser, compared: str = "etcd,zookeeper,lockstead") -> None:
    parser.add_argument("--systems", type=systems, default=compared, metavar="NAME,...", help="[default: %(default)s]")
    parser.add_argument("--contenders", type=numbers, default="16,256", help="[default: %(default)s]")
    parser.set_defaults(tls=False)


def add_java_options(parser: argparse.ArgumentParser) -> None:
    add_hand_over_options(parser, "zookeeper,lockstead")
    least = "the least for each [default: %(default)s]"
    parser.add_argument("--warm-up", type=int, default=warm_up.JAVA_SECONDS_MIN, metavar="SECONDS", help=least)
    parser.add_argument("--rounds", type=int, default=5, help="of 3 s each, in turn [default: %(default)s]")


def add_surge_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--systems", type=systems, default="etcd,lockstead", metavar="NAME,...", help="[default: %(default)s]")
    add("--rates", type=numbers, default="1000,2000,4000,8000,16000,24000,32000", help="[default: %(default)s]")
    add("--clients", type=int, default=1, help="how many processes share the callers [default: 1]")
    add("--apart", action="store_true", help="give those one core, and the nodes and the bystander another")
    add("--wait", type=int, default=0, metavar="SECONDS", help="for which Lockstead's callers may wait [default: 0]")
    add("--tls", action="store_true", help="Lockstead speaks TLS")
    add("--go-client", type=Path, metavar="DIRECTORY", help="the surge comes from this client, as of an older release")
    add("--chart", type=Path, metavar="FILE.svg", help="draw what is done against what is offered")


def report_warm_up(what: str, warmed: WarmUp) -> None:
    print(f"{what}: warmed up for {warmed.seconds:.0f} s", file=sys.stderr)
    if not warmed.is_flat:
        print(warm_up.warning(what, warmed.seconds), end="\n\n")


def warm_zookeeper(running: clusters.Running, work: Path) -> None:
    """Hand-overs alone are too few per second to make the JVM compile ZooKeeper's code."""
    output("go", "-C", HERE, "build", "-o", work, "./callers")
    report_warm_up("zookeeper", Competitor("zookeeper", "java", running, 0, plan.FAST_LINK, work).warm_up())


@contextmanager
def target(system: str, options: argparse.Namespace, work: Path) -> Iterator[Target]:
    if system != "lockstead":
        is_etcd = system == "etcd"
        program = output("go", "-C", HERE, "tool", "-n", "go.etcd.io/etcd/server/v3").strip() if is_etcd else "java"
        with clusters.cluster(clusters.KINDS[system], program, 0, work) as running:
            if system == "zookeeper":
                warm_zookeeper(running, work)
            yield Target(system, running.await_leader(), ENVIRONMENT)
        return
    with TemporaryDirectory(dir=work) as folder:
        cluster, environment = Cluster(3, options.program, Path(folder, "nodes"), options.tls), dict(ENVIRONMENT)
        try:
            if certificates := cluster.certificates:
                environment["LOCKSTEAD_CA"] = str(certificates.ca)
                environment["LOCKSTEAD_KEY"] = certificates.new_key(cluster.endpoints, "crowds", "acquire:*")
            yield Target(system, cluster.endpoints, environment, lambda: cluster.ask("/v1/admin/cluster")["term"])
        finally:
            cluster.end()


def surge(system: str, rate: int, options: argparse.Namespace, work: Path, programs: tuple[Path, Path]) -> Figures:
    cores = sorted(os.sched_getaffinity(0))
    with ExitStack() as stack:
        stack.callback(os.sched_setaffinity, 0, cores)
        os.sched_setaffinity(0, cores[:1] if options.apart else cores)
        at = stack.enter_context(target(system, options, work))
        bystander = stack.enter_context(crowd(programs[0], at, "hold", f"--count={BYSTANDER_LOCKS}"))
        os.sched_setaffinity(0, cores[1:2] if options.apart else cores)
        flags = f"--count={max(1, rate // options.clients)}", f"--wait={options.wait}s"
        clients = [stack.enter_context(crowd(programs[1], at, "surge", *flags)) for _ in range(options.clients)]
        for child in bystander, *clients:
            next_line(child)
        term = at.term() if at.term else 0
        seen = results(*clients)
        figures = {name: sum(one[name] for one in seen) for name in ("offered", "done")}
        figures |= {"normal_after": max(one["normal_after"] for one in seen), **results(bystander)[0]}
        return figures | ({"elections": at.term() - term} if at.term else {})


def measure_surges(options: argparse.Namespace, work: Path) -> None:
    programs = build(work, None), build(work, options.go_client)
    titles = {"offered": "offered per second", "done": "done per second"}
    titles |= {"normal_after": "seconds until normal (it gives up after about 60)"}
    titles |= {"lost": f"lost by the bystander, of {BYSTANDER_LOCKS}", "elections": "elections"}
    rows, lines = {}, []
    for system in options.systems:
        lines.append(chart.Line(system, COLOURS.get(system, chart.GREY), []))
        for rate in options.rates:
            figures = surge(system, rate, options, work, programs)
            print(system, rate, figures, file=sys.stderr)
            lines[-1].points.append((figures["offered"], figures["done"]))
            rows[f"{system}, {rate:,}"] = [shown(name, figures) for name in titles]
    print(table("surge", titles.values(), rows))
    if options.chart:
        options.chart.write_text(chart.plot("offered per second", "done per second", lines), encoding="utf-8")


def shown(name: str, figures: Figures) -> str:
    if name not in figures:
        return "-"
    return f"{figures[name]:.0f}" if name in ("lost", "elections") else number(figures[name])


def measure_hand_overs(options: argparse.Namespace, work: Path) -> None:
    program, rows = build(work, None), {}

    def rate(at: Target, contenders: int, seconds: int) -> float:
        with crowd(program, at, "hand-over", f"--count={contenders}", f"--seconds={seconds}") as child:
            return results(child)[0]["done"]

    for system in options.systems:
        with target(system, options, work) as at:
            report_warm_up(f"{system} with hand-overs", warm_up.until_flat(functools.partial(rate, at, 16, 2)))
            rows[system] = [number(rate(at, contenders, 4)) for contenders in options.contenders]
    print(table("hand-overs per second, by contenders", map(str, options.contenders), rows))


def measure_java_hand_overs(options: argparse.Namespace, work: Path) -> None:
    """Both clusters and both JVMs stay up, so that they stay warm. Only one pair works at a time."""
    command = jvm.build(work)
    with ExitStack() as stack:
        children = {}
        for system in options.systems:
            at = stack.enter_context(target(system, options, work))
            children[system] = stack.enter_context(jvm.contenders(command, at))
            step = functools.partial(jvm.rate, children[system], 16, 2)
            report_warm_up(f"{system} with hand-overs", warm_up.until_flat(step, options.warm_up))
        rows: dict[str, list[str]] = {system: [] for system in children}
        for count in options.contenders:
            rounds = [[jvm.rate(child, count, 3) for child in children.values()] for _ in range(options.rounds)]
            for row, rates in zip(rows.values(), zip(*rounds, strict=True), strict=True):
                row.append(f"{number(median(rates))} ({number(min(rates))} to {number(max(rates))})")
    print(table("median hand-overs per second in Java, by contenders", map(str, options.contenders), rows))
