"""Python's lock libraries. Each runs its own tests."""

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.clients.redis.libraries import HERE, POTTERY, PYTHON_REDIS_LOCK, REDIS_PY, WithOwnTests
from tests.clients.redis.nodes import Nodes
from tests.support.commands import run
from tests.support.namespaces import private_network
from tests.support.ports import LOOPBACK
from tests.support.product import under_test
from tests.support.tools import AS_ROOT

DEFAULT_PORT = 6379
ASYNCIO = "-o", "asyncio_mode=auto", "-o", "asyncio_default_fixture_loop_scope=function"
POTTERY_TESTS = "-p", "pottery_fixtures", *ASYNCIO, "tests/test_redlock.py", "tests/test_aioredlock.py"


@pytest.fixture
def nodes(program: Path, tmp_path: Path) -> Iterator[Nodes]:
    """The libraries' tests assume Redis's default port, and delete all keys. So they must reach no other server."""
    with private_network(), Nodes(program, tmp_path, DEFAULT_PORT, default_ttl="10m") as started:
        yield started


def count_passes(library: WithOwnTests, nodes: Nodes, *arguments: str) -> int:
    """Runs the library's own tests, of which none may fail."""
    report = nodes.folder / "report.xml"
    options = ["--quiet", "--disable-warnings", "-p", "no:cacheprovider", "--junit-xml", report]
    # This folder has pottery's fixtures, and the `redis-server` that python-redis-lock starts.
    variables = nodes.variables | {"PYTHONPATH": HERE, "PATH": f"{HERE}:{os.environ['PATH']}", "PYTEST_ADDOPTS": ""}
    # Below `tmp_path`, the paths of python-redis-lock's Unix sockets would be too long.
    with tempfile.TemporaryDirectory() as temporary:
        options += ["--basetemp", temporary]
        run(library.folder / "bin/pytest", *options, *arguments, cwd=library.folder, env=variables)
    cases = ElementTree.parse(report).iter("testcase")
    # A test that was run again is listed again.
    return len({(case.get("classname"), case.get("name")) for case in cases if case.find("skipped") is None})


@pytest.mark.needs(AS_ROOT, REDIS_PY)
@pytest.mark.parametrize("protocol", ["2", "3"], ids=["RESP2", "RESP3"])
def test_redis_py_passes_its_own_tests(nodes: Nodes, protocol: str) -> None:
    url = f"redis://{LOOPBACK}:{nodes.port}/0"
    options = *ASYNCIO, "--redis-url", url, "--redis-mod-url", url, "--protocol", protocol
    # Some take a lock for 100 ms. On a busy machine the write can last longer, and then Lockstead does not confirm it.
    options += "--reruns", "5", "--only-rerun", "outcome unknown"
    assert count_passes(REDIS_PY, nodes, *options, "tests/test_lock.py", "tests/test_asyncio/test_lock.py") == 128


@pytest.mark.needs(REDIS_PY)
def test_a_lock_of_redis_py_outlives_the_leader(program: Path, tmp_path: Path) -> None:
    with Nodes(program, tmp_path, default_ttl="10m") as nodes:
        variables = nodes.variables | {"PYTHONPATH": under_test().clients / "python"}
        run("python3", "-B", HERE / "failover.py", nodes.nodes[0].process.pid, env=variables)


@pytest.mark.full
@pytest.mark.needs(AS_ROOT, POTTERY)
def test_pottery_passes_its_own_tests(nodes: Nodes) -> None:
    assert count_passes(POTTERY, nodes, *POTTERY_TESTS, "-k", "not test_contention") == 49


@pytest.mark.full
@pytest.mark.needs(AS_ROOT, POTTERY)
def test_pottery_passes_its_own_tests_of_contention(nodes: Nodes) -> None:
    """They assume that all their contenders are done within a TTL of 200 ms. On a busy machine they fail with Redis too."""
    assert count_passes(POTTERY, nodes, *POTTERY_TESTS, "-k", "test_contention", "--reruns", "5") == 20


@pytest.mark.full
@pytest.mark.needs(AS_ROOT, PYTHON_REDIS_LOCK)
def test_python_redis_lock_passes_its_own_tests(nodes: Nodes) -> None:
    # These use KEYS in a script, read the list of signals, or need other kinds of threads.
    left_out = "reset_all or signal_expiration or leaving_garbage or gevent or eventlet"
    assert count_passes(PYTHON_REDIS_LOCK, nodes, "tests/test_redis_lock.py", "-k", f"not ({left_out})") == 143
