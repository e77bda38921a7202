"""deploy/release chooses the system's compiler, and says what it lacks before it compiles.

The tests build a tiny program in place of the product, so each takes seconds.
"""

import os
import platform
import re
import shutil

import pytest

from tests.deploy.packages.support import ARCH, attempt, run
from tests.support.packaging import IMAGE_TOOLS
from tests.support.product import ROOT
from tests.support.tools import AS_ROOT, PYTHON_PACKAGES

pytestmark = [pytest.mark.full, pytest.mark.needs(AS_ROOT, *IMAGE_TOOLS, PYTHON_PACKAGES)]

RUST_TARGET = f"{platform.machine()}-unknown-linux-gnu"
UNDERSCORED = RUST_TARGET.replace("-", "_")
VERSION = "1.2.3"
# The notices look for the source of Lua, so it is a dependency here too.
MANIFEST = f"""
[workspace.package]
version = "{VERSION}"

[package]
name = "lockstead"
version.workspace = true
edition = "2024"
license = "Apache-2.0"

[profile.dist]
inherits = "release"

[build-dependencies]
cc = "*"
lua-src = "*"
"""
TINY_PROGRAM = {
    "Cargo.toml": MANIFEST,
    "build.rs": 'fn main() { cc::Build::new().file("part.c").compile("part"); }',
    "part.c": "void part(void) {}",
    "src/main.rs": f'fn main() {{ println!("lockstead {VERSION}"); }}',
    "deploy/compose.yaml": f"image: ${{LOCKSTEAD_IMAGE:-localhost/lockstead:{VERSION}}}",
}
# It links the build scripts, which are no part of the program, and refuses all C.
OTHER_COMPILER = """
case "$* " in
-print-file-name=*) echo "$0" ;;
*".c "*) echo "the other compiler was given C" >&2 && exit 1 ;;
*) exec /usr/bin/gcc "$@" ;;
esac
"""


class Tree:
    """The real scripts around the tiny program, and a folder of stand-ins at the front of the PATH."""

    def __init__(self, folder):
        self.root = folder / "tree"
        self.out = folder / "out"
        self.target = folder / "target"
        self.stand_ins = folder / "bin"
        self.stand_ins.mkdir()
        shutil.copytree(ROOT / "deploy", self.root / "deploy")
        for name in "Cargo.lock", "CHANGELOG.md", "LICENSE", "rust-toolchain.toml":
            shutil.copy(ROOT / name, self.root)
        (self.root / "src").mkdir()
        for name, text in TINY_PROGRAM.items():
            (self.root / name).write_text(text)
        # This drops the unused crates from the lock file, and keeps the versions of the others.
        run("cargo", "fetch", cwd=self.root)

    def replace(self, tool, script):
        path = self.stand_ins / tool
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)
        return str(path)

    def replace_calls(self, tool, pattern, script):
        """Only the calls whose arguments match the pattern."""
        self.replace(tool, f'case "$*" in\n{pattern}) {script} ;;\n*) exec {shutil.which(tool)} "$@" ;;\nesac')

    def release(self, *words, **variables):
        variables |= {"PATH": f"{self.stand_ins}:{os.environ['PATH']}", "CARGO_TARGET_DIR": str(self.target)}
        return attempt(self.root / "deploy/release", "--out", self.out, *words, **variables)

    def refusal(self, *words):
        """The output of a run that must fail before it compiles."""
        self.replace_calls("cargo", "rustc*", "echo 'cargo compiles'; exit 1")
        ran = self.release(*words)
        assert "cargo compiles" not in ran.stdout
        assert ran.returncode == 1
        assert not any(self.out.glob("*"))
        return ran.stdout


@pytest.fixture
def tree(tmp_path):
    return Tree(tmp_path)


@pytest.mark.parametrize("flags", ["RUSTFLAGS", f"CARGO_TARGET_{UNDERSCORED.upper()}_RUSTFLAGS"])
def test_the_systems_compiler_builds_the_program_whatever_the_caller_has_chosen(tree, flags):
    tree.replace("cc", OTHER_COMPILER)
    other = tree.replace("gcc", OTHER_COMPILER)
    names = "CC", "HOST_CC", f"CC_{RUST_TARGET}", f"CC_{UNDERSCORED}", f"CARGO_TARGET_{UNDERSCORED.upper()}_LINKER"
    ran = tree.release("--no-pgo", "tarball", **dict.fromkeys(names, other), **{flags: f"-Clinker={other}"})
    assert ran.returncode == 0, ran.stdout

    folder = f"lockstead-{VERSION}-linux-{ARCH}"
    assert sorted(os.listdir(tree.out)) == ["SHA256SUMS", f"{folder}.tar.gz"]
    notices = run("tar", "-xzOf", tree.out / f"{folder}.tar.gz", f"{folder}/THIRD-PARTY-NOTICES")
    assert f"The GCC runtime library, gcc-{run('/usr/bin/gcc', '-dumpversion').strip()}=" in notices
    if ARCH == "amd64":
        built = tree.target / RUST_TARGET / "dist/lockstead"
        assert "Linker: LLD" in run("readelf", "--string-dump=.comment", built), "rustc has kept its default linker"


def test_all_that_the_notices_lack_is_named_before_the_compile(tree, tmp_path):
    for name in "bare", "naked":
        run("cargo", "new", "--lib", "--vcs=none", name, cwd=tmp_path)
        manifest = tmp_path / name / "Cargo.toml"
        manifest.write_text(manifest.read_text().replace("[package]", '[package]\nlicense = "MIT"'))
        run("cargo", "add", "--offline", "--path", tmp_path / name, cwd=tree.root)
    tree.replace("dpkg-query", "exit 1")
    tree.replace_calls("rustc", "'--print sysroot'", f"echo {tmp_path}")
    said = tree.refusal("--no-pgo", "tarball")
    assert "a libc.a from a package" in said
    assert "a libgcc.a from a package" in said
    assert "bare 0.1.0 has no licence file" in said
    assert "naked 0.1.0 has no licence file" in said
    assert "lacks the licences of Rust's standard library" in said


def test_all_steps_that_would_fail_are_named_before_the_compile(tree):
    tree.replace("cargo-about", "exit 2")
    (tree.root / "deploy/packaging/resolver.c").write_text("#include <missing.h>")
    tree.replace_calls("rustc", "-vV", f"{shutil.which('rustc')} -vV | sed 's/LLVM version: .*/LLVM version: 99.1/'")
    tree.replace("hatchling", "echo 'hatchling is too old'; exit 1")
    (tree.root / "deploy/compose.yaml").write_text("image: localhost/lockstead:0.0.1")
    said = tree.refusal("tarball", "deb", "wheel", "image")
    for cause in "cargo-about has the version", "missing.h", "LLVM 99", "too old", f"compose.yaml is not {VERSION}":
        assert cause in said
    failed = re.findall(rf"^  (.*) for {ARCH}$", said.partition("nothing was compiled")[2], re.MULTILINE)
    assert failed == ["the notices", "the link", "PGO", "the wheel", "the image"]


@pytest.mark.parametrize(
    ("tool", "calls", "cause"),
    [("dpkg-query", "*ca-certificates", "needs the package ca-certificates"), ("buildah", "*bud*", "is broken")],
)
def test_an_image_that_cannot_be_made_is_named_before_the_compile(tree, tool, calls, cause):
    tree.replace_calls(tool, calls, f"echo '{tool} is broken' >&2; exit 1")
    assert cause in tree.refusal("--no-pgo", "image")
