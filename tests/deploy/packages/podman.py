"""Podman, with a network, mounts, processes and storage of its own, and Docker's Compose as a client of its API.

It uses no cgroups, because they would outlive the sandbox. It has no systemd either, whose timers start Podman's health
checks, so the tests ask for each check.
"""

from contextlib import contextmanager
from pathlib import Path

from tests.deploy.packages.engine import ENGINE_TOOLS, SOCKET, Engine, engine_host
from tests.deploy.packages.support import run
from tests.support.tools import Debian

PODMAN_TOOLS = (
    *ENGINE_TOOLS,
    Debian("podman", "crun"),
    Debian("/usr/lib/podman/netavark=netavark", "/usr/lib/podman/aardvark-dns=aardvark-dns"),
)
STATE = Path("/var/lib/containers")

FILES = {
    "containers.conf": f"""
[containers]
cgroups = "disabled"
# Podman's own limits may be above those that the test is allowed to set.
default_ulimits = []
log_driver = "k8s-file"

[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
pull_policy = "never"
runtime = "crun"

[network]
network_backend = "netavark"
network_config_dir = "{STATE}/networks"
""",
    "storage.conf": f"""
[storage]
# This driver works on any file system.
driver = "vfs"
graphroot = "{STATE}/storage"
runroot = "/run/containers/storage"
""",
    "docker": """#!/bin/sh
if [ "$1" = compose ]; then shift; exec docker-compose "$@"; fi
exec podman "$@"
""",
}


class Podman(Engine):
    # Podman would add a writable /tmp and /run, which Docker and Kubernetes don't.
    READ_ONLY = "--read-only", "--read-only-tmpfs=false"
    BUILD_OPTIONS = "--pull-never", "--layers=false"

    def finds_healthy(self, container):
        return self.attempt("healthcheck", "run", container.name).returncode == 0

    def run_health_checks(self):
        for container in self.containers():
            self.finds_healthy(container)


@contextmanager
def new_podman(folder):
    for name, text in FILES.items():
        (folder / name).write_text(text)
    (folder / "docker").chmod(0o755)
    podman = Podman(
        folder,
        CONTAINERS_CONF=folder / "containers.conf",
        CONTAINERS_STORAGE_CONF=folder / "storage.conf",
        DISABLE_HC_SYSTEMD="true",
    )
    with engine_host(folder) as sandbox:
        for path in "/sys/fs/cgroup", STATE:
            run("mount", "--mkdir", "--types=tmpfs", "tmpfs", path)
        # The bridge's MAC address changes as containers come and go. Unless the kernel announces that, the
        # other containers can't reach their name server until their ARP entries expire.
        Path("/proc/sys/net/ipv4/conf/all/arp_notify").write_text("1")
        unshare = "unshare", "--pid", "--fork", "--mount-proc"
        with podman.serving(sandbox, unshare, f"podman system service --time=0 {SOCKET}"):
            yield podman
