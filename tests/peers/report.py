#!/usr/bin/env python3
"""The results of tests/peers/run as a Markdown table, and as a chart in SVG.

usage: report.py [CHART] <LINES
"""

import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from statistics import median
from typing import NamedTuple

Column = tuple[str, int]  # the workload, and the number of callers
Cells = dict[Column, float]


class Row(NamedTuple):
    title: str
    system: str
    forms: tuple[str, ...]  # A cell shows the best of them.
    colour: str  # It has to stand out from white and from black.


GREY, BLUE = "#768390", "#2f81f7"
REPLICATED = [
    Row("etcd, 3 nodes", "etcd", ("separate", "shared"), GREY),
    Row("ZooKeeper, 3 nodes", "zookeeper", ("separate", "shared"), GREY),
]
REDIS = Row("Redis, 1 node", "redis", ("separate", "shared"), "#c9825b")
LOCKSTEAD = [
    Row("Lockstead, single calls", "lockstead", ("single",), BLUE),
    Row("Lockstead, combined calls", "lockstead", ("combined",), BLUE),
    Row("Lockstead, Go client", "lockstead", ("shared",), BLUE),
]
COLUMNS = [("acquire", 1), ("acquire", 16), ("acquire", 64), ("acquire", 256), ("renew", 64)]
WORKLOADS = {"acquire": "take and release", "renew": "renew"}


def read(lines: Iterable[str]) -> dict[Row, Cells]:
    """Returns the median of the rounds for the best form of each row."""
    rounds: dict[tuple[str, str, Column], list[float]] = defaultdict(list)
    for line in lines:
        system, form, workload, callers, per_second = line.split()
        rounds[system, form, (workload, int(callers))].append(float(per_second))
    rows: dict[Row, Cells] = {row: {} for row in [*REPLICATED, REDIS, *LOCKSTEAD]}
    for (system, form, column), rates in rounds.items():
        for row, cells in rows.items():
            if row.system == system and form in row.forms:
                cells[column] = max(cells.get(column, 0), median(rates))
    return rows


def number(rate: float) -> str:
    """Rounds to three digits: the rest is noise."""
    return f"{float(f'{rate:.3g}'):,.0f}"


def callers_of(column: Column) -> str:
    return "1 caller" if column[1] == 1 else f"{column[1]} callers"


def table(corner: str, rows: dict[Row, dict[Column, str]]) -> str:
    lines = [[corner, *(f"{WORKLOADS[column[0]]}, {callers_of(column)}" for column in COLUMNS)]]
    lines.append(["---", *["---:"] * len(COLUMNS)])
    lines += [[row.title, *(cells.get(column, "-") for column in COLUMNS)] for row, cells in rows.items()]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def chart(rows: dict[Row, Cells]) -> str:
    """Draws the table with a bar in each cell. Each column has its own scale."""
    left, top, column_width, row_height, bar_width_max = 175, 44, 140, 22, 80
    width, height = left + column_width * len(COLUMNS), top + row_height * len(rows)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}"',
        f'  font-family="sans-serif" font-size="12" fill="{GREY}">',
        "<title>Operations per second. Each column has its own scale.</title>",
        '<text x="0" y="32">per second</text>',
    ]
    parts += [f'<text x="0" y="{top + row_height * i + 12}">{row.title}</text>' for i, row in enumerate(rows)]
    for place, column in enumerate(COLUMNS):
        x, best = left + column_width * place, max(cells.get(column, 0) for cells in rows.values())
        parts.append(f'<text x="{x}" y="16" font-weight="bold">{WORKLOADS[column[0]]}</text>')
        parts.append(f'<text x="{x}" y="32">{callers_of(column)}</text>')
        for i, (row, cells) in enumerate(rows.items()):
            y = top + row_height * i
            if column not in cells:
                parts.append(f'<text x="{x}" y="{y + 12}">-</text>')
                continue
            bar = max(1, round(bar_width_max * cells[column] / best))
            parts.append(f'<rect x="{x}" y="{y}" width="{bar}" height="15" fill="{row.colour}"/>')
            parts.append(f'<text x="{x + bar + 4}" y="{y + 12}">{number(cells[column])}</text>')
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    rows = read(sys.stdin)
    rates = {row: {column: number(rate) for column, rate in cells.items()} for row, cells in rows.items()}
    best = {column: max(rows[row].get(column, 0) for row in REPLICATED) for column in COLUMNS}
    ratios = {row: {column: f"{rate / best[column]:.2f}" for column, rate in rows[row].items()} for row in LOCKSTEAD}
    print("", table("per second", rates), table("times the best replicated peer", ratios), sep="\n\n")
    if len(sys.argv) > 1:
        Path(sys.argv[1]).write_text(chart(rows), encoding="utf-8")


if __name__ == "__main__":
    main()
