"""Changing a key's rights needs level 6. The other key commands work below it, and beside nodes of 0.7.0."""

import json
import secrets
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, Node
from tests.support.expect import PATIENCE
from tests.support.product import LAST_RELEASE
from tests.system.upgrades.test_pipelines import OPTIONS, connections_to, upgrade

pytestmark = pytest.mark.needs(LAST_RELEASE)


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    """Three nodes with TLS. The first is the leader, and only the last is upgraded from 0.7.0."""
    if program == LAST_RELEASE.program:
        pytest.skip("the last release has no level 6")
    with Cluster(3, LAST_RELEASE.program, tmp_path / "cluster", speaks_tls=True, options=OPTIONS) as started:
        upgrade(started.nodes[2:], program)
        started.nodes[0].lead()
        yield started


def apply_with_new_secret(folder: Path) -> list[str]:
    """The start of a `key apply` command."""
    file = folder / secrets.token_hex(4)
    file.write_text(f"lsk_{secrets.token_hex(32)}")
    return ["key", "apply", "app", f"--secret-file={file}"]


def keys_of(node: Node) -> list[dict[str, object]]:
    return node.ok("/v1/admin/keys")["keys"]


def test_a_new_follower_keeps_a_change_of_rights_from_an_old_leader(cluster: Cluster, program: Path) -> None:
    leader, _, follower = cluster.nodes
    follower.output(program, "key", "new", "app", "--allow=read:a")
    before = keys_of(follower)
    connections = connections_to(leader)
    assert connections

    # `ask` doesn't repeat a request whose connection to the leader has closed.
    status, body = follower.ask("/v1/admin/keys/set", {"key": "app", "revision": 1, "allow": ["read:b"]}, PATIENCE)
    assert (status, body["error"]["code"]) == (409, "needs_upgrade")
    assert keys_of(follower) == before
    assert connections <= connections_to(leader)


def test_until_the_upgrade_is_finished_apply_rotates_but_no_command_changes_rights(
    cluster: Cluster, program: Path, tmp_path: Path
) -> None:
    old, _, new = cluster.nodes
    for node in old, new:
        apply = apply_with_new_secret(tmp_path)
        for _ in range(2):
            node.output(program, *apply, "--allow=read:a")
        before = keys_of(new)
        for words in ["key", "set", "app"], apply, apply_with_new_secret(tmp_path):
            ran = node.run(program, *words, "--allow=read:b")
            assert ran.returncode == 77, ran
            assert "lockstead upgrade finish" in ran.stderr
        assert keys_of(new) == before

    upgrade(cluster.nodes[:2], program)
    new.output(program, "upgrade", "finish", f"--timeout={PATIENCE}s")
    new.output(program, *apply, "--allow=read:b")
    listed = json.loads(new.output(LAST_RELEASE.program, "key", "list", "--json"))
    assert [key["allow"] for key in listed["keys"]] == [["read:b"]]


@pytest.mark.parametrize("leader", ["old", "new"])
def test_a_key_without_a_secret_is_made_at_level_5_and_one_new_node_stops_its_rotation(
    leader: str, cluster: Cluster, program: Path
) -> None:
    old, _, new = cluster.nodes
    old.output(program, "key", "new", "pods.shop", "--no-secret", "--allow=read:a")
    leading, asked = (old, new) if leader == "old" else (new, old)
    leading.lead()
    ran = asked.run(program, "key", "rotate", "pods.shop")
    assert (ran.returncode, ran.stdout) == (2, ""), ran
    assert [(key["no_secret"], key["revision"]) for key in keys_of(new)] == [(True, 1)]
