"""The plot is small enough for the manual."""

import random
from xml.etree import ElementTree

import pytest

from tests.system.soak.samples import COLUMNS, MATPLOTLIB, Samples

pytestmark = [pytest.mark.full, pytest.mark.needs(MATPLOTLIB)]


@pytest.mark.parametrize("minutes", [1 / 3, 90, 1_440], ids=["one_window", "90_minutes", "a_day"])
def test_the_plot_of_any_run_is_an_svg_of_under_60_kb(minutes, tmp_path):
    count, dice = round(minutes * 3), random.Random(1)
    names = ["p99_ms", *(f"{column}_{node}" for column, _ in COLUMNS.values() for node in (1, 2, 3))]
    samples = Samples(tmp_path / "samples.csv")
    for number in range(count):
        values = {name: dice.uniform(1, 100) for name in names}
        samples.add(f"fault {number % 4}", {"minutes": (number + 1) / 3, **values})
    svg = samples.plot()
    assert ElementTree.fromstring(svg).tag.endswith("svg")
    assert len(svg.encode()) < 60_000
