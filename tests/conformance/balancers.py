"""nginx and haproxy in front of a cluster, with the configurations in deploy/."""

import http.client
import subprocess

from cluster import LOOPBACK, free_port
from driver import ROOT
from expect import Unexpected, eventually

CONFIGURATIONS = {"nginx": ROOT / "deploy" / "nginx.conf", "haproxy": ROOT / "deploy" / "haproxy.cfg"}
PREFIX = "/locks"


class Balancer:
    """A running load balancer. Only the addresses and paths of its configuration are changed."""

    def __init__(self, program, cluster, folder):
        folder.mkdir()
        self.address, self.log = f"{LOOPBACK}:{free_port()}", folder / "log"
        self.name, self.url = program, f"http://{self.address}{PREFIX}"
        changes = {f"10.0.0.{number}:7401": node.address for number, node in enumerate(cluster.nodes, 1)}
        changes |= {"10.0.0.10:7400": self.address, "/run/": f"{folder}/", "/var/lib/nginx/": f"{folder}/"}
        text, file = CONFIGURATIONS[program].read_text(), folder / CONFIGURATIONS[program].name
        for old, new in changes.items():
            text = text.replace(old, new)
        file.write_text(text)
        in_the_foreground = {"nginx": ["-g", "daemon off;", "-c", file], "haproxy": ["-db", "-f", file]}[program]
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                [program, *in_the_foreground], stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT
            )

    def __enter__(self):
        try:
            eventually(f"{self.url} is ready", self.is_ready, within=60)
        except BaseException:
            self.__exit__()
            raise
        return self

    def is_ready(self):
        if self.process.poll() is not None:
            raise Unexpected(f"{self.name} has ended: {self.log.read_text()}")
        connection = http.client.HTTPConnection(self.address, timeout=2)
        try:
            connection.request("GET", f"{PREFIX}/readyz")
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def __exit__(self, *_):
        """SIGKILL would leave the workers of nginx behind."""
        self.process.terminate()
        self.process.wait()
