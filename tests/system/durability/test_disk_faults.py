"""The disk of one node of three is slow, fails or is full. A node whose disk fails exits at once, and the others go on."""

import re
import secrets
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, Node
from tests.support.commands import run
from tests.support.expect import PATIENCE
from tests.support.load import LockTakers
from tests.support.tools import AS_ROOT, Debian

pytestmark = pytest.mark.needs(AS_ROOT, Debian("mount", "strace"))

EXIT_DISK_FAULT = 11
SMALL_DISK_BYTES = 64 * 1024 * 1024


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    folder = tmp_path / "small-disk"
    folder.mkdir()
    run("mount", "-t", "tmpfs", "-o", f"size={SMALL_DISK_BYTES}", "tmpfs", folder)
    yield folder
    run("umount", folder)


def test_a_follower_whose_syncs_take_longer_than_elections_stays_ready(cluster, tmp_path):
    """Elections take 300 ms at most. A write may wait for two syncs, and from 3 s on that makes a node unhealthy."""
    follower = others(cluster, cluster.leader())[0]
    trace = tmp_path / "trace"
    with faulty_syncs(follower, "delay_enter=1000000", trace):
        end = time.monotonic() + 6
        while time.monotonic() < end:
            take_a_lock(others(cluster, follower))
            status, answer = follower.ask("/readyz", timeout=PATIENCE)
            assert status == 200, answer
            # This saves CPU, and still gives many samples during each sync.
            time.sleep(0.05)
    assert trace.read_text().count("DELAYED") >= 3, "too few syncs were slow"


@pytest.mark.parametrize(("role", "store"), [("follower", "journal"), ("follower", "database"), ("leader", "journal")])
def test_a_node_exits_within_a_second_of_a_failed_sync_and_syncs_no_more(cluster, tmp_path, role, store):
    leader = cluster.leader()
    node = leader if role == "leader" else others(cluster, leader)[0]
    take_a_lock([node])
    file = newest_segment(node) if store == "journal" else node.data_dir / "node/log/db"
    trace = tmp_path / "trace"
    with faulty_syncs(node, "error=EIO", trace, f"--trace-path={file}") as strace:
        node.try_ask("/v1/locks/acquire", {"name": "may-fail", "ttl_ms": 3_600_000})
        node.must_exit(EXIT_DISK_FAULT, within=30)
        strace.wait(PATIENCE)

    # sled's own thread calls fsync twice a second, and only logs a failure. The node relies on its own fdatasync.
    failures = times_of("fdatasync.*EIO" if store == "database" else "EIO", trace)
    assert len(failures) == 1, "the first failed sync must be the last"
    assert times_of("exited with", trace)[-1] - failures[0] <= 1
    take_a_lock(others(cluster, node))
    cluster.heal()


def test_a_node_exits_on_a_full_disk_and_starts_again_once_there_is_space(program, small_disk, tmp_path):
    def prepare(node: Node) -> None:
        if node.id == 3:
            node.data_dir = small_disk

    with Cluster(3, program, tmp_path / "cluster", prepare=prepare) as cluster:
        *healthy, node = cluster.nodes
        filler = small_disk / "filler"
        with pytest.raises(OSError, match="No space left"):
            filler.write_bytes(bytes(SMALL_DISK_BYTES))
        # Long names soon use up the space that the node has reserved.
        with LockTakers(healthy, "x" * 900, ttl_ms=1_000, grants_per_client_max=400):
            node.must_exit(EXIT_DISK_FAULT, within=30)
        take_a_lock(healthy)

        filler.unlink()
        cluster.heal()
        take_a_lock([node])


@contextmanager
def faulty_syncs(node: Node, fault: str, trace: Path, *options: str) -> Iterator[subprocess.Popen[str]]:
    """Makes strace inject a fault into the syncs of a running node."""
    command = ["strace", "-f", "-ttt", "-o", trace, "-p", str(node.process.pid), *options]
    command += ["-e", "trace=fdatasync,fsync", "-e", f"inject=fdatasync,fsync:{fault}"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
        try:
            assert "attached" in strace.stderr.readline()
            yield strace
        finally:
            strace.send_signal(signal.SIGINT)
            strace.communicate(timeout=PATIENCE)


def times_of(pattern: str, trace: Path) -> list[float]:
    """The times of the lines with this pattern, in seconds."""
    return [float(found) for found in re.findall(rf"^\d+ +(\S+) .*{pattern}", trace.read_text(), re.MULTILINE)]


def newest_segment(node: Node) -> Path:
    return max(node.data_dir.glob("node/log/journal/*.seg"), key=lambda file: file.stat().st_mtime_ns)


def others(cluster: Cluster, node: Node) -> list[Node]:
    return [other for other in cluster.nodes if other is not node]


def take_a_lock(nodes: list[Node]) -> None:
    endpoints = ",".join(node.url for node in nodes)
    name = secrets.token_hex(8)
    nodes[0].output(nodes[0].binary, "acquire", name, "--ttl=1s", "--timeout=20s", "--endpoints", endpoints)
