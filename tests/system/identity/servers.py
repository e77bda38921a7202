"""An HTTPS server on loopback, which imitates an issuer's key set or GitHub's token endpoint."""

import ssl
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Self
from urllib.parse import parse_qs, urlsplit

from tests.support.cluster import Certificates
from tests.support.ports import LOOPBACK, free_port
from tests.support.product import under_test


@dataclass(frozen=True)
class Request:
    path: str
    query: dict[str, list[str]]
    headers: Message
    tls_version: str
    # By `time.monotonic`.
    arrived_at: float


class Exchange(BaseHTTPRequestHandler):
    """One request, which its route answers."""

    protocol_version = "HTTP/1.1"
    server: Server
    seen: Request

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        self.seen = Request(url.path, parse_qs(url.query), self.headers, self.connection.version(), time.monotonic())
        self.server.requests.append(self.seen)
        self.server.routes.get(url.path, replying("", 404))(self)

    def handle(self) -> None:
        # Clients hang up on purpose: on a certificate that they don't trust, and on a response that is too long.
        with suppress(OSError):
            super().handle()

    def log_message(self, *_: object) -> None:
        pass

    def begin(self, status: int = 200, **headers: object) -> None:
        self.send_response(status)
        self.send_header("connection", "close")
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), str(value))
        self.end_headers()

    def reply(self, text: str, status: int = 200, **headers: object) -> None:
        self.begin(status, content_length=len(text.encode()), **headers)
        self.wfile.write(text.encode())


type Route = Callable[[Exchange], object]


def replying(text: str, status: int = 200, **headers: object) -> Route:
    return lambda exchange: exchange.reply(text, status, **headers)


class Server(ThreadingHTTPServer):
    """It has a CA of its own, `ca`, and serves its `routes` until it is ended, at the latest by its `with` block."""

    def __init__(self, folder: Path, tls_max: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> None:
        certificates = Certificates(under_test().program, folder)
        self.ca = certificates.ca
        self.routes: dict[str, Route] = {}
        self.requests: list[Request] = []
        self.connection_count = 0
        self.ending = threading.Event()
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.maximum_version = tls_max
        self.tls.load_cert_chain(certificates.of_nodes / "node.pem")
        super().__init__((LOOPBACK, free_port()), Exchange)
        self.url = f"https://{LOOPBACK}:{self.server_port}"

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def end(self) -> None:
        self.ending.set()
        self.shutdown()
        self.server_close()

    def get_request(self) -> tuple[ssl.SSLSocket, object]:
        plain, address = super().get_request()
        self.connection_count += 1
        return self.tls.wrap_socket(plain, server_side=True, do_handshake_on_connect=False), address

    def requests_for(self, path: str) -> list[Request]:
        return [request for request in self.requests if request.path == path]
