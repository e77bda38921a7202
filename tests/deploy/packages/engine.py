"""A container engine in a sandbox, and its containers. podman.py and docker.py have what differs between the engines."""

import json
import os
import shlex
import subprocess
from abc import ABC, abstractmethod
from contextlib import contextmanager
from pathlib import Path

from tests.deploy.packages.support import attempt, check, run
from tests.support.expect import PATIENCE, eventually
from tests.support.name_server import NameServer
from tests.support.sandbox import SANDBOX_TOOLS, sandboxed
from tests.support.tools import Conda, Debian

# Debian 12 has only the first version of Compose.
COMPOSE = Conda("docker-compose=5.5.1")
ENGINE_TOOLS = *SANDBOX_TOOLS, Debian("iptables"), COMPOSE
COMMAND_SECONDS_MAX = 180
# It stands in for the host's, and knows no names. An engine would replace a loopback address with public name servers.
NAME_SERVER = "10.213.0.1"
# No engine or client has this as its default.
SOCKET = "unix:///run/engine-under-test.sock"


class Engine(ABC):
    """In its commands, `docker` is the engine's own client, as the manual expects."""

    # The options that make all of a container's root file system read-only.
    READ_ONLY: tuple[str, ...]
    # The options with which a build pulls nothing.
    BUILD_OPTIONS: tuple[str, ...]

    def __init__(self, folder, **variables):
        self.folder = folder
        self.service = None
        variables |= {"PATH": f"{folder}:{os.environ['PATH']}", "HOME": folder}
        variables |= {"DOCKER_HOST": SOCKET, "OTEL_SDK_DISABLED": "true"}
        # The caller's variables could lead to another engine.
        self.environment = ["env", "--ignore-environment", *(f"{name}={value}" for name, value in variables.items())]

    @abstractmethod
    def finds_healthy(self, container):
        """The verdict of the image's health check."""

    @abstractmethod
    def run_health_checks(self):
        """Runs the check of each container, unless the engine has a timer for that."""

    @contextmanager
    def serving(self, sandbox, unshare, script):
        """Runs a script whose last line is the engine's service. The service ends with the sandbox.

        An engine needs a /proc that shows its own pids, so the words of `unshare` must give it a PID namespace and mounts
        of its own. The shell stays as the first process there, and reaps orphans.
        """
        self.service = sandbox.start(*unshare, *self.environment, "bash", "-ec", f"{script} & wait $!")

        def listens():
            check(self.service.poll() is None, "the engine runs", f"exit code {self.service.returncode}")
            return Path(SOCKET.removeprefix("unix://")).exists()

        eventually("the engine's API listens", listens, within=PATIENCE)
        try:
            yield self
        finally:
            # Pytest shows this after a failure.
            for container in self.containers("--all"):
                print(f"--- {container.name}\n{self.attempt('logs', '--tail=20', container.name).stdout}")

    def beside(self, *command):
        """The words that run a command in the engine's namespaces and folder."""
        namespaces = f"/proc/{self.service.pid}/ns"
        enter = "nsenter", f"--pid={namespaces}/pid_for_children", f"--mount={namespaces}/mnt", f"--wdns={self.folder}"
        return [*enter, *self.environment, "timeout", "--signal=KILL", str(COMMAND_SECONDS_MAX), *command]

    def run(self, *words):
        return run(*self.beside("docker", *words))

    def attempt(self, *words):
        return attempt(*self.beside("docker", *words))

    def shell(self, line):
        return run(*self.beside("sh", "-ec", line))

    def in_background(self, line):
        return subprocess.Popen(self.beside(*shlex.split(line)), stdin=subprocess.DEVNULL)

    def build(self, name, context):
        self.run("build", *self.BUILD_OPTIONS, f"--tag={name}", context)

    def start(self, name, *words):
        """Starts a container. The words are those of `docker run`."""
        self.run("run", "--detach", "--pull=never", "--name", name, *words)
        return Container(self, name)

    def containers(self, *options):
        """Those that run, or those that the options of `docker ps` select."""
        return [Container(self, name) for name in sorted(self.run("ps", "--format={{.Names}}", *options).split())]


class Container:
    def __init__(self, engine, name):
        self.engine = engine
        self.name = name

    def inspect(self):
        return json.loads(self.engine.run("container", "inspect", self.name))[0]

    def log(self):
        return self.engine.run("logs", self.name)

    def process(self):
        """The folder in /proc of its PID 1. It shows what the kernel enforces, and not only what the engine was asked for."""
        return Path(f"/proc/{self.engine.service.pid}/root/proc/{self.inspect()['State']['Pid']}")

    def process_status(self):
        lines = (self.process() / "status").read_text().splitlines()
        return {name.removesuffix(":"): values for name, *values in map(str.split, lines)}

    def is_read_only(self, path):
        return bool(os.statvfs(f"{self.process()}/root{path}").f_flag & os.ST_RDONLY)

    def is_healthy(self):
        return self.engine.finds_healthy(self)

    def until(self, what, probe):
        """Waits for a condition, but not for one of a container that has ended."""

        def holds():
            check(self.inspect()["State"]["Running"], f"{self.name} runs")
            return probe()

        eventually(f"{self.name} {what}", holds, within=PATIENCE)

    def until_healthy(self):
        self.until("is healthy", self.is_healthy)

    def until_logged(self, text):
        self.until(f"prints '{text}'", lambda: text in self.log())

    def exit_code(self):
        """Waits for its end."""
        return int(self.engine.run("wait", self.name))

    def stop(self):
        """Returns its exit code, which is 137 if the engine had to kill it."""
        self.engine.run("stop", self.name)
        return self.exit_code()


@contextmanager
def engine_host(folder):
    """A sandbox with its own /run and its own name server. It has no route out."""
    (folder / "resolv.conf").write_text(f"nameserver {NAME_SERVER}\n")
    with sandboxed() as sandbox:
        run("mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf")
        for path in "/run", "/dev/shm":
            run("mount", "--types=tmpfs", "tmpfs", path)
        # A runtime gives a container's stdin to the container's user. That must not change the machine's /dev/null.
        run("cp", "--archive", "/dev/null", "/run/null")
        run("mount", "--bind", "/run/null", "/dev/null")
        run("ip", "address", "add", NAME_SERVER, "dev", "lo")
        with NameServer(NAME_SERVER):
            yield sandbox
