"""The image and the Compose file in Docker Engine and in Podman, by the commands of the manual.

Of a release, the tests build only the image, and without PGO.
"""

import json
import re
import shutil
import ssl
import subprocess
from functools import partial
from pathlib import Path

import pytest

from tests.deploy.packages.docker import DOCKER_TOOLS, new_docker
from tests.deploy.packages.podman import PODMAN_TOOLS, new_podman
from tests.deploy.packages.support import ARCH, run, section
from tests.support.cluster import Cluster
from tests.support.expect import PATIENCE, eventually
from tests.support.marks import ON_CGROUP_V1
from tests.support.packaging import IMAGE_TOOLS, Image, make_release
from tests.support.tools import AS_ROOT, Unpacked

pytestmark = [pytest.mark.full, pytest.mark.needs(*IMAGE_TOOLS)]

ENGINES = [
    pytest.param(new_docker, id="docker", marks=[ON_CGROUP_V1, pytest.mark.needs(*DOCKER_TOOLS)]),
    pytest.param(new_podman, id="podman", marks=pytest.mark.needs(*PODMAN_TOOLS)),
]
BUSYBOX = Unpacked("busybox-static")
USER = "65532"
BUNDLE = "etc/ssl/certs/ca-certificates.crt"
PEM = re.compile("(?s)-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----")
# The lock in the manual's ENTRYPOINT.
JOB_LOCK = "jobs/nightly"
PUBLISHED = "--publish=127.0.0.1:7401:7401"
SERVE = "serve", "--data-dir=/data", "--bootstrap", "--listen=0.0.0.0:7401", "--advertise=node:7401"
SERVE_PLAIN = *SERVE, "--allow-unauthenticated"


def manual(heading, start):
    """The lines with this start below a heading."""
    lines = [line for line in section("docs/containers.md", heading).splitlines() if line.startswith(start)]
    assert lines, f"docs/containers.md has no line with '{start}' below '{heading}'"
    return "\n".join(lines).replace("amd64", ARCH)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("image-files")
    make_release(folder, "image")
    return folder


@pytest.fixture(scope="module")
def image(files):
    return Image(*files.glob("*-image-*.tar"), files / "unpacked")


@pytest.fixture
def lockstead(image):
    """Runs the program outside the containers."""
    return partial(run, image.root / "lockstead")


@pytest.fixture(params=ENGINES)
def engine(request, files, tmp_path):
    """It has the image loaded, and its folder has the files where the manual expects them."""
    (tmp_path / "target").mkdir()
    (tmp_path / "target/release-files").symlink_to(files)
    (tmp_path / "deploy").mkdir()
    shutil.copy(*files.glob("*-compose.yaml"), tmp_path / "deploy/compose.yaml")
    with request.param(tmp_path) as started:
        started.shell(manual("The image", "docker load"))
        yield started


@pytest.fixture
def node(engine, image):
    """The image's default command, at the default endpoint."""
    started = engine.start("node", PUBLISHED, image.name)
    started.until_healthy()
    return started


@pytest.fixture
def start_job(engine, node):
    """Starts a script in an image of a user's own whose PID 1 is `lockstead exec`."""
    context = engine.folder / "job"
    (context / "bin").mkdir(parents=True)
    shutil.copy(BUSYBOX.folder / "bin/busybox", context / "bin/sh")
    lines = "FROM scratch", "COPY bin/ /bin/", manual("Jobs in your own image", ("COPY", "ENTRYPOINT")), f"USER {USER}"
    (context / "Dockerfile").write_text("\n".join(lines))
    engine.build("localhost/job", context)
    endpoint = f"http://{node.inspect()['NetworkSettings']['IPAddress']}:7401"

    def start(script):
        options = *engine.READ_ONLY, "--cap-drop=ALL", f"--env=LOCKSTEAD_ENDPOINTS={endpoint}"
        return engine.start("job", *options, "localhost/job", "sh", "-c", script)

    return start


def fences(lockstead, name):
    """Those of the lock's holders."""
    locks = json.loads(lockstead("list", "--json"))["locks"]
    return [holder["fence"] for lock in locks if lock["name"] == name for holder in lock["holders"]]


def hold(lockstead, name):
    lockstead("acquire", name, "--ttl=1h")
    (fence,) = fences(lockstead, name)
    return fence


def test_the_image_is_for_this_cpu(image):
    assert image.arch == ARCH


