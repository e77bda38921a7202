"""The cluster that Redis libraries are tested against."""

import secrets
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.cluster import Cluster, Node
from tests.support.commands import run
from tests.support.ports import LOOPBACK, free_port


class Nodes(Cluster):
    """Three nodes with Redis ports. Node 1 leads, and `port` is that of node 2, so that commands go through a follower.

    A test that chooses the port needs a private network.
    """

    def __init__(self, program: Path, folder: Path, port: int | None = None, default_ttl: str | None = None) -> None:
        self.program = program
        self.folder = folder
        self.port = port or free_port()
        ports = free_port(), self.port, free_port()

        def open_redis_port(node: Node) -> None:
            node.options += ["--redis-listen", f"{LOOPBACK}:{ports[node.id - 1]}"]

        options = ["--redis-default-ttl", default_ttl] if default_ttl else []
        super().__init__(3, program, folder / "cluster", options=options, prepare=open_redis_port)
        self.redis_addresses = [(LOOPBACK, each) for each in ports]

    def until_ready(self) -> None:
        super().until_ready()
        self.nodes[0].lead()

    @property
    def variables(self) -> dict[str, object]:
        """Those by which a test in another process finds the follower and the command line."""
        return {"REDIS_PORT": self.port, "LOCKSTEAD": self.program, "LOCKSTEAD_ENDPOINTS": self.nodes[1].url}

    def fail_over(self) -> None:
        """Kills the leader, and returns when it leads again."""
        self.nodes[0].kill()
        # This is a write, so it shows that there is a new leader.
        run(self.program, "acquire", f"after-failover/{secrets.token_hex(8)}", "--ttl", "1m", env=self.variables)
        self.heal()


@contextmanager
def failovers_on_request(nodes: Nodes) -> Iterator[dict[str, object]]:
    """Gives the nodes' variables, and FAIL_OVER: a program by which another process calls `fail_over`."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            nodes.fail_over()
            self.request.sendall(b"done\n")

    port = free_port()
    program = nodes.folder / "fail-over"
    # If the failover fails, no line comes, and so `read` fails too.
    program.write_text(f"#!/usr/bin/env bash\nread -r </dev/tcp/{LOOPBACK}/{port}\n")
    program.chmod(0o755)
    # One thread serves all requests, because a node ends with the thread that started it.
    with socketserver.TCPServer((LOOPBACK, port), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield nodes.variables | {"FAIL_OVER": program}
        finally:
            server.shutdown()
