"""The results of `peers` as Markdown tables, and as a chart in SVG."""

import argparse
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.bench.peers import chart, plan, warm_up
from tests.bench.peers.plan import Load, Result


class Row(NamedTuple):
    title: str
    system: str
    form: str
    colour: str  # It has to stand out from white and from black.


class Column(NamedTuple):
    title: str
    subtitle: str
    load: Load
    figure: str = "per_second"


Cells = dict[Column, float]

GO_CLIENTS = {"shared": "one client", "separate": "a client each"}
CLIENTS = {"single": "single calls", "combined": "combined calls"} | {
    form: f"Go, {clients}" for form, clients in GO_CLIENTS.items()
}
REPLICATED = [
    Row(f"{name}, {clients}", system, form, chart.GREY)
    for name, system in [("etcd", "etcd"), ("ZooKeeper", "zookeeper")]
    for form, clients in GO_CLIENTS.items()
]
REDIS = [Row(f"Redis, 1 node, {clients}", "redis", form, "#c9825b") for form, clients in GO_CLIENTS.items()]
FLOOR = Row("This machine's limit", "floor", "separate", chart.GREY)
LOCKSTEAD = [
    Row(f"{name}, {client}", system, form, colour)
    for name, system, colour in [("Baseline", "baseline", "#8f7ad6"), ("Lockstead", "lockstead", "#2f81f7")]
    for form, client in CLIENTS.items()
]
RATES = [
    *(Column("take and release", f"{load.callers} caller{'s' * (load.callers > 1)}", load) for load in plan.CYCLES),
    Column("renew", f"{plan.RENEWALS.callers} callers", plan.RENEWALS),
    Column("renew", f"up to {plan.SATURATING:,} callers", plan.RENEWALS_SATURATED),
]
LATENCIES = [Column("acquire", f"{name} in ms", plan.LATENCY, f"{name}_ms") for name in ("p50", "p99")]
COLUMNS = RATES + LATENCIES
TITLES = [f"{column.title}, {column.subtitle}" for column in COLUMNS]


def line(result: Result) -> str:
    what = f"{result.system:9}  {result.form:8}  {result.load.workload:7} {result.load.callers:4}"
    return f"{result.round_trip_ms:3} ms  {what}  " + " ".join(f"{n}={v:.2f}" for n, v in result.figures.items())


def parse(text: str) -> Result:
    """The inverse of `line`."""
    round_trip_ms, _, system, form, workload, callers, *pairs = text.split()
    figures = {name: float(value) for name, value in (pair.split("=") for pair in pairs)}
    return Result(int(round_trip_ms), system, form, Load(workload, int(callers)), figures)


def of_row(results: list[Result], row: Row, round_trip_ms: int) -> list[Result]:
    of_system = (result for result in results if (result.round_trip_ms, result.system) == (round_trip_ms, row.system))
    return [result for result in of_system if plan.counts_for(result, row.form)]


def medians(results: list[Result], round_trip_ms: int) -> dict[Row, Cells]:
    """Returns the rows that were measured at a round trip."""
    rows: dict[Row, Cells] = {}
    for row in [FLOOR, *REPLICATED, *REDIS, *LOCKSTEAD]:
        own = of_row(results, row, round_trip_ms)
        for column in COLUMNS:
            if value := plan.median_of((result for result in own if result.load == column.load), column.figure):
                rows.setdefault(row, {})[column] = value
    return rows


def number(value: float) -> str:
    """Rounds to three digits, and to at most one decimal: the rest is noise."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{value:.1f}"


def table(corner: str, titles: Iterable[str], rows: dict[str, list[str]]) -> str:
    head = [corner, *titles]
    lines = [head, ["---", *["--:"] * (len(head) - 1)], *([title, *cells] for title, cells in rows.items())]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def tables(round_trip_ms: int, rows: dict[Row, Cells]) -> Iterable[str]:
    """Yields the figures at one round trip, and their ratios to the best replicated peer if one was measured."""
    shown = {row.title: [number(cells[c]) if c in cells else "-" for c in COLUMNS] for row, cells in rows.items()}
    yield table(f"round trip {round_trip_ms} ms", TITLES, shown)
    yield from ratio_tables("times the best replicated peer", rows)
    separate = {row: cells for row, cells in rows.items() if row.form == "separate"}
    yield from ratio_tables("times the best replicated peer with a client each", separate)


def ratio_tables(corner: str, rows: dict[Row, Cells]) -> Iterable[str]:
    """Yields one table, if the rows have both Lockstead and a replicated peer."""
    best = {
        column: (min if column in LATENCIES else max)(values)
        for column in COLUMNS
        if (values := [cells[column] for row, cells in rows.items() if row in REPLICATED and column in cells])
    }
    ratios = {
        row.title: [f"{cells[c] / best[c]:.2f}" if c in cells and c in best else "-" for c in COLUMNS]
        for row, cells in rows.items()
        if row in LOCKSTEAD
    }
    if best and ratios:
        yield table(corner, TITLES, ratios)


def renewal_costs(results: list[Result], round_trips: list[int]) -> Iterable[str]:
    """Yields the CPU time that a renewal costs Lockstead's three nodes together, when they are saturated."""
    shown = {}
    for row in LOCKSTEAD:
        costs = [plan.median_of(of_row(results, row, ms), "nodes_cpu_us") for ms in round_trips]
        if any(costs):
            shown[row.title] = [number(cost) if cost else "-" for cost in costs]
    if shown:
        yield table("µs of the nodes' CPU time per renewal, by round trip", (f"{ms} ms" for ms in round_trips), shown)


def warm_up_warnings(results: list[Result]) -> Iterable[str]:
    """Yields a line for each cluster whose rate never got flat."""
    for result in results:
        if result.load == plan.WARM_UP and not result.figures["is_flat"]:
            yield warm_up.warning(f"{result.system} at {result.round_trip_ms} ms", result.figures["seconds"])


def publish(results: list[Result], chart_path: Path | None) -> None:
    """Prints the tables, and draws the rates at the lowest round trip."""
    if not results:
        sys.exit("peers: nothing was measured")
    by_round_trip = {ms: medians(results, ms) for ms in sorted({result.round_trip_ms for result in results})}
    figures = [text for ms, rows in by_round_trip.items() for text in tables(ms, rows)]
    costs = renewal_costs(results, [*by_round_trip])
    print(*warm_up_warnings(results), "Rates are per second.", *figures, *costs, sep="\n\n")
    if chart_path:
        bars = [
            chart.Row(row.title, row.colour, [(cells[c], number(cells[c])) if c in cells else None for c in RATES])
            for row, cells in by_round_trip[min(by_round_trip)].items()
        ]
        chart_path.write_text(chart.draw([(column.title, column.subtitle) for column in RATES], bars), encoding="utf-8")


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("results", type=Path, metavar="FILE")
    parser.add_argument("--chart", type=Path, metavar="FILE.svg", help="draw the rates at the lowest round trip")


def run(options: argparse.Namespace, _work: Path) -> None:
    publish([parse(text) for text in options.results.read_text().splitlines()], options.chart)