def test_the_image_has_debians_cas_with_their_licence_and_none_of_this_machine(image: Image) -> None:
    packed = (image.root / BUNDLE).read_text()
    debians = [file.read_text() for file in Path("/usr/share/ca-certificates/mozilla").glob("*.crt")]
    assert sorted(PEM.findall(packed)) == sorted(PEM.findall("".join(debians)))
    assert ssl.create_default_context(cadata=packed).cert_store_stats()["x509"] > 100
    assert "Mozilla Public License Version 2.0" in (image.root / "usr/share/doc/ca-certificates/copyright").read_text()


@pytest.mark.needs(AS_ROOT)
def test_without_a_ca_of_its_own_the_program_trusts_those_of_the_image(image: Image, tmp_path: Path) -> None:
    root = shutil.copytree(image.root, tmp_path / "root", symlinks=True)
    with Cluster(1, image.root / "lockstead", tmp_path / "cluster", speaks_tls=True) as cluster:
        key = cluster.certificates.new_key(cluster.endpoints, "reader", "read:*")
        command = shutil.which("chroot"), f"--userspec={USER}:{USER}", root, "/lockstead", "list", "--timeout=10s"
        variables = {"LOCKSTEAD_ENDPOINTS": cluster.endpoints, "LOCKSTEAD_KEY": key}
        call = partial(subprocess.run, command, env=variables, capture_output=True, text=True, timeout=PATIENCE)
        refused = call()
        assert refused.returncode != 0
        assert "LOCKSTEAD_CA" in refused.stderr

        with (root / BUNDLE).open("a") as bundle:
            bundle.write(cluster.certificates.ca.read_text())
        trusting = call()
        assert trusting.returncode == 0, trusting.stderr


def test_without_arguments_the_image_serves_until_it_is_stopped(engine, lockstead):
    running = engine.in_background(manual("The image", "docker run"))
    (node,) = eventually("the container runs", engine.containers, within=PATIENCE)
    node.until_healthy()
    hold(lockstead, "report")
    assert "report" in engine.run("exec", node.name, "lockstead", "list")
    engine.run("stop", node.name)
    assert running.wait(PATIENCE) == 0


def test_the_image_does_not_run_as_root(node):
    status = node.process_status()
    assert set(status["Uid"] + status["Gid"]) == {USER}


def test_a_new_volume_keeps_a_lock_for_the_next_container(engine, image, lockstead):
    words = PUBLISHED, *engine.READ_ONLY, "--hostname=node", "--volume=locks:/data", image.name, *SERVE_PLAIN
    first = engine.start("first", *words)
    first.until_healthy()
    assert first.is_read_only("/")
    assert first.is_read_only("/tmp")
    fence = hold(lockstead, "report")
    assert first.stop() == 0
    engine.run("rm", "first")

    engine.start("second", *words).until_healthy()
    assert fences(lockstead, "report") == [fence]


def test_a_mounted_directory_must_belong_to_the_user(engine, image):
    data = engine.folder / "data"
    data.mkdir(mode=0o755)
    words = "--hostname=node", f"--volume={data}:/data", image.name, *SERVE_PLAIN
    refused = engine.start("refused", *words)
    eventually("the node gives up", lambda: not engine.containers(), within=PATIENCE)
    assert refused.exit_code() == 2
    assert re.search("/data.*Permission denied", refused.log())

    run("chown", f"{USER}:{USER}", data)
    engine.start("accepted", *words).until_healthy()


def test_the_health_check_works_with_tls(engine, image, lockstead):
    certs = engine.folder / "certs"
    lockstead("cert", "new", certs, "--node=node")
    run("chown", "--recursive", f"{USER}:{USER}", certs / "node")
    variables = [f"--env={line}" for line in manual("The image", "LOCKSTEAD_").splitlines()]
    # /data is writable only because the image declares it as a volume.
    options = *engine.READ_ONLY, "--hostname=node", f"--volume={certs}/node:/tls:ro", *variables
    node = engine.start("node", *options, image.name, *SERVE, "--tls-dir=/tls")
    node.until_healthy()
    assert node.stop() == 0


