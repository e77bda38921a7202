"""What can lie between a client and a node: proxies that inject faults, and addresses that lead nowhere."""

import json
import re
import socket
import threading
import time
from collections import deque
from contextlib import suppress
from http.client import HTTPException, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import takewhile

from tests.support.expect import readable
from tests.support.messages import Request, Response, chunk
from tests.support.ports import LOOPBACK


class Listener:
    """An address in front of one node, with a thread for each connection."""

    def __init__(self, node, listens_at, port=0):
        self.lead_to(node)
        family = socket.AF_INET6 if ":" in listens_at else socket.AF_INET
        self.listener = socket.create_server((listens_at, port), family=family, backlog=100)
        self.url = url_of(self.listener, "https" if node.certificates else "http")
        self.clients = []
        threading.Thread(target=self.accept, daemon=True).start()

    def lead_to(self, node):
        host, port = node.address.split(":")
        self.node = host, int(port)

    def drop_connections(self):
        for client in self.clients:
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    def close(self):
        """Ends all connections, and takes no more. Unless its port is a `free_port`, another test may get that now."""
        with suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        self.drop_connections()

    def accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            self.clients.append(client)
            threading.Thread(target=self.carry, args=[client], daemon=True).start()

    def carry(self, client):
        with suppress(OSError), client:
            self.pass_on(client)


class Tunnel(Listener):
    """A TCP proxy, for nodes that speak TLS. Each new connection is silent for `delay` seconds."""

    def __init__(self, node, listens_at=LOOPBACK, delay=0, port=0):
        self.delay = delay
        super().__init__(node, listens_at, port)

    def pass_on(self, client):
        time.sleep(self.delay)
        with socket.create_connection(self.node) as node:
            while True:
                for end in readable(client, node):
                    if not (data := end.recv(1 << 16)):
                        return
                    (node if end is client else client).sendall(self.changed(data))

    def changed(self, data):
        return data


class SlowLink(Listener):
    """A TCP proxy that adds `round_trip` seconds to each exchange, and as much to each new connection.

    It hides the leader's own address, so that clients keep coming this way.
    """

    def __init__(self, node):
        self.round_trip = 0
        super().__init__(node, LOOPBACK)

    def pass_on(self, client):
        time.sleep(self.round_trip)
        with socket.create_connection(self.node) as node:
            on_the_way = deque()
            for end in client, node:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            open_ends = {client: node, node: client}
            while True:
                for end in readable(*open_ends, within=on_the_way[0][0] - time.monotonic() if on_the_way else None):
                    data = end.recv(1 << 16).replace(b"lockstead-leader:", b"x-hidden-address:")
                    on_the_way.append((time.monotonic() + self.round_trip / 2, open_ends[end], data))
                    if not data:
                        del open_ends[end]
                while on_the_way and on_the_way[0][0] <= time.monotonic():
                    _, end, data = on_the_way.popleft()
                    if not data:
                        return
                    end.sendall(data)


