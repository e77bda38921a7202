"""Podman, with a network, mounts, processes and storage of its own, and Docker's Compose as a client of its API.

It uses no cgroups, because they would outlive the sandbox. It has no systemd either, whose timers start Podman's health
checks, so the tests ask for each check.
"""

import json
import os
import shlex
import subprocess
from contextlib import contextmanager
from pathlib import Path

from tests.deploy.packages.support import attempt, check, run
from tests.support.expect import PATIENCE, eventually
from tests.support.name_server import NameServer
from tests.support.sandbox import SANDBOX_TOOLS, sandboxed
from tests.support.tools import Conda, Debian

ENGINE_TOOLS = (
    *SANDBOX_TOOLS,
    Debian("podman", "crun", "iptables"),
    Debian("/usr/lib/podman/netavark=netavark", "/usr/lib/podman/aardvark-dns=aardvark-dns"),
)
# Debian 12 has only the first version of Compose.
COMPOSE = Conda("docker-compose=5.5.1")
COMMAND_SECONDS_MAX = 180
# It stands in for the host's, and knows no names. Podman would replace a loopback address with public name servers.
NAME_SERVER = "10.213.0.1"
SOCKET = Path("/run/podman.sock")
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
    "resolv.conf": f"nameserver {NAME_SERVER}\n",
    # For the commands of the manual.
    "docker": """#!/bin/sh
if [ "$1" = compose ]; then shift; exec docker-compose "$@"; fi
exec podman "$@"
""",
}


class Engine:
    def __init__(self, sandbox, folder):
        self.sandbox = sandbox
        self.folder = folder
        # The caller's variables could lead to another engine.
        self.environment = [
            *("env", "--ignore-environment", f"PATH={folder}:{os.environ['PATH']}", f"HOME={folder}"),
            *(f"CONTAINERS_CONF={folder}/containers.conf", f"CONTAINERS_STORAGE_CONF={folder}/storage.conf"),
            *(f"DOCKER_HOST=unix://{SOCKET}", "DISABLE_HC_SYSTEMD=true", "OTEL_SDK_DISABLED=true"),
        ]
        # Podman needs a /proc that shows its own pids, and a first process that reaps orphans, as the shell does.
        namespaces = "unshare", "--pid", "--fork", "--mount-proc"
        service = f"podman system service --time=0 unix://{SOCKET} & wait"
        self.service = sandbox.start(*namespaces, *self.environment, "bash", "-c", service)
        eventually("Podman's API listens", SOCKET.exists, within=PATIENCE)

    def beside(self, *command):
        """The words that run a command in Podman's namespaces and folder."""
        namespaces = f"/proc/{self.service.pid}/ns"
        enter = "nsenter", f"--pid={namespaces}/pid_for_children", f"--mount={namespaces}/mnt", f"--wdns={self.folder}"
        return [*enter, *self.environment, "timeout", "--signal=KILL", str(COMMAND_SECONDS_MAX), *command]

    def podman(self, *words):
        return run(*self.beside("podman", *words))

    def attempt(self, *words):
        return attempt(*self.beside("podman", *words))

    def shell(self, line):
        return run(*self.beside("sh", "-ec", line))

    def in_background(self, line):
        return subprocess.Popen(self.beside(*shlex.split(line)), stdin=subprocess.DEVNULL)

    def start(self, name, *words):
        """Starts a container. The words are those of `podman run`."""
        self.podman("run", "--detach", "--name", name, *words)
        return Container(self, name)

    def containers(self, *options):
        """Those that run, or those that the options of `podman ps` select."""
        return [Container(self, name) for name in sorted(self.podman("ps", "--format={{.Names}}", *options).split())]


class Container:
    def __init__(self, engine, name):
        self.engine = engine
        self.name = name

    def inspect(self):
        return json.loads(self.engine.podman("container", "inspect", self.name))[0]

    def log(self):
        return self.engine.podman("logs", self.name)

    def process(self):
        """The folder in /proc of its PID 1. It shows what the kernel enforces, and not only what Podman was asked for."""
        return Path(f"/proc/{self.engine.service.pid}/root/proc/{self.inspect()['State']['Pid']}")

    def process_status(self):
        lines = (self.process() / "status").read_text().splitlines()
        return {name.removesuffix(":"): values for name, *values in map(str.split, lines)}

    def is_read_only(self, path):
        return bool(os.statvfs(f"{self.process()}/root{path}").f_flag & os.ST_RDONLY)

    def passes_health_check(self):
        return self.engine.attempt("healthcheck", "run", self.name).returncode == 0

    def until(self, what, probe):
        """Waits for a condition, but not for one of a container that has ended."""

        def holds():
            check(self.inspect()["State"]["Running"], f"{self.name} runs")
            return probe()

        eventually(f"{self.name} {what}", holds, within=PATIENCE)

    def until_healthy(self):
        self.until("is healthy", self.passes_health_check)

    def until_logged(self, text):
        self.until(f"prints '{text}'", lambda: text in self.log())

    def exit_code(self):
        """Waits for its end."""
        return int(self.engine.podman("wait", self.name))

    def stop(self):
        """Returns its exit code, which is 137 if Podman had to kill it."""
        self.engine.podman("stop", self.name)
        return self.exit_code()


@contextmanager
def new_engine(folder):
    for name, text in FILES.items():
        (folder / name).write_text(text)
    (folder / "docker").chmod(0o755)
    with sandboxed() as sandbox:
        run("mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf")
        for path in "/run", "/dev/shm", "/sys/fs/cgroup", STATE:
            run("mount", "--mkdir", "--types=tmpfs", "tmpfs", path)
        # crun gives a container's stdin to the container's user. That must not change the machine's /dev/null.
        run("cp", "--archive", "/dev/null", "/run/null")
        run("mount", "--bind", "/run/null", "/dev/null")
        run("ip", "address", "add", NAME_SERVER, "dev", "lo")
        # The bridge's MAC address changes as containers come and go. Unless the kernel announces that, the
        # other containers can't reach their name server until their ARP entries expire.
        Path("/proc/sys/net/ipv4/conf/all/arp_notify").write_text("1")
        engine = Engine(sandbox, folder)
        try:
            with NameServer(NAME_SERVER):
                yield engine
        finally:
            # Pytest shows this after a failure.
            for container in engine.containers("--all"):
                print(f"--- {container.name}\n{engine.attempt('logs', '--tail=20', container.name).stdout}")
