"""The image and the Compose file, run by the stand-in of engine.py."""

import json
import re
from functools import partial

import pytest

from tests.deploy.packages.engine import Container, new_engine
from tests.deploy.packages.support import RELEASE_MARKS, check, run, section
from tests.support.packaging import Image
from tests.support.sandbox import SANDBOX_TOOLS
from tests.support.tools import Conda, Debian

pytestmark = [pytest.mark.needs(*SANDBOX_TOOLS, Debian("socat")), *RELEASE_MARKS]


@pytest.fixture
def engine(app):
    with new_engine(app) as started:
        yield started


@pytest.fixture
def image(release, app):
    return Image(release.files / f"lockstead-{release.version}-image-{release.arch}.tar", app / "image")


def test_the_image_is_for_this_cpu_and_has_a_health_check(release, image):
    check(image.arch == release.arch, f"an image for {release.arch}", image.arch)
    check("Healthcheck" in image.config, "the image has a health check")


def test_the_image_runs_a_node_with_and_without_tls(engine, image):
    lockstead = image.root / "lockstead"
    check(image.config["User"] == "65532:65532", "the image doesn't run as root", image.config["User"])
    check((image.root / "tmp").stat().st_mode & 0o7777 == 0o1777, "/tmp is open to all")

    plain = Container(engine, image, "plain")
    check(not plain.is_healthy(), "the health check fails while no node runs")
    plain.start()
    plain.publish("127.0.0.1", 7401, 7401)
    plain.until_healthy()
    run(lockstead, "acquire", "job", "--endpoints", "http://127.0.0.1:7401")
    check("job" in run(*plain.inside(["lockstead", "list"])), "the program is on the PATH, and shows the lock")
    plain.stop()

    certs = engine.folder / "certs"
    run(lockstead, "cert", "new", certs, "--node", "secure")
    environment = dict(re.findall(r"^(LOCKSTEAD_\w+)=(.*)", section("docs/containers.md", "The image"), re.MULTILINE))
    command = ["serve", "--data-dir=/data", "--tls-dir=/tls", "--bootstrap"]
    command += ["--listen=0.0.0.0:7401", "--advertise=secure:7401"]
    files = {"/tls": certs / "secure"}
    secure = Container(engine, image, "secure", command=command, environment=environment, read_only=True, files=files)
    secure.start()
    secure.until_healthy()
    secure.stop()


# Debian 12 has only the first version of Compose.
@pytest.mark.needs(Conda("docker-compose=5.5.1"))
def test_the_nodes_of_the_compose_file_keep_a_lock_through_restarts(release, engine, image):
    compose_file = release.files / f"lockstead-{release.version}-compose.yaml"
    services = json.loads(run("docker-compose", "--file", compose_file, "config", "--format", "json"))["services"]
    check(len(services) == 3, "three nodes", list(services))
    volumes = {(volume["source"], volume["target"]) for service in services.values() for volume in service["volumes"]}
    check(volumes == {(name, "/data") for name in services}, "each node has a volume of its own", volumes)

    nodes = []
    for name, service in services.items():
        check(service["image"] == image.name, f"the image is {image.name}", service["image"])
        options = {option: service[option] for option in ("command", "environment", "read_only")}
        nodes.append(Container(engine, image, name, **options))
        for port in service["ports"]:
            check(port.get("host_ip") == "127.0.0.1", "ports are published on loopback only", port)
            nodes[-1].publish(port["host_ip"], port["published"], port["target"])
    for node in nodes:
        node.start()
    for node in nodes:
        node.until_healthy()

    endpoints = re.search("LOCKSTEAD_ENDPOINTS=(.*)", section("docs/containers.md", "Compose"))[1]
    lockstead = partial(run, image.root / "lockstead", LOCKSTEAD_ENDPOINTS=endpoints)
    # The host can't resolve the nodes' names, so followers must pass the calls on.
    for number, endpoint in enumerate(endpoints.split(",")):
        lockstead("exec", f"through/{number}", "--endpoints", endpoint, "--", "true")
    lockstead("acquire", "held", "--ttl", "1h")
    for node in nodes:
        node.stop()
        lockstead("exec", f"without/{node.name}", "--timeout", "60s", "--", "true")
        node.start()
        node.until_healthy()
        lockstead("get", "held")

    for step in Container.stop, Container.start, Container.until_healthy:
        for node in nodes:
            step(node)
    lockstead("get", "held")
