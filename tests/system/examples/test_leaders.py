"""The leader election of each client's README: a candidate waits its turn, leads, and stops when it loses the lock."""

import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.examples.blocks import BLOCK, Example
from tests.support.examples.sources import Program
from tests.support.expect import PATIENCE, eventually
from tests.support.maven import build_client
from tests.support.product import under_test
from tests.support.tools import JAVA
from tests.system.examples.test_examples import TOOLS, prepare

# The part of an example that stands for the user's work. Ruby's is a call of `lead`.
PLACEHOLDER = re.compile(r"\S.* the leader's work in place of this line\.|(?<=  )lead$", re.MULTILINE)
# Work that creates the file `leads`, and never ends by itself. In PHP it is one of endless steps.
WORK = {
    "java": 'new java.io.File("leads").createNewFile(); Thread.sleep(Long.MAX_VALUE);',
    "js": '(await import("node:fs")).writeFileSync("leads", ""); await new Promise(() => setInterval(() => {}, 1000));',
    "php": "touch('leads'); usleep(20_000); return true;",
    "python": "open('leads', 'w').close(); threading.Event().wait()",
    "ruby": "File.write('leads', ''); sleep",
}
# Work that fails while another part of it goes on. The end of the program would release the lock, or stop its renewals.
FAILING_WORK = {
    "java": "new Thread(() -> { while (true) java.util.concurrent.locks.LockSupport.park(); }).start();"
    # Java ignores errors of its output, but printing can fail in other ways.
    " throw new Error() { public String getMessage() { throw new IllegalStateException(); } };",
    "js": "await Promise.all([new Promise(() => setInterval(() => {}, 1000)), Promise.reject(new Error())]);",
    "python": "threading.Thread(target=threading.Event().wait).start(); raise RuntimeError",
    "ruby": "started = Queue.new; Thread.new { begin; started << 1; sleep; ensure; sleep; end }; started.pop; raise",
}
# PHP's work has ended by the time that it prints the exception, so a blocked output does no harm.
STOPS_BY_EXCEPTION = {"php"}
CLIENTS = [
    pytest.param("java", marks=pytest.mark.needs(JAVA)),
    pytest.param("node", marks=pytest.mark.needs(*TOOLS["js"])),
    pytest.param("php", marks=pytest.mark.needs(*TOOLS["php"])),
    pytest.param("python", marks=pytest.mark.needs(*TOOLS["python"])),
    pytest.param("ruby", marks=pytest.mark.needs(*TOOLS["ruby"])),
]


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(1, program, tmp_path / "cluster") as started:
        yield started


@pytest.mark.parametrize("client", CLIENTS)
def test_a_leader_stops_at_a_loss_although_its_output_is_blocked(client: str, cluster: Cluster, tmp_path: Path) -> None:
    example = with_work(first_election(client), WORK)
    candidate = prepare_java(tmp_path, example) if client == "java" else prepare(tmp_path, example)
    variables = os.environ | candidate.environment | {"LOCKSTEAD_ENDPOINTS": cluster.endpoints}
    leads = candidate.folder / "leads"
    earlier_leader = cluster.hold("leader")

    with ExitStack() as stack:
        output = None if client in STOPS_BY_EXCEPTION else full_pipe(stack)
        process = subprocess.Popen(candidate.command, cwd=candidate.folder, env=variables, stdout=output, stderr=output)
        stack.enter_context(process)
        stack.callback(process.kill)

        cluster.until_waiting("leader", 1)
        assert cluster.get("leader")["queue"][0]["metadata"]["standby"] == "true"
        assert not leads.exists()

        cluster.release(earlier_leader)
        eventually("the candidate leads", leads.exists, within=PATIENCE)
        [fence] = cluster.get("leader")["fences"]
        assert process.poll() is None

        cluster.break_lock("leader", fence)
        assert process.wait(PATIENCE) == (255 if client in STOPS_BY_EXCEPTION else 1)


@pytest.mark.parametrize("output", ["/dev/null", "/dev/full", "a full pipe"])
@pytest.mark.parametrize("client", [client for client in CLIENTS if client.values[0] not in STOPS_BY_EXCEPTION])
def test_a_leader_that_fails_ends_before_its_lock_is_free(
    client: str, output: str, cluster: Cluster, tmp_path: Path
) -> None:
    example = with_work(first_election(client), FAILING_WORK)
    candidate = prepare_java(tmp_path, example) if client == "java" else prepare(tmp_path, example)
    variables = os.environ | candidate.environment | {"LOCKSTEAD_ENDPOINTS": cluster.endpoints}
    with ExitStack() as stack:
        stderr = full_pipe(stack) if output == "a full pipe" else stack.enter_context(Path(output).open("w"))
        ran = subprocess.run(
            candidate.command, cwd=candidate.folder, env=variables, stderr=stderr, timeout=PATIENCE, check=False
        )
    assert ran.returncode == 1
    assert cluster.get("leader")["fences"]


def first_election(client: str) -> Example:
    path = under_test().clients / client / "README.md"
    page = path.read_text()
    block = BLOCK.search(page, page.index("\n## Leader election\n"))
    return Example(path, page.count("\n", 0, block.start(3)) + 1, block[2], block[3])


def with_work(example: Example, work: dict[str, str]) -> Example:
    code, count = PLACEHOLDER.subn(work[example.language], example.code)
    assert count == 1, f"{example} has no place for the leader's work"
    return replace(example, code=code)


def prepare_java(folder: Path, example: Example) -> Program:
    jar = build_client(under_test().clients / "java", folder / "client")
    (folder / "Candidate.java").write_text(example.code)
    return Program(folder, ["java", "-XX:TieredStopAtLevel=1", "--class-path", str(jar), "Candidate.java"])


def full_pipe(stack: ExitStack) -> int:
    """A descriptor on which every write blocks."""
    unread, full = os.pipe()
    stack.callback(os.close, unread)
    stack.callback(os.close, full)
    os.set_blocking(full, False)
    with suppress(BlockingIOError):
        while True:
            os.write(full, b"x")
    os.set_blocking(full, True)
    return full
