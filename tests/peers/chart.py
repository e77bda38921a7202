"""A table of rates in SVG, with a bar in each cell."""

from typing import NamedTuple

GREY = "#768390"


class Row(NamedTuple):
    title: str
    colour: str
    cells: list[tuple[float, str] | None]  # the rate and its text, if it was measured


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
