"""HTTP requests and responses, as far as a link has to read and change them."""

import json
from dataclasses import dataclass, field
from socket import socket

from tests.support.expect import readable

BATCH = "/v1/locks/batch"


@dataclass
class Request:
    client: socket
    method: str
    target: str
    headers: dict
    body: bytes
    is_answered: bool = False

    @classmethod
    def read(cls, client, stream):
        (method, target, _), headers, body = read_message(stream)
        return cls(client, method, target, headers, body)

    @property
    def path(self):
        return self.target.partition("?")[0]

    @property
    def fields(self):
        return json.loads(self.body or "{}")

    @property
    def renewed(self):
        """The names of the locks that it renews, alone or in a batch."""
        if self.path == BATCH:
            return [operation["renew"]["name"] for operation in self.fields["operations"] if "renew" in operation]
        return [self.fields["name"]] if self.path == "/v1/locks/renew" else []

    @property
    def acquires(self):
        """The bodies of its acquires, alone or in a batch."""
        if self.path == BATCH:
            return [operation["acquire"] for operation in self.fields["operations"] if "acquire" in operation]
        return [self.fields] if self.path == "/v1/locks/acquire" else []

    def encode(self, target):
        return encode_head(f"{self.method} {target} HTTP/1.1", self.headers) + self.body

    def is_given_up(self, within):
        """Whether the client closes the connection within so many seconds."""
        try:
            return bool(readable(self.client, within=within))
        except OSError, ValueError:  # The link has closed its end already.
            return True

    def never_answer(self):
        self.is_given_up(within=None)


@dataclass
class Response:
    status: int
    body: bytes
    headers: dict = field(default_factory=dict)

    @classmethod
    def read(cls, node):
        with node.makefile("rb") as stream:
            (_, status, _), headers, body = read_message(stream)
        for of_the_connection in "content-length", "connection":
            headers.pop(of_the_connection, None)
        return cls(int(status), body, headers)

    def head(self, framing):
        return encode_head(f"HTTP/1.1 {self.status} Status", self.headers | framing)

    def encode(self):
        return self.head({"content-length": len(self.body)}) + self.body

    def encode_in_chunks(self):
        parts = [self.body[start : start + 50] for start in range(0, len(self.body), 50)]
        body = b"".join(map(chunk, [*parts, b""]))
        return self.head({"transfer-encoding": "chunked", "connection": "close"}) + body


def chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


def read_message(stream):
    """The three parts of the first line, the headers and the body. Nodes and clients always send a body's length."""
    lines = []
    while (line := stream.readline()) != b"\r\n":
        if not line:
            raise ConnectionAbortedError
        lines.append(line.decode("latin-1"))
    headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines[1:])}
    length = int(headers.get("content-length", 0))
    body = stream.read(length)
    if len(body) < length:
        raise ConnectionAbortedError
    return lines[0].split(" ", 2), headers, body


def encode_head(first_line, headers):
    lines = [first_line, *(f"{name}: {value}" for name, value in headers.items()), "", ""]
    return "\r\n".join(lines).encode("latin-1")
