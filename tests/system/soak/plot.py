"""The samples of a soak as an SVG. It has no background, and its colours suit light and dark pages.

usage: python3 -m tests.system.soak.plot samples.csv >soak.svg
"""

import csv
import io
import math
import re
import sys
from collections.abc import Sequence
from statistics import median

import matplotlib
from matplotlib.axes import Axes
from matplotlib.figure import Figure

GREY, BLUE, ORANGE, GREEN = "#768390", "#2f81f7", "#d1731e", "#2da44e"
NODES = {
    1: {"label": "node 1, leader", "color": BLUE, "linewidth": 1.6, "zorder": 3},
    2: {"label": "node 2, follower", "color": ORANGE, "linewidth": 1.6, "zorder": 3},
    3: {"label": "node 3, hit by each fault", "color": GREEN, "linewidth": 0.7},
}
PANELS = {"memory_mib": "resident memory, MiB", "disk_mib": "data directory, MiB", "descriptors": "file descriptors"}
# Beyond this, a point is the median of several samples. So the file stays small however long the run is.
POINTS_MAX = 180
STYLE = {
    **dict.fromkeys(["text.color", "axes.labelcolor", "xtick.color", "ytick.color", "grid.color"], GREY),
    **dict.fromkeys([f"axes.spines.{side}" for side in ("left", "right", "top", "bottom")], False),
    **dict.fromkeys(["xtick.major.size", "ytick.major.size"], 0),
    "axes.titlelocation": "left",
    "axes.titlesize": 10,
    "font.size": 9,
    "grid.alpha": 0.3,
    "lines.linewidth": 1,
    "svg.fonttype": "none",
    "svg.hashsalt": "soak",
}


def draw(columns: dict[str, list[float]], faults: list[str]) -> str:
    """`faults` has the fault of each sample's window."""
    in_hours = columns["minutes"][-1] > 300
    times = [minutes / 60 if in_hours else minutes for minutes in columns["minutes"]]
    with matplotlib.rc_context(STYLE):
        figure = Figure(figsize=(8, 7.5), layout="constrained")
        *of_nodes, latency, strip = figure.subplots(5, sharex=True, height_ratios=[4, 4, 4, 4, 5])
        for axes, (column, title) in zip(of_nodes, PANELS.items(), strict=True):
            for node, style in NODES.items():
                axes.plot(thin(times), thin(columns[f"{column}_{node}"]), **style)
            finish(axes, title)
        latency.plot(thin(times), thin(columns["p99_ms"]), color=GREY)
        finish(latency, "p99 of acquires, renewals and releases, ms")
        mark_faults(strip, times, faults)
        strip.set(xlim=(0, times[-1] * 1.01), xlabel="hours" if in_hours else "minutes")
        figure.legend(handles=of_nodes[0].get_lines(), loc="outside upper right", ncols=3, frameon=False)
        svg = io.StringIO()
        figure.savefig(svg, format="svg", transparent=True, metadata={"Date": None, "Title": "A soak of three nodes"})
    return shrink(svg.getvalue())


def thin(series: Sequence[float]) -> list[float]:
    step = math.ceil(len(series) / POINTS_MAX)
    return [median(series[first : first + step]) for first in range(0, len(series), step)]


def finish(axes: Axes, title: str) -> None:
    axes.set(title=title, ylim=(0, axes.dataLim.ymax * 1.1))
    axes.locator_params(axis="y", nbins=4, steps=[1, 2, 5, 10])
    axes.grid(axis="y")


def mark_faults(axes: Axes, times: list[float], faults: list[str]) -> None:
    """A row for each kind. Its marks are one path, which is far shorter than an element for each."""
    kinds, width = list(dict.fromkeys(faults)), times[-1] / POINTS_MAX
    for row, kind in enumerate(kinds):
        marks = {round(time / width) * width for time, fault in zip(times, faults, strict=True) if fault == kind}
        points = [(time, y) for time in sorted(marks) for y in (row - 0.25, row + 0.25, math.nan)]
        axes.plot(*zip(*points, strict=True), color=GREY, linewidth=1)
    axes.set(title="faults", yticks=range(len(kinds)), yticklabels=kinds, ylim=(len(kinds) - 0.5, -0.5))


def shrink(svg: str) -> str:
    """Rounds the coordinates of paths to a tenth of a point, and leaves the font to the browser."""
    svg = re.sub(r' d="[^"]*"', lambda path: re.sub(r"(\.\d)\d+", r"\1", path[0]).replace(" \n", ""), svg)
    return re.sub(r"'DejaVu Sans',[^;\"]*sans-serif", "sans-serif", svg)


def main(path: str) -> None:
    with open(path, newline="") as file:
        rows = list(csv.DictReader(file))
    columns = {name: [float(row[name]) for row in rows] for name in rows[0] if name != "fault"}
    sys.stdout.write(draw(columns, [row["fault"] for row in rows]))


if __name__ == "__main__":
    main(*sys.argv[1:])
