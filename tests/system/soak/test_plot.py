"""The plot is small enough for the manual."""

import random
from xml.etree import ElementTree

import pytest
from tests.system.soak.plot import NODES, PANELS, draw


@pytest.mark.parametrize("minutes", [1 / 3, 90, 1_440])
def test_the_plot_of_any_run_is_an_svg_of_under_60_kb(minutes):
    count, dice = round(minutes * 3), random.Random(1)
    names = ["p99_ms", *(f"{column}_{node}" for column in PANELS for node in NODES)]
    columns = {name: [dice.uniform(1, 100) for _ in range(count)] for name in names}
    columns["minutes"] = [(number + 1) / 3 for number in range(count)]
    svg = draw(columns, [f"fault {number % 4}" for number in range(count)])
    assert ElementTree.fromstring(svg).tag.endswith("svg")
    assert len(svg.encode()) < 60_000
