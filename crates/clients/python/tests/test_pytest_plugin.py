"""The fixture, in runs of pytest that find it in the installed wheel. `lockstead` must be on the PATH."""

import os
import signal
import subprocess
import sys
import time
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest
from support import Proxy

Start = Callable[..., "subprocess.Popen[str]"]
USES_IT = "def test(lockstead_endpoints): pass"


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("installed")
    build = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", folder]
    subprocess.run(build, cwd=Path(__file__).parents[1], check=True)
    with zipfile.ZipFile(next(folder.glob("*.whl"))) as wheel:
        wheel.extractall(folder)
    return folder


@pytest.fixture
def start(installed: Path, tmp_path: Path) -> Start:
    """Starts pytest on a user's tests. Its temporary files are in `tmp`."""
    (tmp_path / "tmp").mkdir()

    def start(tests: str, **variables: str) -> subprocess.Popen[str]:
        (tmp_path / "test_user.py").write_text(tests)
        return subprocess.Popen(
            [sys.executable, "-m", "pytest", "-qq", "-s", "-W", "error"],
            cwd=tmp_path,
            env={**os.environ, "PYTHONPATH": str(installed), "TMPDIR": str(tmp_path / "tmp"), **variables},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    return start


def output_of(run: subprocess.Popen[str], code: int) -> str:
    output = run.communicate(timeout=120)[0]
    assert run.returncode == code, output
    return output


def test_each_test_has_a_new_cluster_that_a_client_finds_by_itself(start: Start) -> None:
    tests = """
import os, lockstead, pytest

@pytest.mark.parametrize("_", [1, 2])
def test_same_lock(lockstead_endpoints, _):
    assert os.environ["LOCKSTEAD_ENDPOINTS"] == lockstead_endpoints
    assert "LOCKSTEAD_CERT" not in os.environ
    lockstead.Client().acquire("same", ttl=300)

def test_afterwards():
    assert os.environ["LOCKSTEAD_KEY"] == "of production"
    assert not os.listdir(os.environ["TMPDIR"])
"""
    output_of(start(tests, LOCKSTEAD_KEY="of production", LOCKSTEAD_CERT="admin.pem"), 0)


def test_no_client_reaches_the_cluster_of_the_shell(start: Start, proxy: Proxy) -> None:
    tests = """
import asyncio, functools, os, pickle, subprocess, sys, lockstead, pytest

SHELL = os.environ["LOCKSTEAD_ENDPOINTS"]
client, async_client = lockstead.Client(), lockstead.AsyncClient()
named = lockstead.Client(SHELL.replace("127.0.0.1", "localhost"))
with_key = lockstead.Client("https://" + SHELL.partition("//")[2], key="of production")
cached = functools.cache(lambda: lockstead.Client(os.environ["LOCKSTEAD_ENDPOINTS"]))
job = client.locked("job", schedule="0 3 * * *", zone="UTC")(lambda: None)

def test_without_the_fixture():
    client.get("before")

@pytest.fixture
def too_early():
    with pytest.raises(lockstead.Unavailable, match="must depend on"):
        client.get("early")
    yield
    with pytest.raises(lockstead.Unavailable, match="must depend on"):
        client.get("late")

@pytest.mark.parametrize("_", [1, 2])
def test_with_it(too_early, lockstead_endpoints, _):
    job()
    for number, each in enumerate([client, named, with_key, cached()]):
        each.acquire(str(number))
    asyncio.run(async_client.acquire("async"))
    child = "import pickle, sys; pickle.load(sys.stdin.buffer).acquire('child')"
    subprocess.run([sys.executable, "-c", child], input=pickle.dumps(client), check=True)
    assert len(list(lockstead.Client(lockstead_endpoints).list())) == 6

    # A label of over 63 letters can't even be looked up.
    with pytest.raises(lockstead.Unavailable, match="may be a real cluster"):
        lockstead.Client("x" * 64 + ".invalid", timeout=0).get("remote")

class TestWithAnotherFixtureOfThatName:
    @pytest.fixture
    def lockstead_endpoints(self): pass

    def test(self, lockstead_endpoints):
        client.get("after")
"""
    output_of(start(tests, LOCKSTEAD_ENDPOINTS=proxy.url), 0)
    assert {asked.path.rpartition("=")[2] for asked in proxy.asked} == {"/livez", "before", "after"}


def test_a_fork_server_of_an_earlier_test_does_not_pass_on_the_cluster_of_the_shell(start: Start) -> None:
    tests = """
import multiprocessing, os

def seen_by_a_child():
    with multiprocessing.get_context("forkserver").Pool(1) as pool:
        return pool.apply(os.getenv, ["LOCKSTEAD_ENDPOINTS"])

def test_before(): assert seen_by_a_child() == "127.0.0.1:1"
def test_with_it(lockstead_endpoints): assert seen_by_a_child() == lockstead_endpoints
def test_after(): assert seen_by_a_child() == "127.0.0.1:1"
"""
    output_of(start(tests, LOCKSTEAD_ENDPOINTS="127.0.0.1:1"), 0)


def test_wider_fixtures_share_a_cluster_and_other_tests_still_get_their_own(start: Start, proxy: Proxy) -> None:
    tests = f"""
import os, lockstead, pytest

client = lockstead.Client()

@pytest.fixture(scope="session")
def leader(lockstead_endpoints):
    token = client.acquire("leader", ttl=300)
    yield lockstead_endpoints
    client.release("leader", token)

@pytest.fixture(scope="module")
def pinned(lockstead_endpoints):
    return lockstead.Client(lockstead_endpoints)

def test_shared(leader, lockstead_endpoints):
    assert leader == lockstead_endpoints

def test_own(lockstead_endpoints, monkeypatch):
    assert not client.get("leader")
    monkeypatch.setenv("LOCKSTEAD_ENDPOINTS", {proxy.url!r})
    lockstead.Client().get("through a proxy")

def test_shared_again(pinned, leader):
    assert os.environ["LOCKSTEAD_ENDPOINTS"] == leader
    assert pinned.get("leader") and client.get("leader")
"""
    output_of(start(tests), 0)
    assert proxy.asked


def test_a_run_that_is_killed_with_its_process_group_leaves_nothing(start: Start, tmp_path: Path) -> None:
    with start("def test(lockstead_endpoints): input('ready\\n')") as run:
        assert run.stdout.readline() == "ready\n"
        assert os.listdir(tmp_path / "tmp")
        os.killpg(run.pid, signal.SIGKILL)
    # dev deletes the data when its nodes have ended.
    give_up = time.monotonic() + 20
    while os.listdir(tmp_path / "tmp"):
        assert time.monotonic() < give_up
        time.sleep(0.01)


def test_a_run_without_the_fixture_needs_neither_the_program_nor_the_client(start: Start) -> None:
    output_of(start("import sys\ndef test(): assert 'lockstead' not in sys.modules", PATH=""), 0)


def test_a_missing_program_is_named(start: Start) -> None:
    assert "the program `lockstead` is not on the PATH" in output_of(start(USES_IT, PATH=""), 1)


def test_a_program_that_fails_is_quoted(start: Start, tmp_path: Path) -> None:
    output = output_of(start(USES_IT, TMPDIR=str(tmp_path / "missing")), 1)
    assert "exited with code 2 before it was ready" in output
    assert "the data directory can't be made" in output