class Link(Listener):
    """An HTTP proxy that keeps its clients' connections open, and notes their requests.

    `rule` turns a request into a `Response`, into bytes after which the connection is closed, or into None, which closes
    it at once. The link names `leader` as the leader: by default nobody, so that clients keep coming this way.
    """

    def __init__(self, node, listens_at=LOOPBACK, prefix="", leader=None, port=0):
        self.prefix, self.leader, self.cluster_id = prefix, leader, node.cluster_id
        self.rule, self.requests = self.forward, []
        self.lost = self.refused = self.shortened = 0
        super().__init__(node, listens_at, port)
        self.url += prefix

    def forward(self, request, is_deaf=False):
        """The node's response. If the client leaves first, the node sees that, and this raises `OSError`.

        A link that `is_deaf` doesn't notice that.
        """
        if not request.target.startswith(f"{self.prefix}/"):
            return Response(404, b"<html>Not found</html>")
        with socket.create_connection(self.node) as node:
            node.sendall(request.encode(request.target.removeprefix(self.prefix)))
            if not is_deaf and node not in readable(request.client, node):
                raise ConnectionAbortedError
            response = Response.read(node)
        response.headers.pop("lockstead-leader", None)
        if self.leader:
            response.headers["lockstead-leader"] = self.leader
        return response

    def forward_stream(self, request, spoil=lambda _: None):
        """Passes an event stream on, block by block, until either end closes.

        If `spoil(block)` returns bytes, the client gets these in place of the block, and then the link closes for good.
        """
        with socket.create_connection(self.node) as node:
            node.sendall(request.encode(request.target))
            threading.Thread(target=close_with, args=[request, node], daemon=True).start()
            with HTTPResponse(node) as stream, suppress(HTTPException):
                stream.begin()
                if stream.status != 200:
                    return None
                headers = {name: stream.headers[name] for name in ("content-type", "lockstead-cluster")}
                request.client.sendall(Response(200, b"", headers).head({"transfer-encoding": "chunked"}))
                while block := b"".join(takewhile(bytes.strip, stream)):
                    last = spoil(block + b"\n")
                    request.client.sendall(chunk(last or block + b"\n"))
                    if last:
                        return self.close()

    def asked(self, path):
        """The requests to this path so far."""
        return [request for request in self.requests if request.path == path]

    def spoil_answer_to(self, path, spoil, once=None):
        """The next request to this path takes effect, but its client gets `spoil(request, response)`.

        Links that share the lock `once` spoil one answer between them.
        """
        once = once or threading.Lock()

        def rule(request):
            response = self.forward(request)
            if request.path != path or not once.acquire(blocking=False):
                return response
            self.lost += 1
            return spoil(request, response)

        self.rule = rule

    def lose_answer_to(self, path, once=None):
        """The next request to this path takes effect, but its client hears nothing of it."""
        self.spoil_answer_to(path, lambda *_: None, once)

    def at_the_next_acquire(self, action):
        """Calls `action` before the client has the response, so that no work can begin earlier."""

        def act(_, response):
            self.lost = 0
            action()
            return response

        self.spoil_answer_to("/v1/locks/acquire", act)

    def shorten_pages(self, page_len):
        """A page of a list has at most this many locks from now on, whatever limit the client asks for."""

        def rule(request):
            request.target, changes = re.subn(r"(?<=[?&]limit=)\d+", str(page_len), request.target)
            self.shortened += changes
            return self.forward(request)

        self.rule = rule

    def error(self, status, **error):
        """An error as a node sends it."""
        headers = {"content-type": "application/json", "lockstead-cluster": self.cluster_id}
        return Response(status, json.dumps({"error": error}).encode(), headers)

    def refuse(self, status, **error):
        """Answers each change with this error from now on, in the node's place."""
        self.answer_changes_with(self.error(status, **error))

    def answer_changes_with(self, response):
        def rule(request):
            if request.method != "POST":
                return self.forward(request)
            self.refused += 1
            return response

        self.rule = rule

    def serve(self):
        self.rule, self.refused = self.forward, 0

    def pass_on(self, client):
        with client.makefile("rb") as stream:
            while True:
                request = Request.read(client, stream)
                self.requests.append(request)
                response = self.rule(request)
                request.is_answered = True
                if not isinstance(response, Response):
                    return client.sendall(response or b"")
                client.sendall(response.encode())
                if request.headers.get("connection", "").lower() == "close":
                    return


def close_with(request, node):
    """Ends the connection to the node as soon as the client has left."""
    request.never_answer()
    with suppress(OSError):
        node.shutdown(socket.SHUT_RDWR)


def url_of(listener, scheme="http"):
    host, port, *_ = listener.getsockname()
    return f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"


class Hole:
    """An address that never answers: it takes connections, or not even these."""

    def __init__(self, connects, listens_at=(LOOPBACK, 0)):
        self.listener = socket.create_server(listens_at, backlog=100 if connects else 0)
        self.url = url_of(self.listener)
        self.in_the_way = [] if connects else [self.knock() for _ in range(3)]

    def knock(self):
        """A connection that nobody accepts. A few of them, and the system answers to no other."""
        knocking = socket.socket()
        knocking.setblocking(False)
        knocking.connect_ex(self.listener.getsockname())
        return knocking

    def close(self):
        for end in self.listener, *self.in_the_way:
            end.close()


class WebServer(ThreadingHTTPServer):
    """An address at which there is something else than a node. It gives everybody the same answer."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(self.server.status)
            self.send_header("content-length", len(self.server.body))
            self.end_headers()
            self.wfile.write(self.server.body)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    def __init__(self, status, body):
        super().__init__((LOOPBACK, 0), self.Handler)
        self.status, self.body = status, body
        self.url = url_of(self.socket)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """A client may leave before it has its answer."""

    def close(self):
        self.shutdown()
        self.server_close()
