"""The product under test: the working tree, or with `pytest --last-release` the last release.

Tests reach programs, clients, the manual and deployment files only through `under_test()`, so that each can run against either.
"""

import importlib.util
import json
import os
import shutil
import subprocess
import sys
from functools import cached_property
from pathlib import Path

from tests.support.cache import cached, exclusively
from tests.support.expect import Unexpected
from tests.support.tools import Missing, Tool

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
LAST_RELEASE_COMMIT = "63f801337d0183822f6a0c8a15fa1f9e2cc0da3b"
LAST_RELEASE_FILES = ROOT / "tests/releases" / LAST_RELEASE_COMMIT[:8]
RUST_DRIVER = "crates/lockstead-client/examples/conformance.rs"


class Product:
    """The working tree. It is built on first use, in the same way as for `cargo test`, so that nothing is built twice."""

    def __init__(self, program: Path | None = None) -> None:
        # A program that the caller has built. The other programs lie beside it, as cargo leaves them.
        self.given_program = program.absolute() if program else None

    @property
    def tree(self) -> Path:
        return ROOT

    @property
    def clients(self) -> Path:
        return self.tree / "crates/clients"

    @property
    def go_module(self) -> str:
        """The path by which the manual imports the Go client: `lockstead`, until deploy/set-address has run."""
        return (self.clients / "go/go.mod").read_text().split()[1]

    @cached_property
    def built_files(self) -> list[Path]:
        """Programs and libraries."""
        return cargo(self.tree, "test", "--workspace", "--no-run")

    @cached_property
    def program(self) -> Path:
        return self.given_program or next(file for file in self.built_files if file.name == "lockstead")

    @property
    def chaos(self) -> Path:
        return self.program.with_name("lockstead-chaos")

    @property
    def rust_driver(self) -> Path:
        return self.program.parent / "examples/conformance"

    def options_for_rustc(self, library: str) -> list[str]:
        """The options that link a library that cargo has built already."""
        folders = {file.parent for file in self.built_files if file.name.startswith("lib")}
        for file in self.built_files:
            if file.match(f"lib{library}*.rlib"):
                return ["--extern", f"{library}={file}", *(f"-Ldependency={folder}" for folder in sorted(folders))]
        raise Unexpected(f"expected: cargo has built {library}")


class LastRelease(Product, Tool):
    """The last release, from git's history. A test that runs it beside the working tree names it as a tool."""

    @cached_property
    def tree(self) -> Path:
        return cached(f"release-{LAST_RELEASE_COMMIT[:8]}", LAST_RELEASE_COMMIT, unpack_last_release)

    @cached_property
    def built_files(self) -> list[Path]:
        return self.build("--bin=lockstead")

    @cached_property
    def chaos(self) -> Path:
        self.build("--bin=lockstead-chaos")
        return self.tree / "target/debug/lockstead-chaos"

    @cached_property
    def rust_driver(self) -> Path:
        """Today's driver on the release's client, because today's cases may need operations that are new."""
        with exclusively("rust-driver"):
            if (self.tree / RUST_DRIVER).read_bytes() != (ROOT / RUST_DRIVER).read_bytes():
                shutil.copyfile(ROOT / RUST_DRIVER, self.tree / RUST_DRIVER)
            self.build("--example=conformance")
        return self.tree / "target/debug/examples/conformance"

    def build(self, target: str) -> list[Path]:
        """Without optimisation, because the build takes much longer than a test."""
        settings = "incremental=false", "debug=false", "opt-level=0", 'package."*".opt-level=0'
        options = [f"--config=profile.dev.{setting}" for setting in settings]
        return cargo(self.tree, "build", "--workspace", target, "--target-dir=target", *options)

    def provide(self) -> dict[str, str]:
        assert self.program.exists()
        return {}


LAST_RELEASE = LastRelease()
_under_test: Product | None = None


def under_test() -> Product:
    assert _under_test, "the product is not chosen yet: a conftest.py is imported before pytest has read its options"
    return _under_test


def choose(product: Product) -> None:
    """Makes this the product under test. From now on, `import lockstead` gives its client for Python."""
    global _under_test
    _under_test = product
    for name in [name for name in sys.modules if name.partition(".")[0] == "lockstead"]:
        del sys.modules[name]
    spec = importlib.util.spec_from_file_location("lockstead", product.clients / "python/lockstead/__init__.py")
    sys.modules["lockstead"] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sys.modules["lockstead"])


def unpack_last_release(folder: Path) -> None:
    archive = subprocess.run(["git", "archive", LAST_RELEASE_COMMIT], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode != 0:
        cause = archive.stderr.decode().strip()
        raise Missing(f"git can't give the last release ({cause}). In a shallow clone, run: git fetch --unshallow")
    subprocess.run(["tar", "--extract", "--directory", folder], input=archive.stdout, check=True)


def cargo(tree: Path, *words: str) -> list[Path]:
    """Runs a build, and returns its files."""
    command = ["cargo", *words, "--locked", "--quiet", "--message-format=json-render-diagnostics"]
    messages = subprocess.check_output(command, cwd=tree, text=True)
    return [Path(file) for line in messages.splitlines() for file in json.loads(line).get("filenames", [])]
