"""The clients, the tools that each needs, and the command that starts its driver."""

import os
import shutil
import subprocess
import sys

from tests.support import java_driver
from tests.support.product import ROOT, under_test
from tests.support.tools import GO, JAVA, NODE, PHP, RUBY, Debian, Tool, install, variables_for

LANGUAGES = "go", "java", "node", "php", "python", "asyncio", "ruby", "rust"
CLIENTS = *LANGUAGES, "cli"
DRIVER_FILES = "*/conformance.*", "go/conformance/*", "java/src/test/java/lockstead/ConformanceDriver.java"


class DriverTools(Tool):
    """The tools of a driver. Only its build needs their variables, so the environment stays as it is while cases run."""

    def __init__(self, *tools):
        self.tools = tools

    def install(self):
        install(self.tools)

    def provide(self):
        variables_for(self.tools)
        return {}


TOOLS = dict.fromkeys(CLIENTS, DriverTools()) | {
    "go": DriverTools(GO, Debian("cc=gcc")),
    "java": DriverTools(JAVA),
    "node": DriverTools(NODE),
    "php": DriverTools(PHP),
    "ruby": DriverTools(RUBY),
}


def command_of(language, binary, folder, go_options=()):
    """The command of a driver. Go's and Java's are built in the folder first."""
    clients = clients_with_drivers(folder)
    variables = os.environ | variables_for(TOOLS[language].tools)
    # Without `site`, and with cached bytecode whatever the environment says, a start takes half the time.
    python = sys.executable, "-S", "-E", "-X", f"pycache_prefix={folder / 'bytecode'}"
    match language:
        case "go":
            driver = folder / "go-driver"
            build = ["go", "build", *go_options, "-o", driver, "./conformance"]
            subprocess.run(build, cwd=clients / "go", env=variables, check=True)
            return [driver]
        case "java":
            return java_driver.build(clients / "java", binary, folder)
        case "node":
            return ["node", clients / "node" / "conformance.mjs"]
        case "php":
            return ["php", clients / "php" / "conformance.php"]
        case "python":
            return [*python, clients / "python" / "conformance.py"]
        case "asyncio":  # Python has two clients.
            return [*python, clients / "python" / "conformance.py", "--async"]
        case "ruby":  # RubyGems would be half of each start.
            return ["ruby", "--disable-gems", clients / "ruby" / "conformance.rb"]
        case "rust":
            return [under_test().rust_driver]
        case "cli":
            return [binary]


def clients_with_drivers(folder):
    """The clients under test. Those of a release get today's drivers, because today's cases may need new operations."""
    todays = ROOT / "crates/clients"
    if under_test().clients == todays:
        return todays
    copy = folder / "clients"
    if not copy.exists():
        shutil.copytree(under_test().clients, copy)
        for pattern in DRIVER_FILES:
            for file in todays.glob(pattern):
                shutil.copy(file, copy / file.relative_to(todays))
    return copy
