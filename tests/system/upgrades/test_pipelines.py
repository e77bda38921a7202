"""Pipelines and use numbers need level 6. Below it, their requests change nothing, and never reach a node of 0.7.0."""

import re
import secrets
import shlex
import socket
from collections.abc import Iterator
from pathlib import Path
from string import Template

import pytest

from tests.support.cluster import Cluster, Node
from tests.support.expect import PATIENCE
from tests.support.product import LAST_RELEASE
from tests.system.examples.runners import printed

LOCK = "deploy/shop"
OWNER = "acme/shop/1042"
# Slow elections for slow debug builds.
OPTIONS = ["--election-ms=1500"]
# The state of an open connection in /proc/net/tcp.
ESTABLISHED = "01"

pytestmark = pytest.mark.needs(LAST_RELEASE)


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    """Three nodes of 0.7.0."""
    if program == LAST_RELEASE.program:
        pytest.skip("the last release has no level 6")
    with Cluster(3, LAST_RELEASE.program, tmp_path / "cluster", options=OPTIONS) as started:
        yield started


def upgrade(nodes: list[Node], program: Path) -> None:
    for node in nodes:
        node.shut_down()
        node.binary = program
        node.start()
        node.ok("/readyz")


def recipe(script: str = "true", number: int = 1042) -> dict[str, list[str]]:
    """The arguments of the manual's `acquire`, `exec` and `release`."""
    text = Template(printed("GitLab")).safe_substitute(RUN=f"acme/shop/{number}", CI_PIPELINE_ID=number)
    lines = re.findall(r"- lockstead (.*)", text.replace("./deploy.sh", script))
    commands = {words[0]: words for words in map(shlex.split, lines)}
    assert list(commands) == ["acquire", "exec", "release"]
    return commands


def assert_needs_finish(node: Node, *words: str) -> None:
    ran = node.run(node.binary, *words)
    assert (ran.returncode, ran.stdout) == (77, ""), ran
    assert "level 6" in ran.stderr
    assert "lockstead upgrade finish" in ran.stderr


def connections_to(node: Node) -> set[str]:
    """The addresses from which peers are connected to this node, as the kernel writes them."""
    host, port = node.peer_address.split(":")
    local = f"{socket.inet_aton(host)[::-1].hex()}:{int(port):04x}".upper()
    rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
    return {row[2] for row in rows if row[1] == local and row[3] == ESTABLISHED}


@pytest.mark.parametrize("leader", ["old", "new"])
def test_at_level_5_the_recipe_asks_for_upgrade_finish_and_changes_nothing(
    leader: str, cluster: Cluster, program: Path, tmp_path: Path
) -> None:
    old, _, new = cluster.nodes
    upgrade([new], program)
    (old if leader == "old" else new).lead()
    commands = recipe(f"touch {tmp_path}/deployed")

    for words in commands.values():
        assert_needs_finish(new, *words)
    assert new.ok(f"/v1/locks/history?name={LOCK}")["holds"] == []
    assert cluster.get(LOCK)["holders"] == []

    grant = new.ok("/v1/locks/acquire", {"name": LOCK, "owner": OWNER, "ttl_ms": 600_000})
    left_ms = grant["expires_in_ms"]
    for words in commands.values():
        assert_needs_finish(new, *words)
        [holder] = cluster.get(LOCK)["holders"]
        assert (holder["fence"], holder.get("released")) == (grant["fence"], None)
        assert holder["expires_in_ms"] <= left_ms, f"{words[0]} has renewed the hold"
        left_ms = holder["expires_in_ms"]
    assert not (tmp_path / "deployed").exists()


def test_at_level_5_only_an_acquire_with_an_owner_or_a_chosen_request_id_is_refused(
    cluster: Cluster, program: Path
) -> None:
    old, _, new = cluster.nodes
    upgrade([new], program)
    old.lead()
    for node in old, new:
        for same in f"--owner={OWNER}", f"--request-id={secrets.token_hex(16)}":
            ran = node.run(program, "acquire", LOCK, same, "--print=token", "--wait=1h")
            assert (ran.returncode, ran.stdout) == (77, ""), ran
            assert "lockstead upgrade finish" in ran.stderr
        token = node.output(program, "acquire", LOCK).strip()
        node.output(program, "release", LOCK, f"--token={token}")
        node.output(program, "exec", LOCK, "true")


def test_a_new_follower_keeps_requests_of_level_6_from_an_old_leader(cluster: Cluster, program: Path) -> None:
    leader, _, follower = cluster.nodes
    upgrade([follower], program)
    leader.lead()
    hold = {"name": LOCK, "owner": OWNER}
    grant = follower.ok("/v1/locks/acquire", hold | {"ttl_ms": 600_000})
    connections = connections_to(leader)
    assert connections

    step = secrets.token_hex(16)
    numbered = {"name": "numbered", "owner": OWNER, "sequence": 7}
    changes = {}, {"begin": step}, {"renew": step}, {"end": step}, {"release": grant["fence"]}
    # `ask` doesn't repeat a request whose connection to the leader has closed.
    responses = [follower.ask("/v1/locks/step", hold | change, PATIENCE) for change in changes]
    release = {"name": LOCK, "token": grant["token"], "use_number": 1}
    calls = [("acquire", numbered), ("acquire", hold | {"new_use": True}), ("release", release)]
    responses += [follower.ask(f"/v1/locks/{call}", body, PATIENCE) for call, body in calls]
    operations = [{"acquire": {"name": "plain"}}, *({call: body} for call, body in calls), {"renew": hold}]
    _, batch = follower.ask("/v1/locks/batch", {"operations": operations}, PATIENCE)
    before, *refused, after = batch["answers"]
    assert (before["status"], after["status"]) == (200, 200)
    responses += [(answer["status"], answer["body"]) for answer in refused]

    for status, body in responses:
        assert (status, body["error"]["code"]) == (409, "needs_upgrade")
        assert "level 6" in body["error"]["message"]
    assert cluster.get("numbered")["holders"] == []
    assert cluster.get(LOCK)["fences"] == [grant["fence"]]
    assert connections <= connections_to(leader)


def test_the_old_programs_backup_of_level_6_is_whole_and_restores_at_level_5(
    cluster: Cluster, program: Path, tmp_path: Path
) -> None:
    first = cluster.nodes[0]
    upgrade(cluster.nodes, program)
    first.output(program, "upgrade", "finish", f"--timeout={PATIENCE}s")
    fence = int(first.output(program, *recipe()["acquire"]))
    first.ok("/v1/locks/step", {"name": LOCK, "owner": OWNER, "begin": secrets.token_hex(16)})
    first.output(LAST_RELEASE.program, "backup", "save", tmp_path / "backup")
    cluster.end()

    options = [f"--restore={tmp_path / 'backup'}", "--holders-are-dead"]
    with Cluster(1, program, tmp_path / "restored", options=options) as restored:
        [node] = restored.nodes
        assert node.ok("/v1/admin/upgrade")["level"] == 5
        assert_needs_finish(node, *recipe()["acquire"])

        node.output(program, "upgrade", "finish", f"--timeout={PATIENCE}s")
        assert node.run(program, *recipe(number=1041)["acquire"]).returncode == 79
        acquire, step, release = recipe().values()
        assert int(node.output(program, *acquire)) > fence
        node.output(program, *step)
        node.output(program, *release)
        assert restored.get(LOCK)["holders"] == []
