"""Java's lock libraries: our cases in the folder `java`, and the manual's examples."""

import os
import re
from pathlib import Path

import pytest

from tests.clients.redis.libraries import HERE, Jars
from tests.clients.redis.nodes import Nodes, failovers_on_request
from tests.support.balancers import BALANCERS, Balancer
from tests.support.commands import run
from tests.support.examples.blocks import BLOCK, Example, by_name
from tests.support.namespaces import private_network
from tests.support.product import under_test
from tests.support.tools import AS_ROOT, JAVA

pytestmark = [pytest.mark.full, pytest.mark.needs(JAVA)]

SOURCES = HERE / "java"
NEWEST = Jars("newest")
LIBRARIES = [
    pytest.param(file, id=file.stem.removesuffix("Test"), marks=pytest.mark.needs(NEWEST))
    for file in sorted(SOURCES.glob("*Test.java"))
]
REDISSON_3 = pytest.param(SOURCES / "RedissonTest.java", id="Redisson-3", marks=pytest.mark.needs(Jars("redisson-3")))
PORT_IN_MANUAL = 6380
IMPORT = re.compile(r"^import .*\n", re.MULTILINE)
# `bill` is the user's function.
EXAMPLE_CLASS = """
class Example {
    static void bill() { System.out.println("did bill"); }

    public static void main(String[] arguments) throws Exception {
STATEMENTS
    }
}
"""


def printed_examples() -> list[Example]:
    """The one for Spring Boot is a class. The others are imports and statements."""
    tree = under_test().tree
    return [
        Example(page, block.string.count("\n", 0, block.start(3)) + 1, "java", block[3])
        for page in [tree / "README.md", *sorted(tree.glob("docs/**/*.md"))]
        for block in BLOCK.finditer(page.read_text())
        if block[2] == "java" and page.name != "test-suites.md"
    ]


EXAMPLES = by_name(example for example in printed_examples() if "@Configuration" not in example.code)


def build(folder: Path, *files: Path) -> list[str]:
    """Compiles files with the test's `Jars`. Returns the command that runs a class, without its name."""
    classes = folder / "classes"
    # The two warnings that are turned off are about the libraries' own files.
    run(
        "javac", "-Xlint:all,-classfile,-path", "-Werror", "-proc:none", "-d", classes, "--source-path", SOURCES, *files
    )
    # Netty gets a machine ID, because it warns if it finds no network card.
    properties = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dio.netty.machineId=02:00:00:00:00:01"
    return ["java", "-XX:TieredStopAtLevel=1", *properties, "--class-path", f"{classes}:{os.environ['CLASSPATH']}"]


def build_cases(folder: Path, cases: Path, *other_files: Path) -> list[str]:
    """Returns the command that runs a file's cases with JUnit."""
    java = build(folder, cases, *other_files)
    options = "--disable-banner", "--disable-ansi-colors", "--fail-if-no-tests", "--select-class", cases.stem
    return [*java, "org.junit.platform.console.ConsoleLauncher", "execute", *options]


@pytest.mark.parametrize("cases", [*LIBRARIES, REDISSON_3])
def test_a_library_passes_its_cases(cases: Path, program: Path, tmp_path: Path) -> None:
    junit = build_cases(tmp_path, cases)
    with Nodes(program, tmp_path) as nodes, failovers_on_request(nodes) as variables:
        run(*junit, env=variables)


@pytest.mark.needs(Jars("redisson-3.50"), BALANCERS)
def test_redisson_works_through_haproxy_with_connections_to_all_nodes(program: Path, tmp_path: Path) -> None:
    """No node is killed: Redisson repeats the commands of a connection that breaks, which can jam its lock on any server."""
    junit = build_cases(tmp_path, SOURCES / "RedissonTest.java")
    with Nodes(program, tmp_path) as nodes, Balancer("haproxy", nodes, tmp_path / "haproxy") as balancer:
        variables = nodes.variables | {"REDIS_PORT": balancer.redis_address[1]}
        run(*junit, "--exclude-methodname", ".*WhileTheLeaderIsKilled", env=variables)


@pytest.mark.needs(AS_ROOT, NEWEST)
@pytest.mark.parametrize("example", list(EXAMPLES.values()), ids=list(EXAMPLES))
def test_an_example_does_its_work_and_prints_nothing_else(
    example: Example, program: Path, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    imports = "".join(IMPORT.findall(example.code))
    source = tmp_path / "Example.java"
    source.write_text(imports + EXAMPLE_CLASS.replace("STATEMENTS", IMPORT.sub("", example.code)))
    java = build(tmp_path, source)
    with private_network(), Nodes(program, tmp_path, PORT_IN_MANUAL) as nodes:
        # Only the output from here on is the example's.
        capfd.readouterr()
        run(*java, "Example", env=nodes.variables)
        assert capfd.readouterr() == ("did bill\n", ""), f"the example is at {example}"


@pytest.mark.needs(AS_ROOT, Jars("boot"))
def test_the_example_for_spring_boot_moves_only_the_locks(program: Path, tmp_path: Path) -> None:
    [example] = [example for example in printed_examples() if "@Configuration" in example.code]
    source = tmp_path / "Locks.java"
    source.write_text(example.code)
    junit = build_cases(tmp_path, SOURCES / "boot/BootTest.java", source)
    with private_network(), Nodes(program, tmp_path, PORT_IN_MANUAL) as nodes:
        run(*junit, env=nodes.variables)
