"""nginx and haproxy in front of a cluster, with the configurations in deploy/.

As a program, which `.ci/redis-libraries proxies` runs with the path of lockstead, it checks their Redis ports.
"""

import http.client
import os
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from tests.support.cluster import Cluster
from tests.support.ports import LOOPBACK, free_port
from tests.support.driver import ROOT
from tests.support.expect import Unexpected, eventually, readable
from tests.support.redis_clients import encode

CONFIGURATIONS = {"nginx": ROOT / "deploy" / "nginx.conf", "haproxy": ROOT / "deploy" / "haproxy.cfg"}
PREFIX = "/locks"
REDIS_SECTION = "# For Redis clients."


class Balancer:
    """A running load balancer. Only the addresses and paths of its configuration are changed.

    For nodes without a Redis port, that section is deleted, as its comment says.
    """

    def __init__(self, program, cluster, folder):
        folder.mkdir()
        self.address, self.log = f"{LOOPBACK}:{free_port()}", folder / "log"
        self.name, self.url = program, f"http://{self.address}{PREFIX}"
        changes = {f"10.0.0.{number}:7401": node.address for number, node in enumerate(cluster.nodes, 1)}
        changes |= {"10.0.0.10:7400": self.address, "/run/": f"{folder}/", "/var/lib/nginx/": f"{folder}/"}
        text, file = CONFIGURATIONS[program].read_text(), folder / CONFIGURATIONS[program].name
        self.redis_address = LOOPBACK, free_port()
        changes |= {f"10.0.0.{n}:6380": f"{host}:{port}" for n, (host, port) in enumerate(cluster.redis_addresses, 1)}
        changes |= {"10.0.0.10:6380": f"{LOOPBACK}:{self.redis_address[1]}", "/etc/nginx/": f"{folder}/"}
        if cluster.redis_addresses:
            (folder / "modules-enabled").mkdir()
            (folder / "modules-enabled/stream.conf").write_text(f"load_module {os.environ['NGINX_STREAM_MODULE']};")
        else:
            text = text[: text.index(REDIS_SECTION)]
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


class RedisConnection:
    """A connection through a load balancer, which is closed with `ends`."""

    def __init__(self, balancer, ends):
        self.socket = ends.enter_context(socket.create_connection(balancer.redis_address, timeout=20))
        self.replies = ends.enter_context(self.socket.makefile("rb"))

    def expect(self, reply, *command):
        """Sends the command, if there is one, and reads as many bytes as the reply has."""
        if command:
            self.socket.sendall(encode(*command))
        if (came := self.replies.read(len(reply))) != reply:
            raise Unexpected(f"expected {reply!r} for {command}; came {came!r}")

    def is_closed(self):
        """Only for a connection that expects no reply."""
        return bool(readable(self.socket, within=0))


def at_each_node(balancer, ends):
    """Connections that work. There are enough of them for each node in turn to get some."""
    connections = [RedisConnection(balancer, ends) for _ in range(12)]
    for connection in connections:
        connection.expect(b"$-1\r\n", "GET", "free")
    return connections


def a_subscriber_hears_of_a_release(balancer, _cluster, ends):
    channel = "redisson_lock__channel:{a}"
    holder, subscriber = RedisConnection(balancer, ends), RedisConnection(balancer, ends)
    holder.expect(b"+OK\r\n", "SET", "a", "me", "NX", "PX", 60_000)
    subscriber.expect(b"*3" + encode("subscribe", channel)[2:] + b":1\r\n", "SUBSCRIBE", channel)
    holder.expect(b":1\r\n", "DEL", "a")
    subscriber.expect(encode("message", channel, 0))


def a_killed_node_costs_only_its_own_connections(balancer, cluster, ends):
    connections = at_each_node(balancer, ends)
    cluster.leader().kill()
    eventually("a connection is closed", lambda: any(each.is_closed() for each in connections))
    at_each_node(balancer, ends)
    others = [each for each in connections if not each.is_closed()]
    if len(others) < len(connections) // 2:
        raise Unexpected(f"expected the connections to two nodes to stay open; {len(others)} of {len(connections)} did")
    for connection in others:
        connection.expect(b"$-1\r\n", "GET", "free")


def a_node_that_hangs_is_taken_out(balancer, cluster, ends):
    connections = at_each_node(balancer, ends)
    next(node for node in cluster.nodes if node is not cluster.leader()).stop()
    eventually("a connection is closed", lambda: any(each.is_closed() for each in connections), within=30)
    at_each_node(balancer, ends)


def a_node_without_a_leader_loses_its_clients(balancer, cluster, ends):
    connections = at_each_node(balancer, ends)
    for node in cluster.nodes[1:]:
        node.kill()
    eventually("all connections are closed", lambda: all(each.is_closed() for each in connections), within=30)


def check_redis_ports(binary, folder):
    cases = [
        a_subscriber_hears_of_a_release,
        a_killed_node_costs_only_its_own_connections,
        a_node_without_a_leader_loses_its_clients,
    ]
    cluster = Cluster(3, binary, folder / "cluster", speaks_redis=True)
    try:
        # nginx has no active checks.
        for program, own_cases in ("nginx", []), ("haproxy", [a_node_that_hangs_is_taken_out]):
            for case in cases + own_cases:
                print(f"{program}: {case.__name__.replace('_', ' ')}", flush=True)
                with Balancer(program, cluster, folder / f"{program}-{case.__name__}") as balancer, ExitStack() as ends:
                    case(balancer, cluster, ends)
                cluster.heal()
    finally:
        cluster.end()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="lockstead-balancers-") as temporary:
        check_redis_ports(Path(sys.argv[1]).absolute(), Path(temporary))