@pytest.mark.needs(BUSYBOX)
class TestExecAsPid1:
    def test_it_passes_on_the_exit_code_and_releases_the_lock(self, start_job, lockstead):
        job = start_job('echo "parent $PPID, lock $LOCKSTEAD_NAME"; exit 7')
        assert job.exit_code() == 7
        assert f"parent 1, lock {JOB_LOCK}" in job.log()
        assert not fences(lockstead, JOB_LOCK)

    def test_it_reaps_orphans(self, start_job):
        job = start_job('(sleep 3600 & echo "orphan $!"); echo started; exec sleep 3600')
        job.until_logged("started")
        pid = re.search(r"orphan (\d+)", job.log())[1]
        orphan = job.process() / "root/proc" / pid
        assert "PPid:\t1\n" in (orphan / "status").read_text()
        job.engine.run("exec", job.name, "sh", "-c", f"kill {pid}")
        job.until("has no zombie", lambda: not orphan.exists())

    def test_a_stop_lets_the_job_clean_up_under_the_lock(self, start_job, lockstead):
        clean_up = "lockstead get $LOCKSTEAD_NAME --json; exit 3"
        job = start_job(f"trap '{clean_up}' TERM; sleep 3600 & echo started; wait")
        job.until_logged("started")
        (fence,) = fences(lockstead, JOB_LOCK)
        assert job.stop() == 3
        assert f'"fence":{fence}' in job.log()
        assert not fences(lockstead, JOB_LOCK)

    def test_a_stop_ends_the_wait_for_the_lock(self, start_job, lockstead):
        """The kernel drops a signal for which PID 1 has left the default action."""
        hold(lockstead, JOB_LOCK)
        job = start_job("true")
        job.until_logged("waiting for")
        assert job.stop() == 143

    def test_a_lost_lock_ends_the_container(self, start_job, lockstead):
        job = start_job("echo started; sleep 3600")
        job.until_logged("started")
        (fence,) = fences(lockstead, JOB_LOCK)
        lockstead("break", JOB_LOCK, f"--fence={fence}", "--reason=test")
        assert job.exit_code() == 76


def compose_up(engine):
    """Returns the nodes. Compose waits for the results of their health checks."""
    waiting = engine.in_background(manual("Compose", "docker compose"))

    def has_ended():
        engine.run_health_checks()
        return waiting.poll() is not None

    eventually("Compose finds all nodes healthy", has_ended, within=2 * PATIENCE)
    assert waiting.returncode == 0
    nodes = engine.containers()
    assert len(nodes) == 3
    return nodes


class TestCompose:
    @pytest.fixture
    def endpoints(self):
        return manual("Compose", "export LOCKSTEAD_ENDPOINTS=").partition("=")[2]

    @pytest.fixture
    def lockstead(self, lockstead, endpoints):
        return partial(lockstead, LOCKSTEAD_ENDPOINTS=endpoints)

    def test_the_nodes_are_confined(self, engine):
        for node in compose_up(engine):
            status = node.process_status()
            assert set(status["Uid"]) == {USER}
            assert int(*status["CapBnd"], 16) == 0
            assert status["NoNewPrivs"] == ["1"]
            assert node.is_read_only("/")
            assert re.fullmatch(r"7401/tcp -> 127\.0\.0\.1:\d+\n", engine.run("port", node.name))

    def test_each_node_serves_the_host_and_other_containers(self, engine, image, lockstead, endpoints):
        compose_up(engine)
        # The host can't resolve the nodes' names, so followers must pass the calls on.
        for endpoint in endpoints.split(","):
            lockstead("exec", "outside", "--endpoints", endpoint, "--", "true")
        for name in "node1", "node2", "node3":
            acquire = "acquire", name, f"--endpoints=http://{name}:7401"
            engine.run("run", "--rm", "--network=lockstead_default", image.name, *acquire)

    def test_a_lock_outlives_a_restart_of_each_node(self, engine, lockstead):
        nodes = compose_up(engine)
        fence = hold(lockstead, "report")
        for node in nodes:
            assert node.stop() == 0
            lockstead("exec", f"without/{node.name}", "--timeout=60s", "--", "true")
            engine.run("start", node.name)
            node.until_healthy()
            assert fences(lockstead, "report") == [fence]

    def test_a_node_that_crashes_comes_back(self, engine):
        node, *_ = compose_up(engine)
        engine.shell(f"kill -KILL {node.inspect()['State']['Pid']}")
        eventually("the engine restarts it", lambda: node.inspect()["RestartCount"] == 1, within=PATIENCE)
        eventually("it is healthy again", node.is_healthy, within=PATIENCE)

    def test_the_health_check_fails_without_a_quorum(self, engine):
        last, *others = compose_up(engine)
        for node in others:
            assert node.stop() == 0
        last.until("fails its health check", lambda: not last.is_healthy())
        result = last.inspect()["State"]["Health"]["Log"][-1]
        assert "not ready" in result["Output"]
        engine.run("start", others[0].name)
        last.until_healthy()

    def test_locks_survive_down_unless_it_deletes_the_volumes(self, engine, lockstead):
        compose_up(engine)
        fence = hold(lockstead, "report")
        engine.shell("docker compose -f deploy/compose.yaml down")
        assert not engine.containers("--all")
        compose_up(engine)
        assert fences(lockstead, "report") == [fence]

        engine.shell("docker compose -f deploy/compose.yaml down --volumes")
        compose_up(engine)
        assert not fences(lockstead, "report")
