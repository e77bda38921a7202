"""Charts in SVG: a table of rates with a bar in each cell, and lines of one rate against another."""

import math
from typing import NamedTuple

GREY = "#768390"


class Row(NamedTuple):
    title: str
    colour: str
    cells: list[tuple[float, str] | None]  # the rate and its text, if it was measured


class Line(NamedTuple):
    title: str
    colour: str
    points: list[tuple[float, float]]


def draw(columns: list[tuple[str, str]], rows: list[Row]) -> str:
    """Each column has a title, a subtitle and its own scale."""
    left, top, column_width, row_height, bar_width_max = 175, 44, 130, 22, 70
    width, height = left + column_width * len(columns), top + row_height * len(rows)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}"',
        f'  font-family="sans-serif" font-size="12" fill="{GREY}">',
        "<title>Operations per second. Each column has its own scale.</title>",
        '<text x="0" y="32">per second</text>',
    ]
    parts += [f'<text x="0" y="{top + row_height * i + 12}">{row.title}</text>' for i, row in enumerate(rows)]
    for place, (title, subtitle) in enumerate(columns):
        x, cells = left + column_width * place, [row.cells[place] for row in rows]
        parts.append(f'<text x="{x}" y="16" font-weight="bold">{title}</text>')
        parts.append(f'<text x="{x}" y="32">{subtitle}</text>')
        for i, (row, cell) in enumerate(zip(rows, cells, strict=True)):
            y = top + row_height * i
            if not cell:
                parts.append(f'<text x="{x}" y="{y + 12}">-</text>')
                continue
            bar = max(1, round(bar_width_max * cell[0] / max(other[0] for other in cells if other)))
            parts.append(f'<rect x="{x}" y="{y}" width="{bar}" height="15" fill="{row.colour}"/>')
            parts.append(f'<text x="{x + bar + 4}" y="{y + 12}">{cell[1]}</text>')
    return "\n".join([*parts, "</svg>\n"])


def ticks(highest: float) -> list[int]:
    """Returns up to six round numbers from 0 to at least `highest`."""
    unit = 10 ** math.floor(math.log10(max(highest, 5) / 5))
    step = next(unit * factor for factor in (1, 2, 5, 10) if 5 * unit * factor >= highest)
    return [step * i for i in range(max(1, math.ceil(highest / step)) + 1)]


def plot(x_title: str, y_title: str, lines: list[Line]) -> str:
    """Both axes begin at 0. Each line has its title at its end."""
    left, right, top, bottom, width, height = 60, 540, 30, 250, 620, 290
    xs, ys = (ticks(max(point[axis] for line in lines for point in line.points)) for axis in (0, 1))

    def place(x: float, y: float) -> tuple[int, int]:
        return round(left + (right - left) * x / xs[-1]), round(bottom - (bottom - top) * y / ys[-1])

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}"',
        f'  font-family="sans-serif" font-size="12" fill="{GREY}">',
        f"<title>{y_title}, against {x_title}</title>",
        f'<text x="0" y="14">{y_title}</text>',
        f'<text x="{right}" y="{bottom + 34}" text-anchor="end">{x_title}</text>',
    ]
    parts += [f'<text x="{place(x, 0)[0]}" y="{bottom + 16}" text-anchor="middle">{x:,}</text>' for x in xs]
    for value in ys:
        y = place(0, value)[1]
        parts.append(f'<path d="M{left} {y}H{right}" stroke="{GREY}" opacity="0.3"/>')
        parts.append(f'<text x="{left - 6}" y="{y + 4}" text-anchor="end">{value:,}</text>')
    for line in lines:
        places = [place(*point) for point in line.points]
        points = " ".join(f"{x},{y}" for x, y in places)
        parts.append(f'<polyline points="{points}" fill="none" stroke="{line.colour}" stroke-width="2"/>')
        parts += [f'<circle cx="{x}" cy="{y}" r="3" fill="{line.colour}"/>' for x, y in places]
        parts.append(f'<text x="{places[-1][0] + 8}" y="{places[-1][1] - 4}" fill="{line.colour}">{line.title}</text>')
    return "\n".join([*parts, "</svg>\n"])
