#!/usr/bin/env python3
"""Runs each example of the documentation twice in a row, as two hosts would, against a node of its own.

    tests/examples/run.py                   all but those for Redis libraries
    tests/examples/run.py README.md docs    those in these files and folders
    tests/examples/run.py --redis           those for Redis libraries

The tutorial runs once, from top to bottom, against three nodes.

Run it by .ci/examples and .ci/redis, which install what it needs. Python's packages are those of the `python3` on the
PATH, and those for Node.js are in NODE_PATH. The exit code is 1 if any example fails.
"""

import argparse
import json
import os
import sys
import tempfile
import textwrap
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.system.examples import hosts
from tests.system.examples import sources
from tests.system.examples import suites
from tests.system.examples import tutorial
from tests.system.examples.blocks import ROOT, TUTORIAL, Example, all_examples
from tests.support.driver import CLIENTS, PROGRAM
from tests.support.expect import Unexpected

# An example mostly waits, for its node to start and for its job.
AT_ONCE = 4


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("paths", nargs="*", type=Path, metavar="PATH", default=[ROOT])
    parser.add_argument("--redis", action="store_true", help="only the examples for Redis libraries")
    parser.add_argument("--bin", type=Path, default=PROGRAM, help="the program [default: %(default)s]")
    parser.add_argument("--cargo-messages", type=Path, metavar="FILE", help="for Rust: the JSON output of a build")
    parser.add_argument("--verbose", action="store_true", help="also print the examples that pass")
    args = parser.parse_args()
    examples = [
        example
        for example in all_examples()
        if hosts.needs_redis(example) == args.redis
        and any(example.path.is_relative_to(path.resolve()) for path in args.paths)
    ]
    if not examples:
        parser.error("no example was found")

    with ThreadPoolExecutor(AT_ONCE) as pool:
        passed = sum(pool.map(partial(passes, args), examples))
    print(f"examples: {passed} passed, {len(examples) - passed} failed")
    return passed < len(examples)


def passes(args: argparse.Namespace, example: Example) -> bool:
    began = time.monotonic()
    try:
        if example.path == TUTORIAL:
            tutorial.check(example, args.bin.resolve())
        else:
            with tempfile.TemporaryDirectory(prefix="lockstead-app-") as temporary:
                check = suites.check if suites.is_suite(example) else hosts.check
                check(example, args.bin.resolve(), partial(prepare, args, Path(temporary)))
    except (Unexpected, OSError) as error:
        print(f"FAILED  {example}: {textwrap.indent(str(error), '        ').strip()}\n", end="", flush=True)
        return False
    if args.verbose:
        print(f"{time.monotonic() - began:4.1f} s  {example}\n", end="", flush=True)
    return True


def prepare(args: argparse.Namespace, parent: Path, example: Example) -> sources.Program:
    """Writes an application that has the client of the working tree, where its package manager would put it."""
    app = Path(tempfile.mkdtemp(dir=parent))
    program = (suites.write if suites.is_suite(example) else sources.write)(example, app)
    match example.language:
        case "go":
            module = f"module app\ngo 1.24\nrequire lockstead v0.0.0\nreplace lockstead => {CLIENTS / 'go'}\n"
            (app / "go.mod").write_text(module)
        case "js":
            (app / "node_modules").mkdir()
            (app / "node_modules/lockstead").symlink_to(CLIENTS / "node")
            # `import` doesn't look in NODE_PATH.
            for package in Path(os.environ["NODE_PATH"]).iterdir() if "NODE_PATH" in os.environ else []:
                (app / "node_modules" / package.name).symlink_to(package)
        case "php":
            (app / "vendor").mkdir()
            (app / "vendor/autoload.php").symlink_to(CLIENTS / "php/autoload.php")
        case "python":
            program.environment["PYTHONPATH"] = str(CLIENTS / "python")
        case "ruby":
            program.environment["RUBYLIB"] = str(CLIENTS / "ruby/lib")
        case "rust":
            program.build += options_for_rustc(args.cargo_messages, "lockstead_client")
            if "serde_json" in example.code:
                program.build += options_for_rustc(args.cargo_messages, "serde_json")
            # Outside the repository, rustup might choose another compiler than the one that built the client.
            (app / "rust-toolchain.toml").symlink_to(ROOT / "rust-toolchain.toml")
        case "sh":
            (app / "lockstead").symlink_to(args.bin.resolve())
    return program


def options_for_rustc(cargo_messages: Path | None, library: str) -> list[str]:
    """Those that link a library that cargo has built already."""
    for line in cargo_messages.read_text().splitlines() if cargo_messages else []:
        for file in map(Path, json.loads(line).get("filenames", [])):
            if file.match(f"lib{library}*.rlib"):
                # Cargo names a copy above `deps` if the library itself was asked for.
                dependencies = file.parent if file.parent.name == "deps" else file.parent / "deps"
                return ["--extern", f"{library}={file}", "-L", f"dependency={dependencies}"]
    raise Unexpected(f"expected: --cargo-messages with the output of a build of {library}")


if __name__ == "__main__":
    sys.exit(main())
