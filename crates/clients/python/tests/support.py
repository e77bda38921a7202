"""A proxy that can spoil answers, programs that use the client, and waiting for a condition."""

import json
import os
import ssl
import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import Callable
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, NamedTuple

import lockstead

NODE = os.environ.get("LOCKSTEAD_ENDPOINTS", "http://127.0.0.1:7401").split(",")[0]
TIMEOUT = 60


def eventually(condition: Callable[[], object]) -> None:
    end = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < end, "the condition never came true"
        time.sleep(0.01)


def running_threads() -> set[int]:
    """Also those of which `threading` doesn't know."""
    return set(sys._current_frames())


def program(code: str, name: str, first: str = "") -> subprocess.Popen[str]:
    """Starts a program that has a `client` and the `name` of a lock. `first` comes before its imports."""
    head = f"{first}\nimport asyncio, functools, os, signal, sys, time, lockstead\nname = {name!r}\n"
    head += f"client = lockstead.Client(timeout={TIMEOUT})\n"
    return subprocess.Popen(
        [sys.executable, "-uBc", head + textwrap.dedent(code)],
        cwd=Path(lockstead.__file__).parents[1],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def output(code: str, name: str, first: str = "") -> str:
    return program(code, name, first).communicate(timeout=5 * TIMEOUT)[0].strip()


def response(status: int, body: bytes, **headers: object) -> bytes:
    fields = {"content_length": len(body), **headers}
    lines = [f"{key.replace('_', '-')}: {value}\r\n" for key, value in fields.items() if value is not None]
    return f"HTTP/1.1 {status} Status\r\n{''.join(lines)}\r\n".encode() + body


class Asked(NamedTuple):
    path: str
    body: dict[str, Any]
    port: int


class Said(NamedTuple):
    status: int
    body: bytes
    cluster: str

    def whole(self, **headers: object) -> bytes:
        return response(self.status, self.body, **{"lockstead_cluster": self.cluster, **headers})


class Proxy(ThreadingHTTPServer):
    """`answer` makes the bytes of each response. A response with the header `closing` ends its connection."""

    request_queue_size = 128

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        server: Proxy

        def do_GET(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers.get("content-length", 0))) or "{}")
            asked = Asked(self.path, body, self.client_address[1])
            self.server.asked.append(asked)
            answer = self.server.answer(asked)
            self.wfile.write(answer)
            self.close_connection |= not answer.startswith(b"HTTP/") or b"\r\nclosing:" in answer

        do_POST = do_GET

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
            self.url = f"https://localhost:{self.server_port}"
        self.asked: list[Asked] = []
        self.answer: Callable[[Asked], bytes] = lambda asked: forward(asked).whole()
        self.closed = threading.Event()
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()

    def bodies(self, call: str) -> list[dict[str, Any]]:
        return [asked.body for asked in self.asked if asked.path.endswith(call)]

    def hang(self) -> bytes:
        self.closed.wait()
        return b""

    def handle_error(self, request: object, client_address: object) -> None:
        """Clients close the connections of tries that have lost."""

    def close(self) -> None:
        self.closed.set()
        self.shutdown()
        self.server_close()


def refusal(status: int, code: str, **fields: object) -> bytes:
    """An error, as the node would send it."""
    body = json.dumps({"error": {"code": code, "message": f"it says {code}", **fields}}).encode()
    return forward(Asked("/livez", {}, 0))._replace(status=status, body=body).whole()


def forward(asked: Asked) -> Said:
    node = HTTPConnection(NODE.removeprefix("http://"), timeout=TIMEOUT)
    try:
        body = json.dumps(asked.body) if asked.body else None
        node.request("POST" if body else "GET", asked.path, body, {"content-type": "application/json"})
        said = node.getresponse()
        return Said(said.status, said.read(), said.headers["lockstead-cluster"])
    finally:
        node.close()
