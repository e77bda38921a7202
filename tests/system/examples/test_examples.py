"""The examples of the manual, as printed. Those for Redis libraries are in tests/clients/redis."""

import tempfile
from collections.abc import Iterable
from functools import partial
from pathlib import Path

import pytest

from tests.support.examples import hosts, sources
from tests.support.examples.blocks import TUTORIAL, Example, all_examples, by_name, examples_of
from tests.support.product import under_test
from tests.support.tools import GO, NODE, NODE_PACKAGES, PHP, PYTHON_PACKAGES, RUBY, Debian
from tests.system.examples import suites, tutorial

SHELL_TOOLS = Debian("curl", "jq", "sqlite3")
TOOLS = {
    "go": [GO],
    "js": [NODE, NODE_PACKAGES],
    "php": [PHP, Debian("phpunit")],
    "python": [PYTHON_PACKAGES],
    "ruby": [RUBY],
    "rust": [],
    "sh": [SHELL_TOOLS],
}
EXAMPLES = [
    example for example in all_examples() if not example.path.match(TUTORIAL) and not hosts.needs_redis(example)
]


def for_each(examples: Iterable[Example]) -> pytest.MarkDecorator:
    cases = [
        pytest.param(example, id=name, marks=pytest.mark.needs(*TOOLS[example.language]))
        for name, example in by_name(examples).items()
    ]
    return pytest.mark.parametrize("example", cases)


@for_each(example for example in EXAMPLES if not suites.is_suite(example))
def test_an_example_works_on_two_hosts_in_turn(example: Example, program: Path, tmp_path: Path) -> None:
    print(f"The example is at {example}")
    hosts.check(example, program, partial(prepare, tmp_path))


@for_each(example for example in EXAMPLES if suites.is_suite(example))
def test_a_printed_suite_passes_on_a_cluster_of_its_own(example: Example, program: Path, tmp_path: Path) -> None:
    print(f"The example is at {example}")
    suites.check(example, program, partial(prepare, tmp_path))


@pytest.mark.needs(SHELL_TOOLS)
def test_the_tutorial_prints_what_its_page_shows(program: Path) -> None:
    [page] = examples_of(under_test().tree / TUTORIAL)
    tutorial.check(page, program)


def prepare(parent: Path, example: Example) -> sources.Program:
    """Writes an application that has the client under test, where its package manager would put it."""
    clients = under_test().clients
    app = Path(tempfile.mkdtemp(dir=parent))
    program = (suites.write if suites.is_suite(example) else sources.write)(example, app)
    match example.language:
        case "go":
            name = under_test().go_module
            module = f"module app\ngo 1.27\nrequire {name} v0.0.0\nreplace {name} => {clients / 'go'}\n"
            (app / "go.mod").write_text(module)
        case "js":
            (app / "node_modules").mkdir()
            (app / "node_modules/lockstead").symlink_to(clients / "node")
            # `import` doesn't look in NODE_PATH.
            for package in NODE_PACKAGES.modules.iterdir():
                (app / "node_modules" / package.name).symlink_to(package)
        case "php":
            (app / "vendor").mkdir()
            (app / "vendor/autoload.php").symlink_to(clients / "php/autoload.php")
        case "python":
            program.environment["PYTHONPATH"] = str(clients / "python")
        case "ruby":
            program.environment["RUBYLIB"] = str(clients / "ruby/lib")
        case "rust":
            program.build += under_test().options_for_rustc("lockstead_client")
            if "serde_json" in example.code:
                program.build += under_test().options_for_rustc("serde_json")
            # Outside the repository, rustup might choose another compiler than the one that built the client.
            (app / "rust-toolchain.toml").symlink_to(under_test().tree / "rust-toolchain.toml")
        case "sh":
            (app / "lockstead").symlink_to(under_test().program)
    return program
