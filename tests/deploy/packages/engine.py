"""A stand-in for a container engine: chroot and namespaces, a bridge, DNS and published ports.

It changes the network and the mounts of its process, so it needs namespaces of its own, which take it all with them.
"""

import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import tarfile
import threading

from tests.support.expect import eventually
from tests.deploy.packages.support import attempt, check, run

NETWORK = "10.213.0"
GATEWAY = f"{NETWORK}.1"


class Image:
    """An archive as `docker load` reads it, unpacked."""

    def __init__(self, archive, folder):
        self.root = folder
        with tarfile.open(archive) as files:
            (manifest,) = json.load(files.extractfile("manifest.json"))
            description = json.load(files.extractfile(manifest["Config"]))
            folder.mkdir()
            for layer in manifest["Layers"]:
                unpack = "tar", "--extract", "--numeric-owner", "--directory", folder
                subprocess.run(unpack, input=files.extractfile(layer).read(), check=True)
        self.names, self.arch, self.config = manifest["RepoTags"], description["architecture"], description["config"]


class Engine:
    def __init__(self, folder):
        check(os.getpid() == 1, "namespaces of its own")
        self.folder, self.addresses = folder, {}
        # For the names of the network namespaces.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        ip(
            "link set lo up",
            "link add engine type bridge",
            f"address add {GATEWAY}/24 dev engine",
            "link set engine up",
        )
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind((GATEWAY, 53))
        threading.Thread(target=self.answer_dns, args=[server], daemon=True).start()

    def answer_dns(self, server):
        """Answers for the names of the containers, with IPv4 addresses only (RFC 1035, section 4.1)."""
        while True:
            query, sender = server.recvfrom(512)
            end = query.index(0, 12) + 5
            address = self.addresses.get(query[13 : end - 5].decode(errors="replace"))
            record = b""
            if address and query[end - 4 : end - 2] == b"\0\1":
                record = struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
            header = struct.pack("!HHHHH", 0x8580 if address else 0x8583, 1, bool(record), 0, 0)
            server.sendto(query[:2] + header + query[12:end] + record, sender)

    def connect(self, name):
        """Makes the network namespace of a container, and returns its address."""
        address = self.addresses[name] = f"{NETWORK}.{len(self.addresses) + 2}"
        ip(f"netns add {name}", f"link add {name} up master engine type veth peer eth0 netns {name}")
        ip(*(f"-n {name} {step}" for step in ("link set lo up", "link set eth0 up", f"addr add {address}/24 dev eth0")))
        return address


class Container:
    def __init__(self, engine, image, name, *, command=None, environment=None, read_only=False, files=None):
        """`files` are folders to put into the container, by their paths there."""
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
            self.process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)

    def stop(self):
        """By SIGTERM to its process 1. The signal also reaches `unshare`, which ignores it."""
        os.killpg(self.process.pid, signal.SIGTERM)
        check(self.process.wait(60) == 0, f"{self.name} exits with 0", self.log.read_text())

    def publish(self, host, published, target):
        listen = f"TCP-LISTEN:{published},bind={host},reuseaddr,fork"
        forwarder = subprocess.Popen(["socat", listen, f"TCP:{self.address}:{target}"], stderr=subprocess.DEVNULL)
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


def ip(*commands):
    for command in commands:
        run("ip", *command.split())
