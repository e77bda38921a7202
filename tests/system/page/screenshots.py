"""Takes pictures of every view of the web page: light, dark, and on a phone."""

import argparse
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.expect import Unexpected
from tests.support.product import TARGET, Product
from tests.support.tools import Missing
from tests.system.page.browser import HERE, run_node


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m tests.system.page.screenshots", description=__doc__)
    parser.add_argument("folder", type=Path, nargs="?", default=TARGET / "screenshots", help="[default: %(default)s]")
    parser.add_argument("--program", type=Path, metavar="FILE", help="use this program, instead of building one")
    options = parser.parse_args()
    program = Product(options.program).program
    with TemporaryDirectory(prefix="lockstead-page-") as work:
        try:
            run_node(HERE / "screenshots.mjs", options.folder.absolute(), program=program, folder=Path(work))
        except (Missing, Unexpected) as error:
            sys.exit(f"screenshots: {error}")


if __name__ == "__main__":
    main()
