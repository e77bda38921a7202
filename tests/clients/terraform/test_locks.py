"""OpenTofu's state locks, taken through a follower of three real nodes."""

import base64
import json
import subprocess
import zipfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.clients.terraform.tofu import Tofu
from tests.support.cluster import Cluster, Node
from tests.support.expect import eventually
from tests.support.link import Link
from tests.support.messages import Request, Response
from tests.support.tools import Conda

pytestmark = [pytest.mark.full, pytest.mark.needs(Conda("opentofu=1.11.5"))]

NOT_LOCKED = "Error acquiring the state lock"


class Proxy(Link):
    """Notes the node's answers, and loses the next one to each method in `lose`."""

    def __init__(self, node: Node) -> None:
        self.answers: list[str] = []
        self.lose: set[str] = set()
        super().__init__(node)

    def forward(self, request: Request) -> Response | None:
        response = super().forward(request)
        self.answers.append(f"{request.method} {response.status}")
        if request.method in self.lose:
            self.lose.remove(request.method)
            return None
        return response


def follower(cluster: Cluster) -> Node:
    leader = cluster.leader()
    return next(node for node in cluster.nodes if node is not leader)


def holder(cluster: Cluster, name: str) -> tuple[int, str]:
    """The fence and the lock ID of the run that holds the lock."""
    [found] = cluster.get(name)["holders"]
    return found["fence"], json.loads(found["metadata"]["lockstead.terraform"])["ID"]


