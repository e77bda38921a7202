"""Trains an instrumented program on three local nodes. deploy/release runs it.

usage: train.py PROGRAM FOLDER

The raw profiles go into the folder. The compiler takes code that never runs here for cold, and may make it slower. So the
training does a little of everything that users wait for.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

HOST = "127.0.0.1"
NODES = range(3)
STEP_SECONDS_MAX = 120
LOADS = (
    "acquire --clients=1",
    "acquire --clients=16",
    "acquire --clients=64",
    "acquire --clients=16 --combined",
    "acquire --clients=256 --combined",
    "renew --clients=64",
    "renew --clients=64 --combined",
    "hand-over --clients=16",
    "refuse --clients=16",
)
REDIS_RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end"


class TrainingError(Exception):
    """A step that has failed."""


class Cluster:
    """Three nodes, and the commands of their users."""

    def __init__(self, program: Path, folder: Path, profiles: Path, scheme: str) -> None:
        self.program = program
        self.folder = folder
        self.profiles = profiles
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}
        ports = iter(free_ports(3 * len(NODES)))
        self.ports = [{kind: next(ports) for kind in ("listen", "peer-listen", "redis-listen")} for _ in NODES]
        addresses = [f"{HOST}:{ports['listen']}" for ports in self.ports]
        self.options = ["--bootstrap", f"--join={','.join(addresses)}"]
        # The caller's settings must not lead a command to a real cluster.
        self.variables = {name: value for name, value in os.environ.items() if not name.startswith("LOCKSTEAD_")}
        self.variables["LOCKSTEAD_ENDPOINTS"] = ",".join(f"{scheme}://{address}" for address in addresses)
        # With %m, all commands add to one file.
        self.variables["LLVM_PROFILE_FILE"] = "commands-%m.profraw"

    def run(self, line: str) -> str:
        ran = subprocess.run(
            [self.program, *line.split()],
            cwd=self.folder,
            env=self.variables,
            capture_output=True,
            text=True,
            timeout=STEP_SECONDS_MAX,
            check=False,
        )
        if ran.returncode != 0:
            raise TrainingError(f"`lockstead {line}` exited with {ran.returncode}: {ran.stderr.strip()}")
        return ran.stdout

    def bench(self, load: str, seconds: int) -> None:
        measured = json.loads(self.run(f"bench {load} --seconds={seconds} --json"))
        if measured["failed"]:
            raise TrainingError(f"{measured['failed']} operations of `lockstead bench {load}` failed")

    @contextmanager
    def beside(self, line: str) -> Iterator[subprocess.Popen[bytes]]:
        command = [str(self.program), *line.split()]
        with subprocess.Popen(command, cwd=self.folder, env=self.variables, stdout=subprocess.DEVNULL) as process:
            try:
                yield process
            finally:
                process.kill()

    def start(self, node: int) -> None:
        listeners = [f"--{kind}={HOST}:{port}" for kind, port in self.ports[node].items()]
        command = [str(self.program), "serve", f"--data-dir=node-{node}", *listeners, *self.options]
        variables = {"LLVM_PROFILE_FILE": "node-%p.profraw", "LOCKSTEAD_EXIT_WITH_PARENT": str(os.getpid())}
        with (self.folder / "nodes.log").open("ab") as log:
            self.nodes[node] = subprocess.Popen(command, cwd=self.folder, env=variables, stdout=log, stderr=log)

    def stop(self, node: int) -> None:
        """A node writes its profile only if it exits by itself."""
        process = self.nodes[node]
        process.terminate()
        if code := process.wait(STEP_SECONDS_MAX):
            raise TrainingError(f"a node exited with {code}")
        profile = self.folder / f"node-{process.pid}.profraw"
        if not profile.exists() or not profile.stat().st_size:
            raise TrainingError("a node has written no profile")

    @contextmanager
    def running(self) -> Iterator[None]:
        try:
            for node in NODES:
                self.start(node)
            self.run("status --wait=60s")
            yield
            for node in NODES:
                self.stop(node)
        except Exception:
            lines = (self.folder / "nodes.log").read_text(errors="replace").splitlines()
            print("The end of the nodes' log:", *lines[-20:], sep="\n", file=sys.stderr)
            raise
        finally:
            for process in self.nodes.values():
                process.kill()
                process.wait()
        for profile in self.folder.glob("*.profraw"):
            shutil.move(profile, self.profiles / f"{self.folder.name}-{profile.name}")


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for _ in range(count)]


def take_redis_locks(port: int) -> None:
    """The program has no command that speaks this protocol."""
    with socket.create_connection((HOST, port), STEP_SECONDS_MAX) as connection, connection.makefile("rb") as replies:
        for number in range(300):
            key = f"redis/{number}"
            for words in ("SET", key, "value", "NX", "PX", "30000"), ("EVAL", REDIS_RELEASE, "1", key, "value"):
                request = f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
                connection.sendall(request.encode())
                if (reply := replies.readline()) not in (b"+OK\r\n", b":1\r\n"):
                    raise TrainingError(f"the Redis command {words[0]} got {reply!r}")


def train_without_tls(cluster: Cluster) -> None:
    with cluster.running():
        for load in LOADS:
            cluster.bench(load, seconds=2)
        with (
            cluster.beside("watch --prefix="),
            cluster.beside("bench renew --clients=1000 --combined --seconds=4") as renewals,
        ):
            while renewals.poll() is None:
                cluster.run("list --json")
                cluster.run("exec training --wait=10s -- true")
            if renewals.returncode != 0:
                raise TrainingError(f"`lockstead bench renew` exited with {renewals.returncode}")
        for line in "top", "waiting", "history training", "backup save backup", "exec --file training.lock -- true":
            cluster.run(line)
        for node in NODES:
            take_redis_locks(cluster.ports[node]["redis-listen"])
            cluster.stop(node)
            cluster.start(node)
            cluster.run("status --wait=60s")


def train_with_tls(cluster: Cluster) -> None:
    cluster.run(f"cert new certs --node={HOST}")
    cluster.options.append(f"--tls-dir=certs/{HOST}")
    cluster.variables |= {"LOCKSTEAD_CA": "certs/ca.pem", "LOCKSTEAD_CERT": "certs/admin.pem"}
    with cluster.running():
        cluster.variables["LOCKSTEAD_KEY"] = cluster.run("key new training --allow=acquire:*").strip()
        del cluster.variables["LOCKSTEAD_CERT"]
        for load in LOADS:
            cluster.bench(load, seconds=1)
        cluster.run("exec training -- true")


def main(program: Path, profiles: Path) -> None:
    profiles.mkdir()
    for scheme, train in ("https", train_with_tls), ("http", train_without_tls):
        with TemporaryDirectory(prefix="lockstead-training-") as folder:
            train(Cluster(program, Path(folder), profiles, scheme))


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]).absolute(), Path(sys.argv[2]))
    except (TrainingError, OSError, subprocess.TimeoutExpired) as error:
        sys.exit(f"training: {error}")
