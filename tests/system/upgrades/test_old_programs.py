"""The programs of every release still run on this version's node, with its clients and with those of the last release.

The Rust programs are run by tests/rust/cli/releases.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.product import LAST_RELEASE, ROOT, under_test
from tests.support.tools import GO, JAVA, NODE, PHP, PYTHON_PACKAGES, RUBY


def for_each_release(name: str) -> pytest.MarkDecorator:
    """Runs a test with each release's file of this name as its `source`."""
    sources = sorted(ROOT.glob(f"tests/releases/*/{name}"))
    assert sources, f"no release has a {name}"
    return pytest.mark.parametrize("source", sources, ids=lambda source: source.parent.name)


@pytest.fixture(scope="module", params=["new_clients", "old_clients"])
def clients(request: pytest.FixtureRequest) -> Path:
    if request.param == "new_clients":
        return under_test().clients
    # This takes only the release's sources. `needs(LAST_RELEASE)` would wait for its build too.
    if LAST_RELEASE.clients == under_test().clients:
        pytest.skip("with --last-release, these are the same as the new clients")
    return LAST_RELEASE.clients


@pytest.fixture(scope="module")
def env(clients: Path, program: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, object]]:
    """Each set of clients gets a new node, because a program can run only once on a cluster."""
    with Cluster(1, program, tmp_path_factory.mktemp("old-programs") / "cluster") as cluster:
        yield {"LOCKSTEAD_ENDPOINTS": cluster.endpoints}


@pytest.fixture(scope="module")
def jars(clients: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the jar as users get it, and the libraries that its adapters need."""
    folder = tmp_path_factory.mktemp("jars")
    project = shutil.copytree(clients / "java", folder / "project", ignore=shutil.ignore_patterns("target"))
    skips = "-Dmaven.test.skip", "-Dmaven.javadoc.skip", "-Dmaven.source.skip"
    goals = "package", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
    libraries = "-DincludeScope=compile", "-DexcludeArtifactIds=jackson-core,httpcore5", f"-DoutputDirectory={folder}"
    run("mvn", "--batch-mode", "--quiet", *skips, *goals, *libraries, cwd=project)
    shutil.copy(next(project.glob("target/lockstead-*.jar")), folder)
    return folder


@pytest.fixture
def folder(source: Path, tmp_path: Path) -> Path:
    """A user's project, with a copy of the program."""
    shutil.copy(source, tmp_path)
    return tmp_path


@pytest.mark.needs(GO)
@for_each_release("program.go")
def test_a_go_program_still_runs(clients, folder, env):
    shutil.copy(clients / "go/go.mod", folder)
    dependency = "-require=lockstead@v0.0.0", f"-replace=lockstead={clients / 'go'}"
    run("go", "mod", "edit", "-module=program", *dependency, cwd=folder)
    run("go", "run", "program.go", cwd=folder, env=env)


@pytest.mark.needs(JAVA)
@for_each_release("program.java")
def test_a_java_program_still_runs(jars, folder, env):
    run("java", "-XX:TieredStopAtLevel=1", "--class-path", jars / "*", "program.java", cwd=folder, env=env)


@pytest.mark.needs(NODE)
@for_each_release("program.mjs")
def test_a_node_program_still_runs(clients, folder, env):
    shutil.copytree(clients / "node", folder / "node_modules/lockstead", symlinks=True)
    run("node", "program.mjs", cwd=folder, env=env)


@pytest.mark.needs(PHP)
@for_each_release("program.php")
def test_a_php_program_still_runs(clients, folder, env):
    run("php", "-d", f"include_path={clients / 'php'}", "program.php", cwd=folder, env=env)


@pytest.mark.needs(PYTHON_PACKAGES)
@for_each_release("program.py")
def test_a_python_program_still_runs(clients, folder, env):
    run("python3", "-B", "program.py", cwd=folder, env=env | {"PYTHONPATH": clients / "python"})


@pytest.mark.needs(RUBY)
@for_each_release("program.rb")
def test_a_ruby_program_still_runs(clients, folder, env):
    run("ruby", "-I", clients / "ruby/lib", "program.rb", cwd=folder, env=env)
