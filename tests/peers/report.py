#!/usr/bin/env python3
"""The results of tests/peers/run as Markdown tables, and as a chart in SVG.

usage: report.py [CHART] <RESULTS
"""

import sys
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

import chart
import plan
from plan import Load, Result


class Row(NamedTuple):
    title: str
    system: str
    forms: tuple[str, ...]  # A cell shows the best of them.
    colour: str  # It has to stand out from white and from black.


class Column(NamedTuple):
    title: str
    subtitle: str
    load: Load
    figure: str = "per_second"


Cells = dict[Column, float]

CLIENTS = {"single": "single calls", "combined": "combined calls", "shared": "Go client"}
REPLICATED = [
    Row("etcd, 3 nodes", "etcd", ("separate", "shared"), chart.GREY),
    Row("ZooKeeper, 3 nodes", "zookeeper", ("separate", "shared"), chart.GREY),
]
REDIS = Row("Redis, 1 node", "redis", ("separate", "shared"), "#c9825b")
LOCKSTEAD = [
    Row(f"{name}, {client}", system, (form,), colour)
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


def line(result: Result) -> str:
    what = f"{result.system:9}  {result.form:8}  {result.load.workload:7} {result.load.callers:4}"
    return f"{result.round_trip_ms:3} ms  {what}  " + " ".join(f"{n}={v:.2f}" for n, v in result.figures.items())


def parse(text: str) -> Result:
    """The inverse of `line`."""
    round_trip_ms, _, system, form, workload, callers, *pairs = text.split()
    figures = {name: float(value) for name, value in (pair.split("=") for pair in pairs)}
    return Result(int(round_trip_ms), system, form, Load(workload, int(callers)), figures)


def medians(results: list[Result], round_trip_ms: int) -> dict[Row, Cells]:
    """Returns the rows that were measured at a round trip."""
    rows: dict[Row, Cells] = {}
    for row in [*REPLICATED, REDIS, *LOCKSTEAD]:
        own = [r for r in results if (r.round_trip_ms, r.system) == (round_trip_ms, row.system) and r.form in row.forms]
        for column in COLUMNS:
            if best := plan.best(result for result in own if result.load == column.load):
                rows.setdefault(row, {})[column] = best[1][column.figure]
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
    titles = [f"{column.title}, {column.subtitle}" for column in COLUMNS]
    shown = {row.title: [number(cells[c]) if c in cells else "-" for c in COLUMNS] for row, cells in rows.items()}
    yield table(f"round trip {round_trip_ms} ms", titles, shown)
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
        yield table("times the best replicated peer", titles, ratios)


def renewal_costs(results: list[Result], round_trips: list[int]) -> Iterable[str]:
    """Yields the CPU time that a renewal costs Lockstead's three nodes together, when they are saturated."""
    shown = {}
    for row in LOCKSTEAD:
        own = [r for r in results if r.system == row.system and r.form in row.forms and "nodes_cpu_us" in r.figures]
        costs = [plan.best(result for result in own if result.round_trip_ms == ms) for ms in round_trips]
        if own:
            shown[row.title] = [number(cost[1]["nodes_cpu_us"]) if cost else "-" for cost in costs]
    if shown:
        yield table("µs of the nodes' CPU time per renewal, by round trip", (f"{ms} ms" for ms in round_trips), shown)


def publish(results: list[Result], chart_path: Path | None) -> None:
    """Prints the tables, and draws the rates at the lowest round trip."""
    if not results:
        sys.exit("peers: nothing was measured")
    by_round_trip = {ms: medians(results, ms) for ms in sorted({result.round_trip_ms for result in results})}
    figures = [text for ms, rows in by_round_trip.items() for text in tables(ms, rows)]
    print("Rates are per second.", *figures, *renewal_costs(results, [*by_round_trip]), sep="\n\n")
    if chart_path:
        bars = [
            chart.Row(row.title, row.colour, [(cells[c], number(cells[c])) if c in cells else None for c in RATES])
            for row, cells in by_round_trip[min(by_round_trip)].items()
        ]
        chart_path.write_text(chart.draw([(column.title, column.subtitle) for column in RATES], bars), encoding="utf-8")


if __name__ == "__main__":
    publish([parse(text) for text in sys.stdin], Path(sys.argv[1]) if len(sys.argv) > 1 else None)
