"""A power cut loses no lock whose grant was acknowledged.

The node's file system is in an image file. For a cut, the node is stopped while clients take locks, the image is copied,
and the node starts again from the copy. That has all that was synced, and whatever else the kernel happened to write.
"""

import os
import random
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Node
from tests.support.commands import run
from tests.support.expect import Answer, Unexpected
from tests.support.load import LockTakers
from tests.support.tools import AS_ROOT, Debian

pytestmark = pytest.mark.needs(AS_ROOT, Debian("mount", "/sbin/mkfs.ext4=e2fsprogs"))

TTL_MS = 36_000_000
# Of each client. The newest grants are those at risk.
GRANTS_CHECKED = 10
CUTS_TO_FIND_THE_BUG = 5


@pytest.fixture
def image(tmp_path: Path) -> Path:
    image = tmp_path / "image"
    run("truncate", "--size=256M", image)
    run("/sbin/mkfs.ext4", "-q", "-F", image)
    return image


@pytest.fixture
def node(program: Path, image: Path, tmp_path: Path) -> Iterator[Node]:
    """A node on the image, not yet started."""
    node = Node(1, program, tmp_path)
    node.data_dir.mkdir()
    run("mount", "-o", "loop", image, node.data_dir)
    yield node
    node.kill()
    if node.data_dir.is_mount():
        run("umount", node.data_dir)


@pytest.mark.parametrize("cuts", [2, pytest.param(20, marks=pytest.mark.full)])
def test_power_cuts_lose_no_acknowledged_lock(node, image, cuts):
    node.start()
    node.until_ready()
    for _ in range(cuts):
        grants = cut_power(node, image)
        restart_and_renew(node, grants)


def test_power_cuts_find_the_bug_no_sync(node, image):
    node.variables["LOCKSTEAD_BUG"] = "no-sync"
    node.start()
    node.until_ready()
    for _ in range(CUTS_TO_FIND_THE_BUG):
        grants = cut_power(node, image)
        try:
            restart_and_renew(node, grants)
        except Unexpected as loss:
            print(loss)
            return
    pytest.fail("a node that syncs nothing lost nothing. Either the check is blind, or this is no debug build")


def cut_power(node: Node, image: Path) -> list[Answer]:
    """Returns the last grants that clients got before the cut."""
    copy = image.with_suffix(".cut")
    with LockTakers([node], "cut-", TTL_MS) as takers:
        takers.until_each_has(GRANTS_CHECKED)
        # Each cut should meet the node's background work at another point.
        time.sleep(random.uniform(0.3, 1))
        node.stop()
        # A thread that is in a sync stops only afterwards.
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        run("cp", "--sparse=always", image, copy)
        node.kill()
    run("umount", node.data_dir)
    copy.replace(image)
    run("mount", "-o", "loop", image, node.data_dir)
    return [grant for grants in takers.grants for grant in grants[-GRANTS_CHECKED:]]


def restart_and_renew(node: Node, grants: list[Answer]) -> None:
    node.start()
    node.until_ready()
    for grant in grants:
        node.ok("/v1/locks/renew", {"name": grant["name"], "token": grant["token"], "ttl_ms": TTL_MS})
