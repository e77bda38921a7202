"""The last release's programs still run on this version's node, with this version's clients and with their own."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.product import LAST_RELEASE, LAST_RELEASE_FILES, Product, under_test
from tests.support.tools import GO, JAVA, NODE, PHP, PYTHON_PACKAGES, RUBY


@pytest.fixture(params=["new_client", "old_client"])
def product(request: pytest.FixtureRequest) -> Product:
    """The version whose client the program gets."""
    if request.param == "new_client":
        return under_test()
    # Only Rust needs the release's build. With `needs(LAST_RELEASE)`, the other languages would wait for it too.
    if LAST_RELEASE.tree == under_test().tree:
        pytest.skip("with --last-release, this is the same as the new client")
    return LAST_RELEASE


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """A user's project, with a copy of the programs."""
    folder = tmp_path / "project"
    folder.mkdir()
    for source in LAST_RELEASE_FILES.glob("program.*"):
        shutil.copy(source, folder)
    return folder


@pytest.fixture
def env(program: Path, tmp_path: Path) -> Iterator[dict[str, object]]:
    """The variables that lead a program to a new node, and to the command line."""
    commands = tmp_path / "bin"
    commands.mkdir()
    (commands / "lockstead").symlink_to(program)
    with Cluster(1, program, tmp_path / "cluster") as cluster:
        yield {"LOCKSTEAD_ENDPOINTS": cluster.endpoints, "PATH": f"{commands}:{os.environ['PATH']}"}


@pytest.mark.needs(GO)
def test_the_go_program_still_runs(product, folder, env):
    shutil.copy(product.clients / "go/go.mod", folder)
    dependency = "-require=lockstead@v0.0.0", f"-replace=lockstead={product.clients / 'go'}"
    run("go", "mod", "edit", "-module=program", *dependency, cwd=folder)
    run("go", "run", "program.go", cwd=folder, env=env)


@pytest.mark.needs(JAVA)
def test_the_java_program_still_runs(product, folder, env):
    client = shutil.copytree(product.clients / "java", folder / "client", ignore=shutil.ignore_patterns("target"))
    skips = "-Dmaven.test.skip", "-Dmaven.javadoc.skip", "-Dmaven.source.skip"
    run("mvn", "--batch-mode", "--quiet", *skips, "package", cwd=client)
    [jar] = client.glob("target/lockstead-*.jar")
    run("java", "-XX:TieredStopAtLevel=1", "--class-path", jar, "program.java", cwd=folder, env=env)


@pytest.mark.needs(NODE)
def test_the_node_program_still_runs(product, folder, env):
    shutil.copytree(product.clients / "node", folder / "node_modules/lockstead", symlinks=True)
    run("node", "program.mjs", cwd=folder, env=env)


@pytest.mark.needs(PHP)
def test_the_php_program_still_runs(product, folder, env):
    (folder / "vendor").mkdir()
    (folder / "vendor/autoload.php").symlink_to(product.clients / "php/autoload.php")
    run("php", "program.php", cwd=folder, env=env)


@pytest.mark.needs(PYTHON_PACKAGES)
def test_the_python_program_still_runs(product, folder, env):
    run("python3", "-B", "program.py", cwd=folder, env=env | {"PYTHONPATH": product.clients / "python"})


@pytest.mark.needs(RUBY)
def test_the_ruby_program_still_runs(product, folder, env):
    run("ruby", "-I", product.clients / "ruby/lib", "program.rb", cwd=folder, env=env)


def test_the_rust_program_still_runs(product, folder, env):
    # Outside the repository, rustup might choose another compiler than the one that built the client.
    (folder / "rust-toolchain.toml").symlink_to(product.tree / "rust-toolchain.toml")
    run("rustc", "--edition", "2024", "program.rs", *product.options_for_rustc("lockstead_client"), cwd=folder)
    run(folder / "program", env=env)
