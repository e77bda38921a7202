"""A stand-in for a container engine: chroot and namespaces, a bridge, DNS and published ports.

It changes the network and the mounts, so it runs in a sandbox, which takes it all with it.
"""

import os
import shutil
import signal
import subprocess
from contextlib import contextmanager

from tests.deploy.packages.support import attempt, check, run
from tests.support.expect import eventually
from tests.support.name_server import NameServer
from tests.support.sandbox import sandboxed

NETWORK = "10.213.0"
GATEWAY = f"{NETWORK}.1"


class Engine:
    def __init__(self, sandbox, dns, folder):
        self.sandbox = sandbox
        self.addresses = dns.addresses
        self.folder = folder

    def connect(self, name):
        """Makes the network namespace of a container, and returns its address."""
        address = self.addresses[name] = f"{NETWORK}.{len(self.addresses) + 2}"
        ip(f"netns add {name}", f"link add {name} up master engine type veth peer eth0 netns {name}")
        ip(*(f"-n {name} {step}" for step in ("link set lo up", "link set eth0 up", f"addr add {address}/24 dev eth0")))
        return address


class Container:
    def __init__(self, engine, image, name, *, command=None, environment=None, read_only=False, files=None):
        """`files` are folders to put into the container, by their paths there."""
        self.sandbox = engine.sandbox
        self.image, self.name, self.address = image, name, engine.connect(name)
        self.command = image.config["Entrypoint"] + (command or image.config["Cmd"])
        self.environment = dict(pair.split("=", 1) for pair in image.config["Env"]) | (environment or {})
        self.root, self.log, self.process = engine.folder / name, engine.folder / f"{name}.log", None

        run("cp", "--archive", image.root, self.root)
        for folder in "dev", "etc", "proc":
            (self.root / folder).mkdir(exist_ok=True)
        (self.root / "etc/resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        (self.root / "etc/hosts").write_text("127.0.0.1 localhost\n")
        # The static program must not try to load such modules.
        (self.root / "etc/nsswitch.conf").write_text("hosts: myhostname\n")
        for path, folder in (files or {}).items():
            shutil.copytree(folder, self.root / path[1:])
            run("chown", "--recursive", image.config["User"], self.root / path[1:])
        run("mount", "--bind", self.root, self.root)
        # Every engine provides these.
        for device in "dev/null", "dev/random", "dev/urandom":
            (self.root / device).touch()
            run("mount", "--bind", f"/{device}", self.root / device)
        run("mount", "-t", "proc", "proc", self.root / "proc")
        for volume in image.config["Volumes"]:
            run("mount", "--bind", self.root / volume[1:], self.root / volume[1:])
        if read_only:
            run("mount", "-o", "remount,bind,ro", self.root)

    def inside(self, command):
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        chroot = shutil.which("chroot"), f"--userspec={self.image.config['User']}", self.root
        return ["nsenter", f"--net=/run/netns/{self.name}", "env", "-i", *variables, *chroot, *command]

    def start(self):
        with self.log.open("a") as log:
            command = "unshare", "--pid", "--fork", *self.inside(self.command)
            self.process = self.sandbox.start(*command, stdout=log, stderr=log, start_new_session=True)

    def stop(self):
        """By SIGTERM to its process 1. The signal also reaches `unshare`, which ignores it."""
        os.killpg(self.process.pid, signal.SIGTERM)
        check(self.process.wait(60) == 0, f"{self.name} exits with 0", self.log.read_text())

    def publish(self, host, published, target):
        listen = f"TCP-LISTEN:{published},bind={host},reuseaddr,fork"
        forwarder = self.sandbox.start("socat", listen, f"TCP:{self.address}:{target}", stderr=subprocess.DEVNULL)
        eventually(f"port {published} is open", lambda: f"{host}:{published} " in run("ss", "-Hltn"))
        return forwarder

    def is_healthy(self):
        kind, *command = self.image.config["Healthcheck"]["Test"]
        check(kind == "CMD", "a health check that needs no shell", kind)
        return attempt(*self.inside(command)).returncode == 0

    def until_healthy(self):
        def is_up():
            check(self.process.poll() is None, f"{self.name} runs", self.log.read_text())
            return self.is_healthy()

        eventually(f"{self.name} is healthy", is_up, within=90)


@contextmanager
def new_engine(folder):
    with sandboxed() as sandbox:
        # For the names of the network namespaces.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        ip("link add engine type bridge", f"address add {GATEWAY}/24 dev engine", "link set engine up")
        with NameServer(GATEWAY) as dns:
            yield Engine(sandbox, dns, folder)


def ip(*commands):
    for command in commands:
        run("ip", *command.split())
