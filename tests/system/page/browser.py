"""The tools that the page's tests and scripts need, and the way to run them."""

import json
import sys
from pathlib import Path

from tests.support import commands
from tests.support.product import ROOT
from tests.support.tools import NODE, Debian, Npm, variables_for

HERE = Path(__file__).resolve().parent
BROWSER = NODE, Debian("chromium", "npm"), Npm("playwright-core@1.66.1", "axe-core@4.14.2")


def run_node(*words: object, program: Path, folder: Path) -> None:
    """Runs Node.js. The clusters that it asks for run `program`, and keep their data and logs in `folder`."""
    nodes = [sys.executable, "-m", "tests.system.page.nodes", str(program), str(folder)]
    variables = variables_for(BROWSER) | {"LOCKSTEAD_TEST_NODES": json.dumps(nodes)}
    commands.run("node", *words, cwd=ROOT, env=variables)
