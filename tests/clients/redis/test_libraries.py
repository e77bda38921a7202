"""Our cases for the lock libraries of Node.js, PHP and Go. They are written in those languages."""

from pathlib import Path

import pytest

from tests.clients.redis.libraries import HERE, LARAVEL, REDLOCK
from tests.clients.redis.nodes import Nodes, failovers_on_request
from tests.support.commands import run
from tests.support.tools import GO, NODE, PHP, Debian


@pytest.mark.needs(NODE, REDLOCK)
def test_redlock_passes_its_cases(program: Path, tmp_path: Path) -> None:
    options = "--test", "--test-reporter=spec", "--test-timeout=300000"
    with Nodes(program, tmp_path, default_ttl="10m") as nodes:
        run("node", *options, HERE / "redlock.test.mjs", env=nodes.variables)


@pytest.mark.needs(PHP, Debian("phpunit"), LARAVEL)
def test_laravel_passes_its_cases(program: Path, tmp_path: Path) -> None:
    with Nodes(program, tmp_path, default_ttl="10m") as nodes:
        run("phpunit", "--do-not-cache-result", HERE / "LaravelTest.php", env=nodes.variables)


@pytest.mark.full
@pytest.mark.needs(GO)
def test_redsync_and_redislock_pass_their_cases(program: Path, tmp_path: Path) -> None:
    # The linter leaves this out, because it would have to fetch and compile the libraries.
    run("go", "vet", ".", cwd=HERE / "go")
    run("go", "test", "-c", "-o", tmp_path / "cases", ".", cwd=HERE / "go")
    with Nodes(program, tmp_path) as nodes, failovers_on_request(nodes) as variables:
        run(tmp_path / "cases", "-test.v", "-test.timeout=5m", env=variables)
