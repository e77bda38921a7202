"""Real nodes of any release, for the scripts in this folder."""

import http.client
import json
import os
import re
import socket
import subprocess
import sys
from pathlib import Path

from tests.support.cluster import Certificates
from tests.support.ports import LOOPBACK, free_port
from tests.support.expect import Unexpected, eventually
from tests.support.redisson_clients import LOCK, UNLOCK

__all__ = [
    "LOCK",
    "LOOPBACK",
    "PATIENCE",
    "UNLOCK",
    "Certificates",
    "Node",
    "Unexpected",
    "eventually",
    "free_port",
    "require",
]

# In seconds. Only a failure takes this long.
PATIENCE = 60


def require(condition, complaint):
    if not condition:
        raise Unexpected(complaint)


class Node:
    """A node that keeps its directory and its options, whichever binary runs it. It ends with this process."""

    def __init__(self, number, folder, certificates, ports):
        self.id, self.folder, self.certificates = number, folder, certificates
        self.api, self.peer = (f"{LOOPBACK}:{port}" for port in ports)
        self.url = f"{'https' if certificates else 'http'}://{self.api}"
        self.log = folder / f"node-{number}.log"
        self.options, self.variables, self.process = [f"--node-id={number}"], {}, None

    def environment(self):
        """Makes a command use this node, as the administrator."""
        variables = {name: value for name, value in os.environ.items() if not name.startswith("LOCKSTEAD_")}
        if self.certificates:
            variables |= {"LOCKSTEAD_CA": self.certificates.ca, "LOCKSTEAD_CERT": self.certificates.admin}
        return variables | {"LOCKSTEAD_ENDPOINTS": self.url}

    def start(self, binary):
        command = [binary, "serve", f"--data-dir=d{self.id}", "--listen", self.api, "--peer-listen", self.peer]
        command += ["--tls-dir", self.certificates.of_nodes] if self.certificates else []
        variables = self.environment() | self.variables | {"LOCKSTEAD_EXIT_WITH_PARENT": str(os.getpid())}
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                command + self.options, cwd=self.folder, env=variables, stdout=log, stderr=log
            )

    def stop(self):
        self.process.terminate()
        self.must_exit(0)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def must_exit(self, code):
        found = self.process.wait(PATIENCE)
        require(found == code, f"node {self.id} exited with {found}, not {code}")

    def run(self, *command):
        return subprocess.run(
            command, check=False, env=self.environment(), capture_output=True, text=True, timeout=2 * PATIENCE
        )

    def output(self, *command):
        ran = self.run(*command)
        require(ran.returncode == 0, ran)
        return ran.stdout

    def ask(self, path, body=None, method="POST"):
        """Status and body of the response, or None if there is none or the request should be repeated."""
        if self.certificates:
            connection = http.client.HTTPSConnection(self.api, timeout=10, context=self.certificates.context)
        else:
            connection = http.client.HTTPConnection(self.api, timeout=10)
        method, text = ("GET", None) if body is None else (method, json.dumps(body))
        try:
            connection.request(method, path, text, {"content-type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()
        is_json = "json" in response.getheader("content-type", "")
        return None if response.status == 503 else (response.status, json.loads(text) if is_json else text)

    def insist(self, path, body=None, method="POST"):
        def answer():
            require(self.process.poll() is None, f"node {self.id} exited with {self.process.returncode}")
            return self.ask(path, body, method)

        return eventually(f"node {self.id} answers {path}", answer, PATIENCE)

    def ok(self, path, body=None, method="POST"):
        status, answer = self.insist(path, body, method)
        require(status == 200, f"node {self.id}, {path} {body}: {answer}")
        return answer

    def redis(self, key, *command):
        """The reply to one command, as it came. The API key is needed only with TLS."""
        port = re.findall(r"Redis clients on \S+:(\d+)", self.log.read_text())[-1]
        connection, login = socket.create_connection((LOOPBACK, port), timeout=PATIENCE), []
        if self.certificates:
            connection = self.certificates.context.wrap_socket(connection, server_hostname=LOOPBACK)
            login = [("AUTH", key)]
        with connection:
            for words in *login, command, ("QUIT",):
                bulks = "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
                connection.sendall(f"*{len(words)}\r\n{bulks}".encode())
            return connection.makefile(newline="").read().removeprefix("+OK\r\n" * len(login)).removesuffix("+OK\r\n")

    def lead(self):
        def leads():
            self.ask("/v1/admin/leader", {"to": self.id, "wait_ms": 2_000})
            return self.ok("/v1/admin/cluster")["leader"] == self.id

        eventually(f"node {self.id} leads", leads, PATIENCE)
