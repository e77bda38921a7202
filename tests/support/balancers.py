"""nginx and haproxy in front of a cluster, with the configurations in deploy/."""

import http.client
import re
import subprocess

from tests.support.expect import Unexpected, eventually
from tests.support.ports import LOOPBACK, free_port
from tests.support.product import under_test
from tests.support.tools import Unpacked

# The module fits only its own version of nginx, so they are fetched together.
BALANCERS = Unpacked("nginx", "libnginx-mod-stream", "haproxy")
STREAM_MODULE = "usr/lib/nginx/modules/ngx_stream_module.so"
# The files in deploy/.
CONFIGURATIONS = {"nginx": "nginx.conf", "haproxy": "haproxy.cfg"}
PREFIX = "/locks"
REDIS_SECTION = "# For Redis clients."
LIMIT = re.compile(r"^( *(?:maxconn|fd-hard-limit|worker_connections|worker_rlimit_nofile) )(\d+)", re.MULTILINE)


class Balancer:
    """A running load balancer. Only the addresses, paths and logging of its configuration are changed.

    For nodes without a Redis port, that section is deleted, as its comment says. `shrink` divides the limits on
    connections, so that a small fleet can stand for a large one. Then nginx has one worker, as on a host with one core.
    """

    def __init__(self, program, cluster, folder, shrink=1):
        folder.mkdir()
        self.address, self.log = f"{LOOPBACK}:{free_port()}", folder / "log"
        self.name, self.url = program, f"http://{self.address}{PREFIX}"
        changes = {f"10.0.0.{number}:7401": node.address for number, node in enumerate(cluster.nodes, 1)}
        changes |= {"10.0.0.10:7400": self.address, "/run/": f"{folder}/", "/var/lib/nginx/": f"{folder}/"}
        text = (under_test().tree / "deploy" / CONFIGURATIONS[program]).read_text()
        file = folder / CONFIGURATIONS[program]
        self.redis_address = LOOPBACK, free_port()
        changes |= {f"10.0.0.{n}:6380": f"{host}:{port}" for n, (host, port) in enumerate(cluster.redis_addresses, 1)}
        changes |= {"10.0.0.10:6380": f"{LOOPBACK}:{self.redis_address[1]}", "/etc/nginx/": f"{folder}/"}
        changes |= {"option httpchk": "option log-health-checks\n    option httpchk"}
        self.checked_nodes = len(cluster.nodes) if program == "haproxy" else 0
        if cluster.redis_addresses:
            (folder / "modules-enabled").mkdir()
            (folder / "modules-enabled/stream.conf").write_text(f"load_module {BALANCERS.folder / STREAM_MODULE};")
        else:
            text = text[: text.index(REDIS_SECTION)]
        if shrink > 1:
            text = LIMIT.sub(lambda limit: f"{limit[1]}{int(limit[2]) // shrink}", text)
            changes |= {"worker_processes auto": "worker_processes 1"}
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
        # Until a node has passed its first check, haproxy takes it out after one failed check instead of three.
        if len(set(re.findall(r"Health check for server (\S+) succeeded", self.log.read_text()))) < self.checked_nodes:
            return False
        connection = http.client.HTTPConnection(self.address, timeout=2)
        try:
            connection.request("GET", f"{PREFIX}/readyz")
            return connection.getresponse().status == 200
        except OSError, http.client.HTTPException:
            return False
        finally:
            connection.close()

    def __exit__(self, *_):
        """SIGKILL would leave the workers of nginx behind."""
        self.process.terminate()
        self.process.wait()
