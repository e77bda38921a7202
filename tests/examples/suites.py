"""The examples that are test suites. Each runs once, by its language's test runner, and starts its own cluster."""

import os
import re
import tempfile
from pathlib import Path

import hosts
from blocks import Example
from expect import eventually
from sources import Program

# The file, the command that runs it, and what that prints if one test has passed.
RUNNERS = {
    "go": ("loss_test.go", "go test -count=1 -v", "--- PASS"),
    "js": ("loss.test.mjs", "node --test --test-reporter=tap", "# pass 1"),
    "php": ("LossTest.php", "phpunit LossTest.php", r"OK \(1 test"),
    "python": ("test_loss.py", "python3 -B -m pytest -p pytest_lockstead", "1 passed"),
    "ruby": ("loss_test.rb", "ruby loss_test.rb", "1 runs, 1 assertions"),
    "rust": ("loss.rs", "./loss", "1 passed"),
}


def is_suite(example: Example) -> bool:
    return example.path.name == "test-suites.md"


def write(example: Example, folder: Path) -> Program:
    file, command, _ = RUNNERS[example.language]
    (folder / file).write_text(example.code)
    build = ["rustc", "--edition", "2024", "--deny", "warnings", "--test", file] if example.language == "rust" else []
    return Program(folder, command.split(), build)


def check(example: Example, lockstead: Path, prepare: hosts.Prepare) -> None:
    """Raises `Unexpected` if the suite fails, or leaves its cluster behind."""
    program = prepare(example)
    with tempfile.TemporaryDirectory(prefix="lockstead-suite-") as temporary:
        folder = Path(temporary)
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("LOCKSTEAD_")}
        program.environment = inherited | program.environment
        program.environment |= {"PATH": f"{lockstead.parent}:{os.environ['PATH']}", "TMPDIR": temporary}
        hosts.build(program)
        with hosts.started(program, "only", folder / "outputs") as host:
            host.until("exit code 0", lambda: host.process.poll() == 0)
            host.expect(re.search(RUNNERS[example.language][2], host.stdout), "one test passes")
        # dev deletes the data when its nodes have ended.
        eventually("the cluster is gone", lambda: not any(folder.glob("lockstead-dev-*")))
