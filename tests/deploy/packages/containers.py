"""The image and the Compose file, run by the stand-in of engine.py. Each check runs this file in new namespaces."""

import json
import re
import sys
from functools import partial
from pathlib import Path

from tests.deploy.packages.engine import Container, Engine, Image
from tests.support.expect import Unexpected
from tests.deploy.packages.support import check, run, section


def image_alone(engine, image, compose_file):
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


def compose(engine, image, compose_file):
    services = json.loads(run("docker-compose", "--file", compose_file, "config", "--format", "json"))["services"]
    check(len(services) == 3, "three nodes", list(services))
    volumes = {(volume["source"], volume["target"]) for service in services.values() for volume in service["volumes"]}
    check(volumes == {(name, "/data") for name in services}, "each node has a volume of its own", volumes)

    nodes = []
    for name, service in services.items():
        check(service["image"] in image.names, f"the image is {image.names}", service["image"])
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


def in_namespaces(scenario, release, app):
    isolated = "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"
    archive = release.files / f"lockstead-{release.version}-image-{release.arch}.tar"
    compose_file = release.files / f"lockstead-{release.version}-compose.yaml"
    run(*isolated, sys.executable, __file__, scenario, app, archive, compose_file, release.arch)


SCENARIOS = {"image": image_alone, "compose": compose}
CHECKS = {scenario: partial(in_namespaces, scenario) for scenario in SCENARIOS}


def main(scenario, folder, archive, compose_file, arch):
    try:
        image = Image(archive, Path(folder, "image"))
        check(image.arch == arch, f"an image for {arch}", image.arch)
        check("Healthcheck" in image.config, "the image has a health check")
        SCENARIOS[scenario](Engine(Path(folder)), image, compose_file)
    except Unexpected as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(*sys.argv[1:])
