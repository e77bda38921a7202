"""The links between node 3 and the other nodes, which a soak can cut. Clients reach all nodes throughout."""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer

from tests.support.cluster import Node
from tests.support.expect import readable
from tests.support.ports import LOOPBACK

# The node that dials, and the node that it reaches.
DIRECTIONS = [(1, 3), (2, 3), (3, 1), (3, 2)]


class Relay(ThreadingTCPServer):
    """A TCP proxy. While it is cut, it is silent and closes nothing. Afterwards the old bytes arrive late, as TCP's do."""

    daemon_threads = True
    request_queue_size = 100

    def __init__(self) -> None:
        super().__init__((LOOPBACK, 0), BaseRequestHandler)
        self.target_port = 0
        self.is_whole = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, caller: socket.socket, _address: object) -> None:
        self.is_whole.wait()
        with suppress(OSError), socket.create_connection((LOOPBACK, self.target_port)) as called:
            for end in caller, called:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for end in readable(caller, called):
                    self.is_whole.wait()
                    if not (data := end.recv(1 << 16)):
                        return
                    (called if end is caller else caller).sendall(data)


class Network:
    def __init__(self) -> None:
        self.relays = {direction: Relay() for direction in DIRECTIONS}

    def attach(self, node: Node) -> None:
        """Routes a node through the relays, before its first start."""
        for (caller, called), relay in self.relays.items():
            if caller == node.id:
                node.options.append(f"--peer-route={called}={LOOPBACK}:{relay.server_address[1]}")
            elif called == node.id:
                relay.target_port = int(node.peer_address.rpartition(":")[2])
                relay.is_whole.set()

    @contextmanager
    def without_links_of(self, node: Node) -> Iterator[None]:
        """Node 3 is then alone. Another node loses only its link to node 3."""
        relays = [relay for direction, relay in self.relays.items() if node.id in direction]
        for relay in relays:
            relay.is_whole.clear()
        try:
            yield
        finally:
            for relay in relays:
                relay.is_whole.set()

    def close(self) -> None:
        for relay in self.relays.values():
            relay.shutdown()
            relay.server_close()