@pytest.fixture(scope="module")
def cluster(program: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(3, program, tmp_path_factory.mktemp("plain") / "nodes") as started:
        yield started


@pytest.fixture
def name(request: pytest.FixtureRequest) -> str:
    return f"tf/{request.node.name}"


@pytest.fixture
def proxy(cluster: Cluster) -> Iterator[Proxy]:
    cluster.heal()
    with closing(Proxy(follower(cluster))) as started:
        yield started


@pytest.fixture
def tofu(proxy: Proxy, name: str, tmp_path: Path) -> Iterator[Tofu]:
    with closing(Tofu(tmp_path, f"{proxy.url}/v1/terraform?name={name}")) as tofu:
        tofu.start("init").succeeds()
        yield tofu


def test_a_run_excludes_other_runs_and_native_clients(cluster: Cluster, proxy: Proxy, tofu: Tofu, name: str) -> None:
    first = tofu.hold()
    _, lock_id = holder(cluster, name)
    assert cluster.ask("/v1/locks/acquire", {"name": name})["error"]["code"] == "held"
    tofu.start("plan").fails(NOT_LOCKED, lock_id)
    first.succeeds()
    assert b"terraform_data" in tofu.server.state
    assert proxy.answers == ["LOCK 200", "LOCK 423", "UNLOCK 200"]
    assert not cluster.get(name)["holders"]


def test_runs_wait_in_the_queue_or_try_again(cluster: Cluster, proxy: Proxy, tofu: Tofu, name: str) -> None:
    held = cluster.hold(name)
    queued = tofu.start("plan", lock=f"{tofu.lock}&wait_ms=60000")
    cluster.until_waiting(name, 1)
    polling = tofu.start("plan", "-lock-timeout=60s")
    eventually("a run is refused", lambda: "LOCK 423" in proxy.answers)
    cluster.release(held)
    queued.succeeds()
    polling.succeeds()


def test_a_native_hold_is_named_and_not_unlocked(cluster: Cluster, proxy: Proxy, tofu: Tofu, name: str) -> None:
    fence = cluster.ask("/v1/locks/acquire", {"name": name, "owner": "freeze", "ttl_ms": 600_000})["fence"]
    tofu.start("plan").fails(NOT_LOCKED, f"lockstead-{fence}", "freeze", "not held by Terraform")
    tofu.start("force-unlock", "-force", f"lockstead-{fence}").fails("Failed to unlock")
    assert proxy.answers == ["LOCK 423", "UNLOCK 409"]
    assert cluster.get(name)["fences"] == [fence]


def test_lost_answers_are_asked_for_again(cluster: Cluster, proxy: Proxy, tofu: Tofu, name: str) -> None:
    proxy.lose = {"LOCK", "UNLOCK"}
    tofu.start("apply", retry_wait_min="0").succeeds()
    assert proxy.answers == ["LOCK 200", "LOCK 200", "UNLOCK 200", "UNLOCK 200"]
    assert not cluster.get(name)["holders"]


def test_force_unlock_frees_the_lock_of_a_killed_run(cluster: Cluster, proxy: Proxy, tofu: Tofu, name: str) -> None:
    tofu.hold().kill()
    _, lock_id = holder(cluster, name)
    tofu.start("force-unlock", "-force", "another-id").fails("Failed to unlock")
    tofu.start("force-unlock", "-force", lock_id).succeeds()
    assert proxy.answers == ["LOCK 200", "UNLOCK 409", "UNLOCK 200"]
    assert not cluster.get(name)["holders"]


def test_a_broken_lock_stays_taken(cluster: Cluster, proxy: Proxy, tofu: Tofu, name: str) -> None:
    run = tofu.hold()
    fence, _ = holder(cluster, name)
    cluster.break_lock(name, fence)
    tofu.start("plan").fails(NOT_LOCKED, f"lockstead-{fence}", "lost or broken")
    run.fails("Error releasing the state lock")
    assert proxy.answers == ["LOCK 200", "LOCK 423", "UNLOCK 409"]
    cluster.break_lock(name, fence, holder_is_dead=True)
    assert not cluster.get(name)["holders"]


def test_a_run_that_outlasts_its_ttl_is_not_told(cluster: Cluster, tofu: Tofu, name: str) -> None:
    run = tofu.hold(lock=f"{tofu.lock}&ttl_ms=2000")
    cluster.until_free(name)
    run.succeeds()
    assert tofu.server.state


def test_wrong_settings_are_refused(cluster: Cluster, tofu: Tofu, name: str) -> None:
    tofu.start("plan", lock=f"{tofu.lock}&ttl_ms=86400001").fails(NOT_LOCKED, "code 400")
    tofu.start("plan", lock_method="POST").fails(NOT_LOCKED, "code 405")
    assert not cluster.get(name)["holders"]


def test_a_run_without_a_lock_address_is_unlocked_but_one_without_addresses_fails(proxy: Proxy, tofu: Tofu) -> None:
    tofu.start("apply", lock_address="", unlock_address="", address="").fails("address")
    assert not tofu.server.state
    tofu.start("apply", lock_address="", unlock_address="").succeeds()
    assert not proxy.answers


def test_the_lock_stays_held_when_the_leader_is_killed(cluster: Cluster, tofu: Tofu, name: str) -> None:
    run = tofu.hold()
    fence, lock_id = holder(cluster, name)
    cluster.leader().kill()
    tofu.start("plan").fails(NOT_LOCKED, lock_id)
    assert holder(cluster, name) == (fence, lock_id)
    run.succeeds()
    assert not cluster.get(name)["holders"]


def test_a_run_tries_again_until_there_is_a_leader(cluster: Cluster, proxy: Proxy, tofu: Tofu, name: str) -> None:
    for node in cluster.nodes:
        if not node.address.endswith(f":{proxy.node[1]}"):
            node.kill()
    run = tofu.start("apply", retry_max="10")
    eventually("the node says that it has no leader", lambda: "LOCK 503" in proxy.answers)
    cluster.heal()
    run.succeeds()
    assert not cluster.get(name)["holders"]


def test_no_run_gets_the_lock_after_a_restore(cluster: Cluster, tofu: Tofu, program: Path, tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    subprocess.run([program, "backup", "save", backup, "--endpoints", cluster.endpoints], check=True)
    restored = Node(1, program, tmp_path, None)
    restored.options += ["--restore", backup, "--keys", "drop"]
    restored.start()
    try:
        eventually("the node is ready", lambda: "ready:" in restored.log.read_text())
        tofu.start("plan", lock=f"{restored.url}/v1/terraform?name=tf/a").fails(NOT_LOCKED, "lockstead-0", "restored")
    finally:
        restored.kill()


def test_with_tls_the_key_is_the_password_in_the_address(tofu: Tofu, program: Path, tmp_path: Path) -> None:
    cluster = Cluster(3, program, tmp_path / "nodes", speaks_tls=True)
    node, name = follower(cluster), "tf/prod"

    def new_key(key_name: str, allow: str) -> str:
        return cluster.certificates.new_key(cluster.endpoints, key_name, allow)

    def using(key: str) -> dict[str, str]:
        return {
            "address": tofu.server.url.replace("//", "//state:secret@"),
            "lock": f"https://x:{key}@{node.address}/v1/terraform?name={name}",
            "client_ca_certificate_pem": cluster.certificates.ca.read_text(),
        }

    try:
        ci, other = new_key("ci", "acquire:tf/*"), new_key("other", "acquire:tf/*")
        reader, admin = new_key("reader", "read:tf/*"), new_key("operator", "admin:tf/*")
        tofu.server.credentials.clear()
        tofu.start("apply", **using(ci)).succeeds()
        assert tofu.server.credentials == {f"Basic {base64.b64encode(b'state:secret').decode()}"}
        tofu.start("plan", **using(reader)).fails(NOT_LOCKED, "invalid auth")
        # These go to both servers, in place of the passwords in the addresses.
        tofu.start("plan", **using(ci), username="state", password="secret").fails(NOT_LOCKED, "requires auth")

        tofu.hold(**using(ci)).kill()
        _, lock_id = holder(cluster, name)
        tofu.start("force-unlock", "-force", lock_id, **using(other)).fails("Failed to unlock", "403")
        tofu.start("force-unlock", "-force", lock_id, **using(admin)).succeeds()
        assert not cluster.get(name)["holders"]
    finally:
        cluster.end()


def test_with_the_lock_address_in_the_backend_block_a_run_without_a_key_fails(
    tofu: Tofu, program: Path, tmp_path: Path
) -> None:
    cluster, name = Cluster(1, program, tmp_path / "nodes", speaks_tls=True), "tf/prod"
    try:
        key = cluster.certificates.new_key(cluster.endpoints, "ci", "acquire:tf/*")
        lock = f"{cluster.endpoints}/v1/terraform?name={name}"
        tofu.configure(address=tofu.server.url, lock_address=lock, unlock_address=lock, username="terraform")
        # Empty addresses in the environment don't switch the lock off.
        ca = cluster.certificates.ca.read_text()
        keyless = {"lock_address": "", "unlock_address": "", "client_ca_certificate_pem": ca}
        tofu.start("init", "-reconfigure", password=key, **keyless).succeeds()
        tofu.start("plan", "-out=saved", password=key, **keyless).succeeds()

        for words in (["plan"], ["apply"], ["apply", "saved"]):
            tofu.start(*words, **keyless).fails(NOT_LOCKED, "requires auth")
        assert not tofu.server.state

        assert key not in (tmp_path / ".terraform/terraform.tfstate").read_text()
        with zipfile.ZipFile(tmp_path / "saved") as plan:
            assert not any(key.encode() in plan.read(part) for part in plan.namelist())

        tofu.server.credentials.clear()
        run = tofu.hold(password=key, **keyless)
        assert cluster.get(name)["holders"]
        run.succeeds()
        assert not cluster.get(name)["holders"]
        assert tofu.server.credentials == {f"Basic {base64.b64encode(f'terraform:{key}'.encode()).decode()}"}
    finally:
        cluster.end()
