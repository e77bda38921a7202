"""Measures the time to the web page's first screen, also with a crowded lock or many jobs, and what it does to renewals.

It needs Node.js and Chromium, which `pytest --install tests/system/page` installs.
"""

import argparse
from pathlib import Path

from tests.bench.common import positive
from tests.system.page.browser import HERE, run_node


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--locks", type=positive, default=100_000, metavar="N", help="[default: %(default)s]")


def run(options: argparse.Namespace, work: Path) -> None:
    run_node(HERE / "bench.mjs", options.locks, program=options.program, folder=work)
    run_node(HERE / "bench-jobs.mjs", program=options.program, folder=work)
