"""Debian's Docker Engine, with a network, mounts, processes, cgroups and storage of its own, and Compose as its plugin.

It keeps the defaults that a container can notice: runc, seccomp, overlay2, iptables, and the timer of health checks.
"""

import json
import shlex
from contextlib import contextmanager

from tests.deploy.packages.engine import COMPOSE, ENGINE_TOOLS, SOCKET, Engine, engine_host
from tests.support.cgroups import cgroup_subtree
from tests.support.tools import Unpacked

DOCKER_TOOLS = *ENGINE_TOOLS, Unpacked("docker.io", "containerd", "runc")

SETTINGS = {
    "hosts": [SOCKET],
    "group": "root",
    "data-root": "/run/docker-data",
    "deprecated-key-path": "/run/docker-key.json",
    "storage-driver": "overlay2",
    "exec-opts": ["native.cgroupdriver=cgroupfs"],
    "log-level": "warn",
}


class Docker(Engine):
    READ_ONLY = ("--read-only",)
    BUILD_OPTIONS = ("--pull=false",)

    def finds_healthy(self, container):
        return container.inspect()["State"]["Health"]["Status"] == "healthy"

    def run_health_checks(self):
        """The daemon has a timer for them."""


@contextmanager
def new_docker(folder):
    (folder / "daemon.json").write_text(json.dumps(SETTINGS))
    plugins = folder / ".docker/cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(COMPOSE.folder / "bin/docker-compose")
    # The daemon would load modules into the machine's kernel, whether it needs them or not.
    (folder / "modprobe").symlink_to("/bin/false")
    docker = Docker(folder, TMPDIR="/run")
    quoted = shlex.quote(str(folder))
    script = [
        # The daemon and its containerd would write to /etc and /opt. Only the test's folder stays writable.
        f"mount --bind {quoted} {quoted}",
        "mount -o remount,bind,ro /",
        f"dockerd --config-file={quoted}/daemon.json",
    ]
    with (
        cgroup_subtree() as cgroup,
        engine_host(folder) as sandbox,
        docker.serving(sandbox, cgroup.confined(), "\n".join(script)),
    ):
        yield docker
