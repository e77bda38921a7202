"""What can lie between a client and a node: a link that loses answers, and addresses that lead nowhere."""

import json
import re
import select
import socket
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

LOOPBACK = "127.0.0.1"


class Link:
    """A proxy before one node. It hides who leads, so that clients keep coming this way."""

    def __init__(self, node, listens_at=LOOPBACK):
        host, port = node.address.split(":")
        self.node = host, int(port)
        self.listener = socket.create_server((listens_at, 0), backlog=100)
        self.url = url_of(self.listener, "https" if node.certificates else "http")
        self.losing = self.refusal = self.page_len = None
        self.lost = self.refused = self.shortened = 0
        self.clients = []
        threading.Thread(target=self.accept, daemon=True).start()

    def lose_answer_to(self, path):
        """The next request to this path takes effect, but its client hears nothing of it."""
        self.losing = f"POST {path} ".encode()

    def shorten_pages(self, page_len):
        """A page of a list has at most this many locks from now on, whatever limit the client asks for."""
        self.page_len = page_len

    def refuse(self, status, **error):
        """Answers each change with this error from now on, in the node's place."""
        body = json.dumps({"error": error})
        head = f"HTTP/1.1 {status} Refused\r\ncontent-type: application/json\r\ncontent-length: {len(body)}"
        self.refusal = f"{head}\r\nconnection: close\r\n\r\n{body}".encode()

    def serve(self):
        self.refusal, self.refused = None, 0

    def close(self):
        """Ends all connections, and takes no more."""
        for end in self.listener, *self.clients:
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            self.clients.append(client)
            threading.Thread(target=self.carry, args=[client], daemon=True).start()

    def carry(self, client):
        with suppress(OSError), client, socket.create_connection(self.node) as node:
            self.pass_on(client, node)

    def pass_on(self, client, node):
        losing = False
        while True:
            readable, _, _ = select.select([client, node], [], [])
            if client in readable:
                asked = client.recv(1 << 16)
                if not asked:
                    return
                if self.refusal and asked.startswith(b"POST "):
                    return self.answer_instead(client)
                if self.losing and asked.startswith(self.losing):
                    losing, self.losing = True, None
                if self.page_len and asked.startswith(b"GET /v1/locks/list?"):
                    asked, changes = re.subn(rb"(?<=[?&]limit=)\d+", b"%d" % self.page_len, asked)
                    self.shortened += changes
                node.sendall(asked)
            if node in readable:
                answered = node.recv(1 << 16)
                if losing:
                    self.lost += 1
                    return
                if not answered:
                    return
                client.sendall(answered.replace(b"lockstead-leader", b"lockstead-hidden"))

    def answer_instead(self, client):
        """Reads until the client closes: what lies unread at a close would take the answer with it."""
        self.refused += 1
        client.sendall(self.refusal)
        client.shutdown(socket.SHUT_WR)
        while client.recv(1 << 16):
            pass


def url_of(listener, scheme="http"):
    host, port = listener.getsockname()
    return f"{scheme}://{host}:{port}"


class Hole:
    """An address that never answers: it takes connections, or not even these."""

    def __init__(self, connects):
        self.listener = socket.create_server((LOOPBACK, 0), backlog=100 if connects else 0)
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

    def close(self):
        self.shutdown()
        self.server_close()
