"""The pytest plugin, with the fixture `lockstead_endpoints`.

pytest imports this module in every run. So it stands outside the package, and imports it only for a test that uses the
fixture: that loads `ssl` and `asyncio`, which a conftest.py may want to patch for gevent first.
"""

import json
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

__all__ = ["lockstead_endpoints"]

NAME = "lockstead_endpoints"

# A test's fixtures by name. Each definition overrides those before it.
Definitions = dict[str, Any]


@pytest.fixture
def lockstead_endpoints(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Starts a new Lockstead cluster for this test, and gives its address. It also sets LOCKSTEAD_ENDPOINTS.

    Every client uses this cluster, even one that was made earlier, if it has no endpoints, those of the shell's
    LOCKSTEAD_ENDPOINTS (or else the default), or those of an earlier test. Its API key and CA are ignored. A client for
    another loopback address, such as the test's proxy, keeps that address. Calls to any other host raise `Unavailable`,
    as do calls before the cluster has started and after it has ended. A subprocess must read LOCKSTEAD_ENDPOINTS.

    Fixtures of a wider scope may depend on this one too. They and their tests share one cluster until the session ends.
    Meanwhile, tests without this fixture also use the shared cluster. A test with this fixture but none of the wider
    ones still gets a new cluster.
    """
    with _cluster(monkeypatch) as endpoints:
        yield endpoints


@pytest.fixture(name=NAME, scope="session")
def _shared_endpoints() -> Iterator[str]:
    """One Lockstead cluster for all fixtures of a wider scope that depend on it, and for the tests that use those."""
    with pytest.MonkeyPatch.context() as monkeypatch, _cluster(monkeypatch) as endpoints:
        yield endpoints


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    _forget_test()
    # pytest has no public way to see a test's fixtures, or to choose a scope for each test.
    definitions = getattr(getattr(item, "_request", None), "_arg2fixturedefs", {})
    if _is_used(definitions):
        from lockstead._route import tests

        tests.expect_cluster()
        _choose_scope(definitions)


def pytest_unconfigure() -> None:
    _forget_test()


def _forget_test() -> None:
    if route := sys.modules.get("lockstead._route"):
        route.tests.needs_cluster = False


def _is_used(definitions: Definitions) -> bool:
    """A project may have a fixture of its own with that name, which need not depend on ours."""
    found = definitions.get(NAME, ())
    return any(map(_is_ours, found)) and all(_is_ours(one) or NAME in one.argnames for one in found)


def _choose_scope(definitions: Definitions) -> None:
    """Leaves a test only one of our two fixtures."""
    is_shared = any(one.scope != "function" and NAME in one.argnames for each in definitions.values() for one in each)
    unwanted = "function" if is_shared else "session"
    if wanted := [one for one in definitions[NAME] if not _is_ours(one) or one.scope != unwanted]:
        definitions[NAME] = tuple(wanted)


def _is_ours(definition: Any) -> bool:
    return getattr(definition.func, "__module__", None) == __name__


@contextmanager
def _own_fork_server(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The children of multiprocessing's fork server have the environment from when that was first needed."""
    from multiprocessing import forkserver

    server = forkserver.ForkServer()
    monkeypatch.setattr(forkserver, "connect_to_new_process", server.connect_to_new_process)
    try:
        yield
    finally:
        # It ends once its children have, too.
        if (alive := getattr(server, "_forkserver_alive_fd", None)) is not None:
            os.close(alive)


@contextmanager
def _cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    from lockstead._route import tests

    # These belong to another cluster.
    for name in "LOCKSTEAD_KEY", "LOCKSTEAD_KEY_FILE", "LOCKSTEAD_CA", "LOCKSTEAD_CERT":
        monkeypatch.delenv(name, raising=False)
    # A virtual environment that is not activated may have the program, too.
    if not shutil.which("lockstead"):
        monkeypatch.setenv("PATH", sysconfig.get_path("scripts"), prepend=os.pathsep)
    with tempfile.TemporaryFile() as messages, _start(messages.fileno()) as dev:
        try:
            assert dev.stdout
            line = dev.stdout.readline()
            if not line:
                code = dev.wait()
                messages.seek(0)
                said = messages.read().decode(errors="replace")
                pytest.fail(f"`lockstead dev` exited with code {code} before it was ready:\n{said}", pytrace=False)
            endpoints: str = json.loads(line)["endpoints"]
            with tests.served_by(endpoints):
                monkeypatch.setenv("LOCKSTEAD_ENDPOINTS", endpoints)
                with _own_fork_server(monkeypatch):
                    yield endpoints
        finally:
            dev.terminate()


def _start(stderr: int) -> subprocess.Popen[bytes]:
    program = shutil.which("lockstead")
    if not program:
        pytest.fail("the program `lockstead` is not on the PATH: the wheel lockstead-bin has it", pytrace=False)
    return subprocess.Popen(
        [program, "dev", "--nodes", "1", "--port", "0", "--json", "--exit-with-parent"],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=stderr,
        # If pytest's process group is killed, dev must live long enough to delete its data.
        start_new_session=True,
    )
